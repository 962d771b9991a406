/**
 * Gives volumes the data of a point (ADR 84). The services start again on the rewound data of all volumes, or on
 * today's data of all, and never on a mixture.
 *
 * | phase | what has happened | after a failure or a cancellation |
 * |---|---|---|
 * | none | the workloads are stopping | they start again |
 * | `rewinding` | nodes may have been asked | `returning` |
 * | `returning` | each node finishes what it has begun, and takes that back | it goes on until all have answered |
 * | `rewound` | the workloads start | the data stays rewound |
 */
import { ApiError } from '../../../api/errors.js';
import { PERSISTENTVOLUMECLAIMS } from '../../../api/resource.js';
import { pointText, REWOUND, type DataOutcome } from '../../../api/storage/points.js';
import { errorText } from '../../../base/log.js';
import { printable } from '../../../base/printable.js';
import { DeployError, ReportedError } from '../environment.js';
import { execute } from './execute.js';
import { observe } from '../observation/observe.js';
import { digestOfRecord } from '../versions/record-secrets.js';
import { startUsers, stopUsers } from './rewind-users.js';
import { planReturn, rolledBackText } from '../commands/rollback.js';
import type { OperationSession } from '../session.js';
import { originOfEntry } from '../versions/version-entry.js';
import { readHistory, recordVersion, versionIn } from '../versions/versions.js';
import type { RewindWork } from './order.js';

const ATTEMPTS = 3;
const RETRY_MS = 2_000;

/** The call goes on after a cancellation. */
function unlessCancelled<T>({ cancelled }: OperationSession, call: Promise<T>): Promise<T> {
  const { promise, resolve, reject } = Promise.withResolvers<T>();
  const onAbort = () => reject(cancelled?.reason);
  if (cancelled?.aborted) onAbort();
  cancelled?.addEventListener('abort', onAbort);
  call.then(resolve, reject).finally(() => cancelled?.removeEventListener('abort', onAbort));
  return promise;
}

async function rewindVolumes(session: OperationSession, work: RewindWork): Promise<void> {
  const { client, clock, report, journal } = session;
  const { targets, atMs, mark: version } = work;
  await stopUsers(session, work);
  await journal.advance({ phase: 'rewinding' });
  for (let attempt = 1; ; attempt++, await clock.sleep(RETRY_MS)) {
    session.cancelled?.throwIfAborted();
    const call = client.data<DataOutcome>('rewind', { targets, atMs, version });
    const { failures, uncopied } = await unlessCancelled(session, call);
    if (failures.length > 0 && attempt < ATTEMPTS) continue;
    if (failures.length > 0) throw new DeployError(failures.map((one) => `cannot rewind ${printable(one)}`).join('\n'));
    const note = { metadata: { annotations: { [REWOUND]: `${atMs}` } } };
    for (const { claim: name } of targets) await client.patch({ metadata: { name } }, note, PERSISTENTVOLUMECLAIMS);
    for (const { claim, toMs } of targets)
      report.progress(`volume ${printable(claim)}: rewound to ${pointText(toMs)}\n`);
    for (const claim of uncopied.map(printable))
      report.warning(`Warning: until the copy of ${claim} has followed, the rewound data is on one machine only\n`);
    // These lines are stored with the phase, so an interruption cannot lose them.
    return journal.advance({ phase: 'rewound' });
  }
}

/** Only a node's answer shows that it will not finish the rewind later. */
async function returnVolumes({ client, clock, report, journal }: OperationSession, work: RewindWork): Promise<void> {
  await journal.advance({ phase: 'returning' });
  report.progress('Waiting until the machines have taken back what they had begun.\n');
  const targets = work.targets.map((one) => ({ ...one, toMs: work.atMs }));
  for (let said = ''; ; await clock.sleep(RETRY_MS)) {
    const { failures } = await client
      .data<DataOutcome>('rewind', { targets, atMs: work.atMs + 1, version: '', isReturn: true })
      .catch((error: unknown) => {
        if (error instanceof ApiError && error.code !== 429 && error.code >= 400 && error.code < 500)
          throw new DeployError(`${printable(error.message)}\n${UNSETTLED}`, { cause: error });
        return { failures: [errorText(error)] };
      });
    if (failures.length === 0) return;
    const text = printable(failures.join('; '));
    if (text !== said) report.warning(`Still waiting for ${(said = text)}. skein cancel --force gives up.\n`);
  }
}

export const UNSETTLED =
  'The services stay stopped, and some volumes may be rewound or may still be. ' +
  'When all machines answer, run skein rewind with a time from skein volume points, and then skein start.';

async function startVersion(session: OperationSession, work: RewindWork, digest: string, rerun: readonly string[]) {
  const { client } = session;
  const history = await readHistory(client);
  // This operation has recorded its version already, which may have pushed out the one that it returns to.
  if (history[0]?.operation === session.operation.id) return;
  const entry = history.find((one) => digestOfRecord(one) === digest);
  if (!entry) throw new DeployError('the version to return to is no longer recorded');
  const observed = await observe(client);
  const { plan, translation } = await planReturn(session, versionIn(entry, client.project), observed, rerun);
  const { services } = translation;
  const change = { services, rewritten: [], of: originOfEntry(entry), commit: entry.commit, subject: entry.subject };
  const point = { atMs: work.atMs, version: work.mark };
  // A failure is not taken back, because the later version would start on the earlier data.
  await execute(session, plan, observed, (failure) =>
    recordVersion(session, change, { outcome: 'Failed', point, failure }),
  );
  await recordVersion(session, change, { outcome: 'Deployed', point, isNew: true });
}

export async function rewindData(cancellable: OperationSession, work: RewindWork): Promise<void> {
  const session = { ...cancellable, cancelled: undefined };
  const { client, report, journal } = session;
  const isIn = (...phases: readonly unknown[]) => phases.includes(journal.progress.phase);
  if (isIn(undefined, 'rewinding')) await rewindVolumes(cancellable, work).catch((error) => report.failure(error));
  if (!isIn('rewound')) {
    if (isIn('rewinding', 'returning')) await returnVolumes(session, work);
    report.warning('All volumes have their data from before this command.\n');
    await journal.advance({ phase: 'returned' });
    await startUsers(session, work);
    throw new ReportedError();
  }
  const { version } = work;
  const both = version && work.mark !== '' ? ', or skein rollback --data again for that data and its version' : '';
  try {
    if (version) await startVersion(session, work, version.digest, version.rerun);
    await startUsers(session, work);
    if (version) report.progress(rolledBackText(client));
  } finally {
    report.progress(`To get back the data that was replaced, run skein rewind --undo${both}.\n`);
  }
}
