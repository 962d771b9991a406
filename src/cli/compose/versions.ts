/** `skein history` without an object: the versions of a Compose project. */
import type { ProjectHistory, VersionSummary } from '../../api/skein/project-commands.js';
import { shortCommit } from '../../api/skein/git-sources.js';
import { printable } from '../../base/printable.js';
import type { CliContext } from '../context.js';
import { columns } from '../printers/columns.js';
import { jsonText } from '../printers/documents.js';
import type { ProjectFlags } from './project-flags.js';
import { openSession } from './session.js';

function outcomeText({ outcome, of, isDeployed }: VersionSummary): string {
  if (outcome !== 'Deployed') return outcome === 'Undone' ? 'failed, taken back' : 'failed';
  return `${isDeployed ? 'deployed' : 'worked'}${of === undefined ? '' : ` (rollback to ${of})`}`;
}

function historyText(versions: readonly VersionSummary[]): string {
  const rows = versions.map((one) => {
    const { number, time, author = '-', commit, hasData } = one;
    return [`${number}`, time, author, commit ? shortCommit(commit) : '-', outcomeText(one), hasData ? 'kept' : '-'];
  });
  const failures = versions.flatMap(({ number, failure }) =>
    failure ? `\nVersion ${number}: ${failure.split('\n').map(printable).join('\n')}\n` : [],
  );
  return (
    columns([['VERSION', 'TIME', 'BY', 'COMMIT', 'OUTCOME', 'DATA'], ...rows.map((row) => row.map(printable))]) +
    failures.join('')
  );
}

export async function showVersions(flags: ProjectFlags & { readonly output?: 'json' }, context: CliContext) {
  const { session } = await openSession({ ...flags, timeout: '5m' }, context);
  const { versions } = await session.client.operation<ProjectHistory>('history');
  if (flags.output === 'json') context.stdout.write(jsonText({ versions }));
  else if (versions.length > 0) context.stdout.write(historyText(versions));
  else context.stderr.write(`No version of the project ${printable(session.client.project)} is recorded.\n`);
}
