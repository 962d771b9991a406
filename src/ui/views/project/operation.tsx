/** The operation that runs on a project, whoever began it, or the last one if it has failed. */
import type { JSX } from 'preact';
import { PROJECTS_PATH, type OutputLine, type ProjectOperation } from '../../../api/skein/projects.js';
import type { Application } from '../../../api/summaries/applications.js';
import { useApp } from '../../app.js';
import { DEPLOYMENTS } from '../../kinds.js';
import { Ago } from '../../parts/small.js';
import { useAllowed } from '../../parts/use-allowed.js';
import { useEffect, useRef, useState } from 'preact/hooks';
import { withLocalTimes } from '../../model/time.js';
import { followOperation } from '../../net/project-commands.js';
import { userText } from '../../model/token.js';

interface Props {
  readonly of: Application;
  readonly operation: ProjectOperation | undefined;
  /** The page shows the output of the user's own command already. */
  readonly isQuiet: boolean;
}

const SHOWN_LINES = 200;
const AGAIN_MS = 2_000;

function Progress({
  namespace,
  project,
  id,
}: {
  readonly namespace: string;
  readonly project: string;
  readonly id: string;
}): JSX.Element {
  const { api, clock } = useApp();
  const [lines, setLines] = useState<readonly OutputLine[]>([]);
  const [note, setNote] = useState('');
  const place = useRef<HTMLPreElement>(null);
  useEffect(() => {
    const closed = new AbortController();
    async function follow(): Promise<void> {
      for (let from = 0; !closed.signal.aborted;) {
        try {
          const {
            lines: more,
            next,
            outcome,
            isStalled,
          } = await followOperation(api, { namespace, project }, { id, from }, closed.signal);
          setLines((known) => [...known, ...more].slice(-SHOWN_LINES));
          setNote(isStalled && !outcome ? 'It waits for a majority of the peers, or for their controllers.' : '');
          if (outcome) return;
          from = next;
        } catch (error) {
          setNote(`Its progress cannot be read: ${error instanceof Error ? error.message : String(error)}`);
          await clock.sleep(AGAIN_MS, closed.signal);
        }
      }
    }
    void follow();
    return () => closed.abort();
  }, [id]);
  useEffect(() => {
    place.current?.scrollTo(0, place.current.scrollHeight);
  }, [lines]);
  return (
    <>
      {lines.length > 0 ? (
        <pre ref={place} class="output progress" tabIndex={0} aria-label="Progress">
          {lines.map(({ type, text }) => withLocalTimes(type === 'failure' ? `${text.trimEnd()}\n` : text))}
        </pre>
      ) : undefined}
      {note ? <p>{note}</p> : undefined}
    </>
  );
}

export function LastOperation({ of: { namespace, name }, operation, isQuiet }: Props): JSX.Element | null {
  const { api, dialogue } = useApp();
  const [isOpen, setOpen] = useState(false);
  const mayCancel = useAllowed('patch', DEPLOYMENTS, namespace);
  if (!operation || operation.outcome === 'Succeeded' || operation.outcome === 'Cancelled') return null;
  if (isQuiet && operation.outcome) return null;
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
    <section class={outcome ? 'notice report bad' : 'notice report'} aria-label="Operation">
      <p role="status">
        <code>skein {command}</code> by {userText(user)} began <Ago at={startedAt} />, and{' '}
        {outcome ? 'has failed' : cancel ? 'is being cancelled' : 'is running'}.{' '}
        {outcome && mayCancel && command !== 'restore' ? (
          <button type="button" aria-expanded={isOpen} onClick={() => setOpen(!isOpen)}>
            {' '}
            See why
          </button>
        ) : undefined}
        {!outcome && !cancel && mayCancel ? (
          <button type="button" onClick={() => void end()}>
            End it{' '}
          </button>
        ) : undefined}{' '}
      </p>
      {mayCancel && !isQuiet && (!outcome || isOpen) && command !== 'restore' ? (
        <Progress key={id} namespace={namespace} project={name} id={id} />
      ) : undefined}
    </section>
  );
}
