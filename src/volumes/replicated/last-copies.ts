/**
 * Keeps a stop of the agent from costing commits. Its pods run on, but nobody copies what they write, and another
 * node would take over without that.
 *
 * | the agent | the writers | the copies |
 * |---|---|---|
 * | restarts or is upgraded | continue | count as outdated, so the volume waits for this node |
 * | stops | are frozen | get the last writes, and take over unless the agent is back in time |
 *
 * If the last copy does not arrive, the copies count as outdated too.
 */
import { pollUntil } from '../../base/poll.js';
import { waitAtMost } from '../../base/at-most.js';
import type { Clock } from '../../base/clock.js';
import type { Service } from '../../base/lifecycle.js';
import { errorText, type Logger } from '../../base/log.js';
import { inMaintenance } from '../../api/skein/maintenance.js';
import { copyStateOf } from '../../api/storage/current-copies.js';
import { STOPPED_AT } from '../../api/storage/lease-notes.js';
import { isReady } from '../../api/readiness.js';
import type { Node, PersistentVolume } from '../../api/types/core-v1.js';
import type { Lister } from '../../client/informer.js';
import { beyond, isUnfenced } from './lease-plan.js';
import type { Replicator } from './replicator.js';
import { newestOf, numberText, type SnapshotNumber } from './snapshot-number.js';
import type { WriteLeases } from './write-leases.js';

export interface LastCopiesDeps {
  readonly clock: Clock;
  readonly log: Logger;
  readonly nodes: Lister<Node>;
  readonly volumes: Lister<PersistentVolume>;
  readonly hasMajority: () => boolean;
  /** Whether the service manager starts the agent again at once. */
  readonly isRestarting?: () => Promise<boolean>;
  /** Resolves when containers can be frozen without blocking their runtime. */
  readonly beforeFreeze?: () => Promise<void>;
  readonly leases: Pick<WriteLeases, 'holding' | 'leaseOf' | 'groupOf' | 'note' | 'freeze' | 'commitMinSnapshot'>;
  readonly replicator: Pick<Replicator, 'copyNow' | 'newestCopy' | 'reportAll'>;
}

const COPY_MS = 10_000;
const WRITE_MS = 3_000;
const POLL_MS = 100;

export class LastCopies implements Service {
  readonly name = 'volumes/last-copies';

  constructor(
    private readonly deps: LastCopiesDeps,
    private readonly node: string,
  ) {}

  start(): Promise<void> {
    return Promise.resolve();
  }

  async stop(): Promise<void> {
    const { clock, hasMajority, isRestarting, leases, log, nodes, volumes } = this.deps;
    const exposed = [...leases.holding()].flatMap(([volume, term]) => {
      const object = volumes.get('', volume);
      const lease = leases.leaseOf(volume);
      const state = object && copyStateOf(object, lease, (node) => isReady(nodes.get('', node)));
      // Nobody takes over an unfenced volume.
      if (!state || !lease || isUnfenced(lease) || state.current.length + state.outdated.length === 0) return [];
      return { volume, term, canCopy: state.current.length > 0 };
    });
    if (exposed.length === 0 || !hasMajority()) return;
    const self = nodes.get('', this.node);
    const comesBack = (self && inMaintenance(self, clock.nowMs())) || (await isRestarting?.());
    if (!comesBack) await this.deps.beforeFreeze?.();
    const copied = new Map<string, SnapshotNumber>();
    const protect = async ({ volume, term, canCopy }: (typeof exposed)[number]) => {
      const last = !comesBack && canCopy ? await this.copy(volume) : undefined;
      if (last) this.noteStop(volume, copied.set(volume, last));
      // A second copy that is slower must not take over either.
      const written = leases.commitMinSnapshot(volume, last ?? beyond(term));
      await waitAtMost(clock, WRITE_MS, written).catch((error: unknown) =>
        log.warn('failed to protect the last writes of a volume', { volume, error: errorText(error) }),
      );
    };
    await Promise.all(exposed.map(protect));
  }

  /** Once all members of a group are frozen and copied, the node that takes it over has no loss to report. */
  private noteStop(volume: string, copied: ReadonlyMap<string, SnapshotNumber>): void {
    const { name, volumes } = this.deps.leases.groupOf(volume);
    const numbers = volumes.flatMap((one) => copied.get(one) ?? []);
    const newest = newestOf(numbers);
    if (newest && numbers.length === volumes.length) this.deps.leases.note(name, { [STOPPED_AT]: numberText(newest) });
  }

  /** Resolves with the snapshot that has all that was written, if another machine has got it. */
  private async copy(volume: string): Promise<SnapshotNumber | undefined> {
    const { clock, hasMajority, leases, log, replicator } = this.deps;
    const untilMs = clock.monotonicMs() + COPY_MS;
    let isFrozen = false;
    const frozen = leases.freeze(volume).then(() => (isFrozen = true));
    await waitAtMost(clock, COPY_MS, frozen).catch((error: unknown) =>
      log.warn('failed to freeze the writers of a volume', { volume, error: errorText(error) }),
    );
    const state = replicator.copyNow(volume);
    await pollUntil(clock, POLL_MS, untilMs - clock.monotonicMs(), () => state() !== 'pending' || !hasMajority());
    replicator.reportAll();
    return isFrozen && state() === 'copied' ? replicator.newestCopy(volume) : undefined;
  }
}
