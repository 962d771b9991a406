/**
 * Lets one runner of a source write at a time. Only a majority of the peers writes a Lease, so a runner that is cut off
 * stops. A waiter measures the holder's silence on its own clock. A request that is already under way is not recalled.
 */
import { poll } from '../../base/poll.js';
import { isAlreadyExists, isConflict } from '../../api/errors.js';
import { LEASES } from '../../api/resource.js';
import { RUNNER } from '../../api/skein/git-sources.js';
import { rfc3339Micro, type Clock } from '../../base/clock.js';
import type { GitSource } from '../source.js';

const RENEW_MS = 3_000;
/** A write needs a renewal that began at most this long ago. */
const FRESH_MS = 1_000;
const GIVE_UP_MS = 12_000;
const TAKEOVER_MS = 15_000;
const RETRY_MS = 500;

export interface Holder {
  readonly id: string;
  readonly clock: Clock;
  /** Ends the process, so that the work can neither go on nor roll back what its successor does. */
  readonly onLost: () => void;
}

const specOf = ({ id, clock }: Holder) => ({
  holderIdentity: id,
  leaseDurationSeconds: TAKEOVER_MS / 1_000,
  renewTime: rfc3339Micro(clock.nowMs()),
});

async function acquire(source: GitSource, holder: Holder): Promise<void> {
  const { client, namespace } = source;
  const { clock } = holder;
  let seen = { version: '', sinceMs: 0 };
  await poll(clock, RETRY_MS, Infinity, async () => {
    const lease = await source.find(LEASES, namespace, RUNNER);
    const version = lease?.metadata.resourceVersion ?? '';
    if (version !== seen.version) seen = { version, sinceMs: clock.monotonicMs() };
    if (lease?.spec?.holderIdentity && clock.monotonicMs() - seen.sinceMs < TAKEOVER_MS) return undefined;
    const spec = specOf(holder);
    try {
      return await (lease
        ? client.update(LEASES, { ...lease, spec })
        : client.create(LEASES, { metadata: { namespace, name: RUNNER }, spec }));
    } catch (error) {
      if (!isConflict(error) && !isAlreadyExists(error)) throw error;
      return undefined;
    }
  });
}

/** `work` awaits `confirm` before each write. */
export async function withLease(
  source: GitSource,
  holder: Holder,
  work: (confirm: () => Promise<void>) => Promise<void>,
): Promise<void> {
  const { clock, id, onLost } = holder;
  await acquire(source, holder);
  const write = (value: object) =>
    source.client.patch(LEASES, source.namespace, RUNNER, 'json', [
      { op: 'test', path: '/spec/holderIdentity', value: id },
      { op: 'replace', path: '/spec', value },
    ]);
  let renewedMs = -Infinity;
  let renewal: Promise<void> | undefined;
  async function renew(): Promise<void> {
    const firstMs = clock.monotonicMs();
    const cancel = clock.timer(GIVE_UP_MS, onLost);
    for (let beganMs = firstMs; beganMs - firstMs < GIVE_UP_MS; beganMs = clock.monotonicMs()) {
      // A failure may be an election, or the loss of the Lease. Nothing is written meanwhile in either case.
      const isRenewed = await write(specOf(holder)).catch(() => clock.sleep(RETRY_MS));
      if (!isRenewed || clock.monotonicMs() - firstMs >= GIVE_UP_MS) continue;
      renewedMs = beganMs;
      return cancel();
    }
    onLost();
    throw new Error('the runner has lost its Lease');
  }
  const confirm = async () => {
    if (clock.monotonicMs() - renewedMs > FRESH_MS) await (renewal ??= renew().then(() => (renewal = undefined)));
  };
  const cancel = clock.interval(RENEW_MS, () => void confirm().catch(onLost));
  try {
    await work(confirm);
  } finally {
    cancel();
    // A Lease that stays behind is taken over.
    await Promise.resolve(renewal)
      .then(() => write({}))
      .catch(() => undefined);
  }
}
