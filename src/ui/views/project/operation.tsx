/** The operation that runs on a project, whoever began it, or the last one if it has failed. */
import type { JSX } from 'preact';
import { PROJECTS_PATH, type ProjectOperation } from '../../../api/skein/projects.js';
import type { Application } from '../../../api/summaries/applications.js';
import { useApp } from '../../app.js';
import { DEPLOYMENTS } from '../../kinds.js';
import { Ago } from '../../parts/small.js';
import { useAllowed } from '../../parts/use-allowed.js';

interface Props {
  readonly of: Application;
  readonly operation: ProjectOperation | undefined;
}

export function LastOperation({ of: { namespace, name }, operation }: Props): JSX.Element | null {
  const { api, dialogue, router } = useApp();
  const mayCancel = useAllowed('patch', DEPLOYMENTS, namespace);
  if (!operation || operation.outcome === 'Succeeded' || operation.outcome === 'Cancelled') return null;
  const { id, command, user, startedAt, outcome, cancel } = operation;
  async function end(): Promise<void> {
    const text = 'An update is taken back as after a failure, and a rewind returns the data that it has replaced.';
    if (!(await dialogue.ask(`End skein ${command}?`, [text], 'End it'))) return;
    const path = [PROJECTS_PATH, ...[namespace, name].map(encodeURIComponent), 'cancel'].join('/');
    await dialogue.act('It is being cancelled', () =>
      api.request(path, { method: 'POST', body: { id, force: false } }),
    );
  }
  return (
    <p class={outcome ? 'notice bad' : 'notice'} role="status">
      <code>skein {command}</code> by {user} began <Ago at={startedAt} />, and{' '}
      {outcome ? 'has failed' : cancel ? 'is being cancelled' : 'is running'}.{' '}
      {outcome && ['up', 'rollback'].includes(command) ? (
        <button type="button" onClick={() => router.set('tab', 'versions')}>
          See why
        </button>
      ) : undefined}
      {!outcome && !cancel && mayCancel ? (
        <button type="button" onClick={() => void end()}>
          End it
        </button>
      ) : undefined}
    </p>
  );
}
