/**
 * Lets one command at a time change a project. The lock is a ConfigMap, because a Lease cannot be written in a
 * minority, where `up` works; so each side of a network partition has its own. A waiter measures the holder's silence
 * on its own clock. A holder that was paused confirms the lock before its next write.
 */
import type { Stored } from '../../api/object.js';
import { ApiError, isNotFound } from '../../api/errors.js';
import type { ConfigMap } from '../../api/types/core-v1.js';
import { poll } from '../../base/poll.js';
import { printable } from '../../base/printable.js';
import { safeSuffix } from '../../base/random.js';
import { objectName } from '../translate/names.js';
import { DeployError } from './environment.js';
import { POLL_MS } from './project-client.js';
import type { Session } from './session.js';

const RENEW_MS = 5_000;
const ABANDONED_MS = 30_000;

/** Undefined if the namespace takes no new object. `down` must work there, because it is how users make room. */
async function acquire({ client, clock, random, report, owner, timeoutMs }: Session, command: string) {
  const data = { token: safeSuffix(random, 10), command, owner: owner.id };
  const metadata = { name: `${objectName(client.project)}.lock`, namespace: client.namespace };
  const wanted: ConfigMap = { apiVersion: 'v1', kind: 'ConfigMap', metadata, data };
  let seen: { version: string | undefined; sinceMs: number } | undefined;
  const attempt = async (isLate: () => boolean): Promise<{ held?: Stored & ConfigMap } | undefined> => {
    let held: (Stored & ConfigMap) | undefined = await client.find(wanted);
    try {
      held ??= await client.createOrFind(wanted);
    } catch (error) {
      if (!(error instanceof ApiError)) throw error;
      if (!isNotFound(error)) report.warning(`Warning: the project is not locked: ${printable(error.message)}\n`);
      return {};
    }
    if (!held) return attempt(isLate);
    if (held.data?.['token'] === data.token) return { held };
    const [version, nowMs] = [held.metadata.resourceVersion, clock.monotonicMs()];
    const other = `another skein ${printable(held.data?.['command'] ?? '')} of this project`;
    const hasEnded = owner.hasEnded(held.data?.['owner'] ?? '');
    if (!seen && !hasEnded) report.warning(`Waiting for ${other}.\n`);
    if (!seen || seen.version !== version) seen = { version, sinceMs: nowMs };
    const isAbandoned = hasEnded || nowMs - seen.sinceMs >= ABANDONED_MS;
    if (isAbandoned && !held.metadata.deletionTimestamp && (await client.discard(held, true))) return attempt(isLate);
    if (isLate()) throw new DeployError(`timed out while waiting for ${other}`);
    return undefined;
  };
  return (await poll(clock, POLL_MS, timeoutMs + ABANDONED_MS, attempt)).held;
}

/** `work` gets a session whose writes fail once another command has the lock. */
export async function withLock<T>(session: Session, command: string, work: (held: Session) => Promise<T>): Promise<T> {
  const { client, clock } = session;
  const lock = await acquire(session, command);
  if (!lock) return work(session);
  // The monotonic clock stands still while a laptop sleeps.
  let renewedMs = clock.nowMs();
  let renewal: Promise<void> | undefined;
  async function write(held: ConfigMap): Promise<void> {
    const nowMs = clock.nowMs();
    try {
      await client.patch(held, { metadata: { uid: held.metadata.uid }, data: { renewed: String(nowMs) } });
    } catch (cause) {
      if ((await client.find(held))?.metadata.uid !== held.metadata.uid)
        throw new DeployError('another command has taken over the project', { cause });
    }
    renewedMs = nowMs;
  }
  const renew = () => (renewal ??= write(lock).finally(() => (renewal = undefined)));
  const confirm = async () => (Math.abs(clock.nowMs() - renewedMs) > 2 * RENEW_MS ? renew() : undefined);
  // After a failure the next write tries again, and reports it.
  const cancel = clock.interval(RENEW_MS, () => void renew().catch(() => (renewedMs = -Infinity)));
  try {
    return await work({ ...session, client: client.guardedBy(confirm) });
  } finally {
    cancel();
    // A lock that stays behind is taken over, and the error of the work matters more.
    await client.discard(lock).catch(() => undefined);
  }
}
