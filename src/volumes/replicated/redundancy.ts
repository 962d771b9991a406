/**
 * The redundancy controller, which runs on every holder of a replicated volume. It reports what this machine has on the
 * PersistentVolume, and does this machine's part of {@link planRepair}. A fault is reported before it is repaired, so
 * nobody counts on a copy that is being replaced.
 */
import { rfc3339, type Cancel, type Clock } from '../../base/clock.js';
import { waitAtMost } from '../../base/at-most.js';
import type { Service } from '../../base/lifecycle.js';
import { errorText, type Logger } from '../../base/log.js';
import type { Stored } from '../../api/object.js';
import { isReady } from '../../api/readiness.js';
import { PERSISTENTVOLUMES } from '../../api/resource.js';
import { annotationOf, BEHIND, COPIES, nodesOfVolume } from '../../api/storage/claims.js';
import { copyStateOf, type CopyState } from '../../api/storage/current-copies.js';
import { HOLDERS, reportsText, type HolderFault } from '../../api/storage/holder-reports.js';
import { markOf, successorOf } from '../../api/storage/journal.js';
import { maxLossSecondsOf, type ClaimSource } from '../../api/storage/max-loss.js';
import { failoverCommand } from '../../api/storage/pending-failovers.js';
import type { Lease } from '../../api/types/coordination-v1.js';
import type { Node, PersistentVolume } from '../../api/types/core-v1.js';
import type { Client } from '../../client/client.js';
import type { EventRecorder } from '../../client/event-recorder.js';
import type { Lister } from '../../client/informer.js';
import type { PoolIntegrity } from '../pool/integrity.js';
import type { ClaimConditions } from './claim-conditions.js';
import { warnClaim } from './claim-events.js';
import { stateOf, volumeOfLease } from './lease-plan.js';
import type { LocalReplica } from './local-replica.js';
import { CHECK_MS, type PoolHealth } from './pool-health.js';
import { planForFormerHolder, planRepair, type Repair } from './repair-plan.js';
import type { ReplicaDisk } from './replica-disk.js';
import type { Replicator } from './replicator.js';
import { newestOf, type SnapshotNumber } from './snapshot-number.js';
import type { VolumePods } from './volume-pods.js';
import type { WriteLeases } from './write-leases.js';

export interface RedundancyDeps {
  readonly client: Client;
  readonly clock: Clock;
  readonly log: Logger;
  readonly events: EventRecorder;
  readonly nodes: Lister<Stored<Node>>;
  readonly volumes: Lister<Stored<PersistentVolume>>;
  readonly claims: ClaimSource;
  readonly informer: Lister<Stored<Lease>>;
  readonly disk: Pick<ReplicaDisk, 'list' | 'hasVolume'>;
  readonly integrity: Pick<PoolIntegrity, 'of' | 'verify'>;
  readonly health: PoolHealth;
  readonly users: VolumePods;
  readonly replicator: Pick<Replicator, 'hasCopiedWithin'>;
  readonly conditions: Pick<ClaimConditions, 'tellLosses'>;
  readonly leases: Pick<WriteLeases, 'leaseOf' | 'abandon' | 'tryAcquire' | 'groupOf'>;
  readonly replica: Pick<LocalReplica, 'setAsideDamaged'>;
  /** Whether there was a node of that name, and is none any more. */
  readonly isGone: (node: string) => boolean;
  /** Kills the writers of a volume, and makes it read-only. */
  readonly stopWriters: (volume: string) => Promise<void>;
  /** Sends SIGKILL to the writers of a volume. It does not touch the pool, nor wait for them to exit. */
  readonly killWriters: (volume: string) => Promise<void>;
}

const LOOKS_IN_SYNC = 60_000 / CHECK_MS;

interface Holding {
  readonly name: string;
  readonly volume: PersistentVolume;
  readonly lease: Lease;
  readonly state: CopyState;
}

export class Redundancy implements Service {
  readonly name = 'volumes/redundancy';
  private cancel: Cancel | undefined;
  private looks = 0;
  private readonly running = new Set<string>();
  private readonly due = new Map<string, { readonly type: Repair['type']; readonly sinceMs: number }>();
  /** By damaged copy, what its writer had reported when the damage was found. No two clocks are compared. */
  private readonly awaited = new Map<string, { readonly writer: string; readonly verified: string | undefined }>();
  private readonly vouchFromMs = new Map<string, number>();
  /** Volumes whose next copy is to be verified. */
  private readonly replaced = new Set<string>();

  constructor(
    private readonly deps: RedundancyDeps,
    private readonly node: string,
  ) {}

  start(): Promise<void> {
    this.cancel = this.deps.clock.interval(CHECK_MS, () => this.look());
    return Promise.resolve();
  }

  stop(): Promise<void> {
    this.cancel?.();
    return Promise.resolve();
  }

  private look(): void {
    const { clock, conditions, health, users } = this.deps;
    const relevant = this.relevantVolumes();
    const holdings = relevant.filter(({ volume }) => this.isHolder(volume));
    const names = new Set(relevant.map(({ name }) => name));
    for (const known of [this.due, this.awaited, this.vouchFromMs, this.replaced])
      for (const name of known.keys()) if (!names.has(name)) known.delete(name);
    for (const one of relevant)
      if (!this.isHolder(one.volume)) this.begin('repair', one.name, () => this.reconcileMoved(one));
    // The writes of a volume that is in sync are safe meanwhile.
    const probesAll = ++this.looks % LOOKS_IN_SYNC === 0;
    const isInUse = ({ lease, volume }: Holding) =>
      (probesAll || !markOf(lease)) && (lease.spec?.holderIdentity === this.node || users.of(volume).length > 0);
    if (holdings.length === 0 && !health.failure) return;
    // Each probe costs a busy pool a commit.
    const checked = health.check(holdings.some(isInUse) && !this.deps.replicator.hasCopiedWithin(1.5 * CHECK_MS));
    for (const one of holdings) {
      // Work that began before the pool failed may never end.
      this.begin(health.failure ? 'leave' : 'repair', one.name, async () => {
        // Leaving loses writes, and the pool may have recovered since the last check.
        if (health.failure) await waitAtMost(clock, CHECK_MS / 2, checked);
        await this.reconcile(one);
      });
      this.begin('verify', one.name, () => this.vouch(one));
      this.begin('list', one.name, () => this.completeListing(one));
      this.begin('tell', one.name, () => conditions.tellLosses(one.volume, one.lease, one.state));
    }
  }

  private isHolder(volume: PersistentVolume): boolean {
    return nodesOfVolume(volume).includes(this.node);
  }

  /** The replicated volumes that this node holds, or that its pods want. */
  private relevantVolumes(): Holding[] {
    const { informer, leases, nodes, users, volumes } = this.deps;
    if (!nodes.get('', this.node)) return [];
    return informer.list().flatMap((own) => {
      const name = volumeOfLease(own.metadata.name) ?? '';
      const volume = volumes.get('', name);
      if (!volume || (!this.isHolder(volume) && users.of(volume).length === 0)) return [];
      const lease = leases.leaseOf(name) ?? own;
      const state = copyStateOf(volume, lease, (node) => isReady(nodes.get('', node)));
      return state?.isReplicated ? { name, volume, lease, state } : [];
    });
  }

  /** Does nothing while the last such work is under way. */
  private begin(step: string, volume: string, work: () => Promise<void>): void {
    const key = `${step} ${volume}`;
    if (this.running.has(key)) return;
    this.running.add(key);
    work()
      .catch((error: unknown) =>
        this.deps.log.warn('failed to look after a copy', { volume, step, error: errorText(error) }),
      )
      .finally(() => this.running.delete(key));
  }

  /** A writer lists a new copy for one member after the other. If it was lost in between, the copy does the rest. */
  private async completeListing({ name, lease, state }: Holding): Promise<void> {
    const { client, disk, leases, nodes, volumes } = this.deps;
    if (stateOf(lease) !== 'given-up' && state.isWriterSound && isReady(nodes.get('', state.writer))) return;
    for (const other of leases.groupOf(name).volumes) {
      const volume = volumes.get('', other);
      if (!volume || this.isHolder(volume) || (await disk.list(other)).length === 0) continue;
      const lists = state.outdated.includes(this.node) ? [COPIES, BEHIND] : [COPIES];
      const withSelf = (list: string) => [...(annotationOf(volume, list)?.split(',') ?? []), this.node].sort().join();
      const annotations = Object.fromEntries(lists.map((list) => [list, withSelf(list)]));
      const { resourceVersion } = volume.metadata;
      await client.patch(PERSISTENTVOLUMES, '', other, 'merge', { metadata: { resourceVersion, annotations } });
    }
  }

  /** A damaged copy may have the only readable version of other blocks, so it waits for the writer to read its own. */
  private async vouch({ name, state: { writer, outdated, reports } }: Holding): Promise<void> {
    const { clock, integrity, nodes } = this.deps;
    const waits = (node: string) => reports.get(node)?.fault === 'Damaged' && isReady(nodes.get('', node));
    if (writer !== this.node || reports.get(writer)?.fault || !outdated.some(waits)) return;
    const startMs = clock.monotonicMs();
    if (startMs < (this.vouchFromMs.get(name) ?? startMs)) return;
    await integrity.verify(name);
    // The copy reads its data once more before it goes.
    this.vouchFromMs.set(name, startMs + 3 * (CHECK_MS + clock.monotonicMs() - startMs));
  }

  private isWriterVerified(name: string, { writer, reports }: CopyState): boolean {
    const [verified, before] = [reports.get(writer)?.verified, this.awaited.get(name)];
    if (reports.get(this.node)?.fault !== 'Damaged') this.awaited.delete(name);
    else if (before?.writer === writer) return verified !== undefined && verified !== before.verified;
    else this.awaited.set(name, { writer, verified });
    return false;
  }

  private async reconcile(holding: Holding): Promise<void> {
    const { disk, health, nodes, users } = this.deps;
    const { name, volume } = holding;
    const hasFailed = health.failure !== undefined;
    const newest = hasFailed ? undefined : newestOf(await disk.list(name));
    const state = await this.report(holding, hasFailed ? 'PoolFailed' : await this.faultOf(holding, newest));
    const pods = { hasPods: users.of(volume).length > 0, canPodsMove: () => users.canMove(volume) };
    const own = { node: this.node, newest, isWriterVerified: this.isWriterVerified(name, state) };
    const isWriterGone = this.deps.isGone(state.writer);
    const repair = planRepair({ ...holding, state, nodes: nodes.list(), isWriterGone, ...own, ...pods });
    await this.executeWhenDue(repair, { ...holding, state });
  }

  private async reconcileMoved(holding: Holding): Promise<void> {
    const { disk, users } = this.deps;
    const own = { node: this.node, newest: newestOf(await disk.list(holding.name)) };
    const repair = planForFormerHolder({ ...holding, ...own, canPodsMove: () => users.canMove(holding.volume) });
    await this.executeWhenDue(repair, holding);
  }

  private async executeWhenDue(repair: Repair | undefined, holding: Holding): Promise<void> {
    const { name } = holding;
    if (!repair) return void this.due.delete(name);
    const [before, nowMs] = [this.due.get(name), this.deps.clock.monotonicMs()];
    const sinceMs = before?.type === repair.type ? before.sinceMs : nowMs;
    this.due.set(name, { type: repair.type, sinceMs });
    if (nowMs - sinceMs >= repair.afterMs) await this.execute(repair, holding);
  }

  private async faultOf(
    { name, state }: Holding,
    newest: SnapshotNumber | undefined,
  ): Promise<HolderFault | undefined> {
    const { disk, integrity } = this.deps;
    const isOriginal = state.writer === this.node && (await disk.hasVolume(name));
    if (!isOriginal && !newest) return 'Missing';
    if (this.replaced.delete(name)) await integrity.verify(name);
    return integrity.of(name).damaged.includes(isOriginal ? 'volume' : 'snapshot') ? 'Damaged' : undefined;
  }

  /** Resolves with the state that includes the report. */
  private async report({ name, volume, state }: Holding, fault: HolderFault | undefined): Promise<CopyState> {
    const { client, events, integrity, log } = this.deps;
    const { verifiedAtMs } = integrity.of(name);
    const verified = verifiedAtMs === undefined || fault === 'Missing' ? undefined : rfc3339(verifiedAtMs);
    const before = state.reports.get(this.node);
    if (before?.fault === fault && before?.verified === verified) return state;
    const reports = new Map([...state.reports].filter(([node]) => nodesOfVolume(volume).includes(node)));
    reports.set(this.node, { fault, verified });
    const { resourceVersion } = volume.metadata;
    const metadata = { resourceVersion, annotations: { [HOLDERS]: reportsText(reports) || null } };
    await client.patch(PERSISTENTVOLUMES, '', name, 'merge', { metadata }).catch((error: unknown) => {
      // A report that fails must not keep a volume on a failed pool.
      if (fault !== 'PoolFailed') throw error;
      log.debug('failed to report a failed pool', { volume: name, error: errorText(error) });
    });
    if (fault === 'Damaged' && before?.fault !== fault && state.writer !== this.node)
      warnClaim(events, volume, 'CopyDamaged', `The copy on node ${this.node} has unreadable data. Check its disk.`);
    return { ...state, reports };
  }

  private async execute({ type }: Repair, holding: Holding): Promise<void> {
    const { events, health, integrity, leases, replica, users } = this.deps;
    const { name, volume, lease, state } = holding;
    switch (type) {
      case 'abandon':
        return this.abandon(holding);
      case 'adopt':
        return leases.tryAcquire(name, lease);
      case 'evict':
        if (!health.failure && (await users.wouldReturn(volume))) return void this.due.delete(name);
        if (users.of(volume).some(({ metadata }) => !metadata.deletionTimestamp)) {
          const fault = state.reports.get(this.node)?.fault ?? 'Behind';
          const text = `The pods leave node ${this.node} for a better copy of the volume. Its state on ${this.node} is ${fault}.`;
          warnClaim(events, volume, 'VolumePodsMoved', text);
        }
        return users.evict(volume, health.failure === 'does not answer');
      case 'set-aside':
        // What is known may be about a copy that has been replaced since.
        if (!(await integrity.verify(name)).damaged.includes('snapshot')) return;
        if (await replica.setAsideDamaged(name, state.writer)) this.replaced.add(name);
    }
  }

  /** No final copy can be made here. If the pool recovers before another node takes over, nothing is lost. */
  private async abandon({ name, volume, state }: Holding): Promise<void> {
    const { client, events, health, killWriters, leases, stopWriters, users } = this.deps;
    const { failure } = health;
    if (!failure) return;
    // The report, which keeps new pods away too, may have failed.
    const metadata = { annotations: { [BEHIND]: [this.node, ...state.outdated].sort().join() } };
    await client.patch(PERSISTENTVOLUMES, '', name, 'merge', { metadata });
    // A btrfs that has turned read-only may fail reads too, and then cannot find the volume.
    const stopOrKill = (one: string) =>
      stopWriters(one).catch((error: unknown) => {
        this.deps.log.warn('failed to stop the writers of a volume', { volume: one, error: errorText(error) });
        return killWriters(one);
      });
    if (!(await leases.abandon(name, failure === 'is read-only' ? stopOrKill : killWriters))) return;
    const members = leases.groupOf(name).volumes.flatMap((one) => this.deps.volumes.get('', one) ?? []);
    const copy = `its copy on ${state.current.join(' or ')}`;
    const outcome = members.every((one) => maxLossSecondsOf(one, this.deps.claims) > 0)
      ? `the volume moves to ${copy}. Writes that the copy lacks go to the trash of node ${this.node}`
      : `its pods stop until it works again. To go on from ${copy}, without the last writes, run "${failoverCommand(volume)}"`;
    const successor = successorOf(leases.leaseOf(name));
    const whole = successor && `the volume moves to its copy on ${successor}, with every acknowledged write`;
    const text = `The volume pool of node ${this.node} ${failure}, so ${whole || outcome}.`;
    for (const one of members) warnClaim(events, one, 'VolumePoolFailed', text);
    await users.evict(volume, failure === 'does not answer');
  }
}
