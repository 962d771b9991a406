/**
 * A cluster around one replicated volume and its pod, and the invariants of that volume. The replication code is the real one. The store,
 * node lifecycle and scheduler are reduced to what it sees of them. Nothing refuses a clone here, as if the mesh had not noticed it.
 */
import { CONFIGMAPS, LEASES, NODES, PERSISTENTVOLUMES, PODS } from '../../src/api/resource.js';
import { LEVEL_NAME, LEVEL_NAMESPACE } from '../../src/api/skein/cluster-level.js';
import { formatMaintenance, isShuttingDown, MAINTENANCE, SHUTTING_DOWN } from '../../src/api/skein/maintenance.js';
import { isConflict, isNotFound } from '../../src/api/errors.js';
import { isReady } from '../../src/api/readiness.js';
import { commonCopies, COPIES, SKEIN_DRIVER } from '../../src/api/storage/claims.js';
import { copyStateOf, lastHolderOf } from '../../src/api/storage/current-copies.js';
import { reportsOf } from '../../src/api/storage/holder-reports.js';
import { isPointer, membersOf, recordNameOf } from '../../src/api/storage/volume-groups.js';
import { JOURNAL, markOf } from '../../src/api/storage/journal.js';
import { MAX_LOSS } from '../../src/api/storage/max-loss.js';
import { failoverPatch, pendingFailovers } from '../../src/api/storage/pending-failovers.js';
import type { Lease } from '../../src/api/types/coordination-v1.js';
import type { Node, PersistentVolume } from '../../src/api/types/core-v1.js';
import { KUBELET_LABEL } from '../../src/api/skein/node-kinds.js';
import { COPIES_LABEL, WORKER_KUBELET } from '../../src/api/workers/nodes.js';
import { rfc3339 } from '../../src/base/clock.js';
import { silentLogger, type Logger } from '../../src/base/log.js';
import { seededRandom } from '../../src/base/random.js';
import { objects as groupMigration } from '../../src/migrations/0008-volume-groups.js';
import { readObjects } from '../../src/migrations/objects.js';
import {
  finalSnapshotOf,
  INSTANCE,
  LEASE_NAMESPACE,
  leaseNameOf,
  stateOf,
  VOLUME_RENEW_MS,
  volumeOfLease,
} from '../../src/volumes/replicated/lease-plan.js';
import type { SnapshotNumber } from '../../src/volumes/replicated/snapshot-number.js';
import { MemoryClient } from '../simulator/memory-client.js';
import { SimClock } from '../simulator/sim-clock.js';
import { DiskImage, includes, written, type Content } from '../simulator/sim-snapshot-disk.js';
import { SIM_VOLUME, VolumeMachine, type VolumeWorld } from '../simulator/sim-volume-machine.js';

const NOT_READY_MS = 5_000;
/** After this long without a majority, a holder gets as long to renew. */
const REJOIN_MS = 6_000;
const SHUTDOWN_MS = 90_000;
/** A copy of this age may be passed over for an older one: see `CopyTracker.least`. */
const MAY_BE_LOST_MS = 75_000;

/** Writes that every later writer must have, unless an administrator gives them up. */
interface Promised {
  readonly content: Content;
  readonly why: string;
  /** The writes never left this node, so its own disk may lose them. */
  readonly onlyOn?: string;
}

/** The pod's last write. */
const lastWriteOf = (content: Content | undefined): Content | undefined =>
  content && /^(failover|rewind)/.test(content.label) ? lastWriteOf(content.before) : content;
const instantOf = (content: Content | undefined): string | undefined => lastWriteOf(content)?.label;

export class World implements VolumeWorld {
  readonly clock = new SimClock();
  readonly random;
  readonly api;
  readonly machines: VolumeMachine[] = [];
  readonly problems: string[] = [];
  /** How often each fault, Event and outcome occurred. */
  readonly tally = new Map<string, number>();
  readonly deleted = new Set<string>();
  peers: readonly string[] = [];
  volumeNames: readonly string[] = [];
  /** Called after a write that leaves the pod's volumes with different holders, terms or groups in their Leases. */
  onTorn: ((author: VolumeMachine) => void) | undefined;
  uses: (readonly string[])[] | undefined;
  /** The sets of volumes that {@link uses} never separates. All volumes are one, unless given. */
  parts: (readonly string[])[] | undefined;
  /** This node is labelled as a worker and is in no view. It still counts towards the majority. */
  worker: string | undefined;
  /** The level at which the cluster is founded. */
  level = 2;
  laggard: string | undefined;
  notReadyMs = NOT_READY_MS;
  isManual = false;
  /** The volumes whose class accepts a loss. All, unless given. */
  lossy: readonly string[] | undefined;
  /** An automatic failover loses at most this many writes. The pod makes one a second. */
  maxLostWrites = 60;
  /** Links and disks become slow at times. */
  isCheap = false;
  /** The pod's affinity excludes this node. */
  shunned: string | undefined;
  isScaledUp = true;
  hasPoints = false;
  hasJournal = false;
  /** A user has stopped the pod for a rewind. */
  isRewinding = false;
  isIdle = false;
  /** The scheduler avoids this node if it can. */
  drained: string | undefined;
  /** The first write after the last failover. */
  failover: Content | undefined;
  /** An administrator has accepted a loss since the pod last started. */
  isForced = false;
  lastEvent = '';
  private promises: Promised[] = [];
  private arrivals: { readonly content: Content; readonly atMs: number }[] = [];
  private readonly seenMs = new Map<string, number>();
  /** The machines that shut down: when they said so, and when their pod has stopped. */
  private readonly leaving = new Map<VolumeMachine, { readonly sinceMs: number; readonly stopsMs: number }>();
  /** The pod's last write. */
  private newest: Content | undefined;
  private acknowledged: { readonly content: Content; readonly on: VolumeMachine } | undefined;
  /** The `renewTime`s of the records whose loss a user has accepted. */
  private readonly accepted = new Set<string | undefined>();
  private takenOverBy: string | undefined;
  private readonly lastLeases = new Map<string | undefined, Lease>();
  private lastStarted: VolumeMachine | undefined;
  private readonly lastAuthors = new Map<string | undefined, VolumeMachine>();
  private hasBeenSteady = false;
  private steadySinceMs = 0;
  private quorateMs = 0;
  private outageMs = -Infinity;

  constructor(
    seed: number,
    private readonly isTraced = false,
  ) {
    this.random = seededRandom(seed);
    this.api = new MemoryClient(this);
  }

  found(peers: number, copies: number, volumeNames = [SIM_VOLUME], failover = 'automatic'): void {
    this.volumeNames = volumeNames;
    this.isManual = failover === 'manual';
    this.api.seed(CONFIGMAPS, {
      metadata: { namespace: LEVEL_NAMESPACE, name: LEVEL_NAME },
      data: { level: String(this.level) },
    });
    for (const name of volumeNames) {
      const loss = (this.lossy ?? volumeNames).includes(name) && { [MAX_LOSS]: '60' };
      this.api.seed(PERSISTENTVOLUMES, {
        metadata: { name, annotations: { [COPIES]: 'a' }, finalizers: ['kubernetes.io/pv-protection'] },
        spec: {
          claimRef: { namespace: 'default', name },
          csi: {
            driver: SKEIN_DRIVER,
            volumeHandle: name,
            volumeAttributes: {
              copies: String(copies),
              failover,
              ...loss,
              ...(this.hasJournal && { [JOURNAL]: 'fast' }),
            },
          },
        },
      });
    }
    for (let count = 0; count < peers; count++) this.join();
    const [first] = this.machines;
    if (first) for (const name of volumeNames) first.imageOf(name).volume = written(undefined, 'empty');
    this.clock.interval(1_000, () => this.tick());
  }

  /** The migration runs until it has nothing left to do, and the level then rises. It is slow, and is killed at times. */
  async raiseLevel(): Promise<void> {
    const { api, clock, random } = this;
    const pause = async () => {
      do await clock.sleep(random.int(random.int(4) === 0 ? 5_000 : 50));
      while (!this.isQuorate);
    };
    await pause();
    this.note('level 2');
    const announce = () => api.patch(CONFIGMAPS, LEVEL_NAMESPACE, LEVEL_NAME, 'merge', { data: { level: '2' } });
    // Another peer may have finished first.
    if (random.int(3) === 0) await announce();
    for (;;) {
      const changes = groupMigration.plan(await readObjects(api, groupMigration));
      if (changes.length === 0) break;
      try {
        for (const { resource, object } of changes) {
          await pause();
          await api.update(resource, object);
          this.note('migrated', object.metadata.name);
          if (random.int(4) === 0) break;
        }
      } catch (error) {
        if (!isConflict(error) && !isNotFound(error)) throw error;
      }
    }
    await pause();
    await announce();
  }

  join(): void {
    const name = 'abcde'.charAt(this.peers.length);
    this.peers = [...this.peers, name];
    this.add(new VolumeMachine(this, name, new DiskImage()));
    this.setReady(name, true);
  }

  add(machine: VolumeMachine): void {
    this.machines.push(machine);
    machine.peers = this.peers;
    machine.boot();
    machine.startAgent();
  }

  get lease(): Lease | undefined {
    return this.leaseOf(SIM_VOLUME);
  }

  /** The record that owns the volume. */
  leaseOf(volume: string): Lease | undefined {
    return this.ownLeaseOf(recordNameOf(volume, this.ownLeaseOf));
  }

  readonly ownLeaseOf = (volume: string): Lease | undefined =>
    this.api.all(LEASES).find(({ metadata }) => metadata.name === leaseNameOf(volume));

  get volume(): PersistentVolume {
    return this.api.all(PERSISTENTVOLUMES).find(({ metadata }) => metadata.name === SIM_VOLUME) as PersistentVolume;
  }

  get writer(): VolumeMachine | undefined {
    return this.machines.find(({ canWrite }) => canWrite);
  }

  get currentCopies(): readonly string[] {
    return copyStateOf(this.volume, this.lease, (name) => this.isReady(name))?.current ?? [];
  }

  note(what: string, detail = ''): void {
    this.tally.set(what, (this.tally.get(what) ?? 0) + 1);
    this.trace(`${what} ${detail}`);
  }

  fail(problem: string): void {
    this.trace(`PROBLEM ${problem}`);
    if (this.problems.length < 3) this.problems.push(`at ${Math.round(this.clock.monotonicMs() / 1000)} s: ${problem}`);
  }

  private trace(text: string): void {
    if (this.isTraced) process.stdout.write(`${(this.clock.monotonicMs() / 1000).toFixed(3)} ${text}\n`);
  }

  // ---- The network and the store

  logOf({ label }: VolumeMachine): Logger {
    if (!this.isTraced) return silentLogger;
    const say = (message: string, fields?: object) => this.trace(`  ${label}: ${message} ${JSON.stringify(fields)}`);
    return { ...silentLogger, info: say, warn: say, error: say };
  }

  private connected(): VolumeMachine[] {
    return this.machines.filter((one) => one.isAwake && !one.isCutOff);
  }

  get isQuorate(): boolean {
    return new Set(this.connected().map(({ name }) => name)).size * 2 > this.peers.length;
  }

  hasMajority(machine: VolumeMachine): boolean {
    return !machine.isCutOff && this.isQuorate;
  }

  members(): string[] {
    return this.connected().flatMap(({ name }) => (name === this.worker ? [] : name));
  }

  isCurrent(machine: VolumeMachine): boolean {
    return !machine.isCutOff || !this.isQuorate;
  }

  route(from: VolumeMachine, to: string): VolumeMachine | undefined {
    const answering = from.isCutOff ? [] : this.connected().filter(({ name }) => name === to);
    return answering[answering.length > 1 ? this.random.int(answering.length) : 0];
  }

  // ---- The control plane

  private node(name: string): Node | undefined {
    return this.api.all(NODES).find(({ metadata }) => metadata.name === name);
  }

  isReady(name: string): boolean {
    return isReady(this.node(name));
  }

  private setReady(name: string, ready: boolean): void {
    const lastTransitionTime = rfc3339(this.clock.nowMs());
    const status = { conditions: [{ type: 'Ready', status: ready ? 'True' : 'Unknown', lastTransitionTime }] };
    const labels = { [KUBELET_LABEL]: WORKER_KUBELET, [COPIES_LABEL]: 'true' };
    const node = { metadata: { name, ...(name === this.worker && { labels }) }, status };
    if (this.node(name)) void this.api.updateStatus(NODES, node);
    else this.api.seed(NODES, node);
    this.deleted.delete(name);
  }

  /** An orderly shutdown, with the waits of `src/features/shutdown/sequence.ts`. Its pod writes for `graceMs` more. */
  shutDown(machine: VolumeMachine, graceMs: number): void {
    const sinceMs = this.clock.monotonicMs();
    this.leaving.set(machine, { sinceMs, stopsMs: sinceMs + graceMs });
    this.note('shutdown', machine.label);
    if (!this.hasMajority(machine)) return;
    const mark = formatMaintenance({ reason: 'shutdown', until: this.clock.nowMs() + 600_000 });
    const lastTransitionTime = rfc3339(this.clock.nowMs());
    const status = { conditions: [{ type: 'Ready', status: 'False', message: SHUTTING_DOWN, lastTransitionTime }] };
    void this.api.patch(NODES, '', machine.name, 'merge', { metadata: { annotations: { [MAINTENANCE]: mark } } });
    void this.api.updateStatus(NODES, { metadata: { name: machine.name }, status });
  }

  private finishShutdowns(nowMs: number): void {
    const holder = this.lease?.spec?.holderIdentity ?? '';
    for (const [machine, { sinceMs, stopsMs }] of this.leaving) {
      const isNeeded = isShuttingDown(this.node(holder)) || nowMs - sinceMs < 2 * VOLUME_RENEW_MS;
      void machine.agent?.leases.killFrozen();
      if (machine.wantsPod && nowMs < stopsMs) continue;
      if (this.hasMajority(machine) && isNeeded && nowMs - sinceMs < SHUTDOWN_MS) continue;
      const { volume } = machine.image;
      if (volume && holder === machine.name) this.promise({ content: volume, why: 'was written before a shutdown' });
      if (machine.agent?.replicator.undelivered().length) this.note('undelivered');
      this.leaving.delete(machine);
      machine.switchOff(true);
    }
  }

  private tick(): void {
    const nowMs = this.clock.monotonicMs();
    this.finishShutdowns(nowMs);
    const connected = this.connected();
    for (const { name } of connected) this.seenMs.set(name, nowMs);
    if (nowMs - this.quorateMs > REJOIN_MS) this.outageMs = nowMs;
    if (this.isQuorate) {
      this.quorateMs = nowMs;
      for (const name of this.peers) {
        const ready = nowMs - (this.seenMs.get(name) ?? 0) < this.notReadyMs;
        const isLeaving = isShuttingDown(this.node(name));
        // The condition of a shutdown stays until the machine is silent or has booted.
        if (isLeaving && ready && !connected.some((one) => one.name === name && !this.leaving.has(one))) continue;
        if (isLeaving || ready !== this.isReady(name)) this.setReady(name, ready);
      }
      const placed = this.schedule();
      for (const one of connected)
        if (!this.leaving.has(one)) Object.assign(one, { wantsPod: one.name === placed, peers: this.peers });
    } else this.steadySinceMs = nowMs;
    const sinceMs = Math.max(this.writer?.runsSinceMs ?? nowMs, this.steadySinceMs);
    this.hasBeenSteady ||= nowMs - sinceMs > 8_000;
    for (const [machine, { stopsMs }] of this.leaving) machine.wantsPod &&= nowMs < stopsMs;
    for (const machine of this.machines) machine.tick();
    this.newest = this.writer?.image.volume ?? this.newest;
    if (this.writer?.acknowledged) this.acknowledged = { content: this.writer.acknowledged, on: this.writer };
    this.checkWriters();
  }

  private schedule(): string | undefined {
    const [pod] = this.api.all(PODS);
    const homes = commonCopies(this.api.all(PERSISTENTVOLUMES), (name) => this.isReady(name));
    const usable = this.peers.filter((name) => name !== this.shunned && homes.includes(name) && this.isReady(name));
    const preferred = usable.filter((name) => name !== this.drained);
    if (pod) {
      const name = pod.spec?.nodeName ?? '';
      const isDrained = name === this.drained && preferred.length > 0;
      if (this.isScaledUp && !this.isRewinding && this.isReady(name) && !isDrained && !pod.metadata.deletionTimestamp)
        return name;
      this.deletePod();
      return undefined;
    }
    const candidates = preferred.length > 0 ? preferred : usable;
    if (!this.isScaledUp || this.isRewinding || candidates.length === 0) return undefined;
    const nodeName = candidates[this.random.int(candidates.length)] ?? '';
    const ownerReferences = [{ apiVersion: 'apps/v1', kind: 'StatefulSet', name: 'db', uid: 'db', controller: true }];
    const matchFields = [{ key: 'metadata.name', operator: 'NotIn' as const, values: [this.shunned ?? 'none'] }];
    const nodeAffinity = { requiredDuringSchedulingIgnoredDuringExecution: { nodeSelectorTerms: [{ matchFields }] } };
    const volumes = this.volumeNames.map((name) => ({ name, persistentVolumeClaim: { claimName: name } }));
    this.api.seed(PODS, {
      metadata: { namespace: 'default', name: 'db-0', ownerReferences },
      spec: { nodeName, containers: [], volumes, affinity: { nodeAffinity } },
    });
    this.trace(`pod on ${nodeName}`);
    return nodeName;
  }

  /** What `skein volume failover` does. Returns whether it found something to do. */
  failOver(): boolean {
    const { api } = this;
    const all = { volumes: api.all(PERSISTENTVOLUMES), leases: api.all(LEASES), nodes: api.all(NODES) };
    const pending = this.isQuorate ? pendingFailovers(all).filter(({ isUnfenced }) => !isUnfenced) : [];
    for (const one of pending) {
      this.accepted.add(one.record.spec?.renewTime);
      void api.patch(LEASES, LEASE_NAMESPACE, one.record.metadata.name, 'merge', failoverPatch(one));
    }
    return pending.length > 0;
  }

  /** What the garbage collector does. */
  collectLeases(): void {
    const { api } = this;
    for (const { metadata } of api.all(LEASES)) {
      const { name, resourceVersion, ownerReferences: owners = [] } = metadata;
      const ownerReferences = owners.filter(({ uid }) =>
        api.all(PERSISTENTVOLUMES).some((one) => one.metadata.uid === uid),
      );
      if (ownerReferences.length === owners.length) continue;
      if (ownerReferences.length === 0) void api.delete(LEASES, LEASE_NAMESPACE, name);
      else void api.patch(LEASES, LEASE_NAMESPACE, name, 'merge', { metadata: { resourceVersion, ownerReferences } });
    }
  }

  deletePod(): void {
    if (this.api.all(PODS).length > 0) void this.api.delete(PODS, 'default', 'db-0', { gracePeriodSeconds: 0 });
  }

  // ---- The invariants

  private checkWriters(): void {
    const writers = this.machines.filter(({ canWrite }) => canWrite);
    if (writers.length > 1) this.fail(`two writers: ${writers.map(({ label }) => label).join(' and ')}`);
  }

  /** The next holder's data would not descend from it, so an orderly move would end in the trash. */
  onSnapshot(machine: VolumeMachine, volume: string, { term }: SnapshotNumber): void {
    const lease = this.leaseOf(volume);
    if (!lease || stateOf(lease) !== 'released') return;
    if (this.lastAuthors.get(volume) === machine && finalSnapshotOf(lease)?.term === term)
      this.fail(`${machine.label} took a snapshot after its final one`);
  }

  onApiWrite(machine: VolumeMachine, object: unknown): void {
    const lease = object as Lease;
    if (this.isTraced) {
      const annotations = JSON.stringify(lease.metadata.annotations);
      this.trace(`  ${machine.label} wrote ${lease.metadata.name} ${lease.spec?.holderIdentity ?? ''} ${annotations}`);
    }
    if (lease.kind !== 'Lease') return;
    // A former holder may remove the annotation with which it was given up.
    if (lastHolderOf(lease) !== machine.name && !isPointer(lease)) return;
    const owners = this.api
      .all(LEASES)
      .filter((one) => !isPointer(one))
      .map((one) => [one.spec?.holderIdentity, one.spec?.leaseTransitions, membersOf(one).length].join());
    if (this.onTorn && new Set(owners).size > 1) this.clock.timer(0, () => this.onTorn?.(machine));
    for (const name of this.volumeNames)
      if (isPointer(this.leaseOf(name))) this.fail(`${machine.label} left volume ${name} without a record`);
    if (isPointer(lease)) return;
    for (const name of this.volumeNames)
      if (recordNameOf(name, this.ownLeaseOf) === volumeOfLease(lease.metadata.name ?? ''))
        this.onOwnerWrite(machine, name, lease);
  }

  private onOwnerWrite(machine: VolumeMachine, name: string, lease: Lease): void {
    const [before, holder] = [this.lastLeases.get(name), lease.spec?.holderIdentity];
    // A clone that removes the annotation `give-up` does not become the author of a release by that.
    if (stateOf(before) === 'given-up' && stateOf(lease) === 'given-up') return;
    this.lastLeases.set(name, lease);
    this.lastAuthors.set(name, machine);
    const isTakeOver = before && lastHolderOf(before) !== machine.name;
    if (isTakeOver && before.spec?.holderIdentity) this.checkGrace(machine);
    if (name !== SIM_VOLUME) return;
    this.excuseLoss(machine, before, lease);
    const { volume } = machine.image;
    if (!holder) {
      this.promises = this.promises.filter((one) => one.onlyOn !== machine.name || includes(volume, one.content));
      const isHandOver = stateOf(lease) === 'released';
      if (isHandOver && volume) this.promise({ content: volume, why: 'was handed over' });
      if (!finalSnapshotOf(lease)) this.isForced = true;
      return;
    }
    if (isTakeOver)
      this.takenOverBy = before.spec?.holderIdentity || stateOf(before) === 'incomplete' ? holder : undefined;
    if (isTakeOver && this.deleted.size > 0) this.isForced = true;
    const isOld = ({ atMs }: { readonly atMs: number }) => this.clock.monotonicMs() - atMs > MAY_BE_LOST_MS;
    const old = this.arrivals.findLast((one) => isOld(one) && includes(volume, one.content));
    if (old && machine.canWrite) this.promise({ content: old.content, why: 'was copied long ago' });
    if (old) this.arrivals = this.arrivals.filter((one) => !isOld(one));
  }

  private excuseLoss(machine: VolumeMachine, before: Lease | undefined, lease: Lease): void {
    const { acknowledged } = this;
    const isTakeOver = lastHolderOf(before) !== machine.name;
    const mark = isTakeOver && lease.spec?.holderIdentity ? markOf(before) : undefined;
    const log = mark?.node === machine.name ? machine.image.logs.get(mark.log) : undefined;
    if (log) this.note('replayed', machine.label);
    // Nothing shows that the end of a log went with its disk's image. That is a known issue.
    if (log?.isRestored) this.isForced = true;
    else if (isTakeOver && before && !log && this.accepted.has(before.spec?.renewTime)) {
      this.note('accepted failover', machine.label);
      this.isForced = true;
    } else if (stateOf(lease) !== 'given-up') {
      // No protocol can tell a disk that was set back to after its last snapshot.
      const hasLostOwn = acknowledged?.on.name === machine.name && !machine.image.has(acknowledged.content);
      const isKnown = [before, lease].some((one) => stateOf(one) === 'rolled-back');
      if (isTakeOver || !hasLostOwn || isKnown || includes(machine.image.volume, acknowledged.content)) return;
    }
    this.acknowledged = undefined;
  }

  /** A user was told that the rewind is done. */
  onRewound({ image, name }: VolumeMachine): void {
    if (image.volume) this.promise({ content: image.volume, why: 'was a rewind', onlyOn: name });
  }

  private checkGrace({ label }: VolumeMachine): void {
    if (this.deleted.size > 0) return;
    if (this.clock.monotonicMs() - this.outageMs < REJOIN_MS)
      this.fail(`${label} took the Lease before its holder could renew`);
  }

  private promise(promised: Promised): void {
    this.promises = [...this.promises.filter(({ why }) => why !== promised.why), promised];
  }

  onEvent({ label }: VolumeMachine, reason: string): void {
    this.lastEvent = reason;
    this.note(reason, label);
  }

  onReceived(content: Content): void {
    this.arrivals.push({ content, atMs: this.clock.monotonicMs() });
  }

  /** A database writes as soon as it has recovered. */
  onRestore({ name }: VolumeMachine, content: Content): Content {
    if (this.takenOverBy !== name) return content;
    this.takenOverBy = undefined;
    this.note('failover', name);
    if (this.isManual && !this.isForced) this.fail('a class that waits for its machine failed over');
    const lost = includes(this.newest, content) ? (this.newest?.depth ?? 0) - content.depth : 0;
    if (lost > this.maxLostWrites && !this.isForced) this.fail(`a failover to ${name} lost ${lost} s of writes`);
    this.failover = written(content, `failover to ${name}`);
    this.promise({ content: this.failover, why: 'was written after a failover', onlyOn: name });
    return this.failover;
  }

  onStart(machine: VolumeMachine, content: Content): void {
    const { name, label } = machine;
    this.lastStarted = machine;
    this.note('start', `${label} with ${content.label}`);
    this.hasBeenSteady = false;
    for (const part of this.parts ?? [this.volumeNames]) {
      if (this.hasJournal) this.redoLastWrite(machine, part);
      const instants = new Set(part.map((one) => instantOf(machine.imageOf(one).volume)));
      if (instants.size > 1)
        this.fail(`${label} started with volumes of different instants: ${[...instants].join(' and ')}`);
    }
    this.checkWriters();
    const { acknowledged, lossy, volumeNames } = this;
    if (lossy && lossy.length < volumeNames.length && acknowledged && !includes(content, acknowledged.content))
      this.fail(`${label} started without the acknowledged write ${acknowledged.content.label}`);
    for (const { content: due, why, onlyOn } of this.promises) {
      if (!includes(content, due) && !this.isForced && onlyOn !== name)
        this.fail(
          `older data replaced newer: ${label} started with ${content.label}, without ${due.label}, which ${why}`,
        );
    }
    this.promises = this.promises.filter((one) => includes(content, one.content));
    if (this.failover && !includes(content, this.failover)) this.failover = undefined;
    this.isForced = this.deleted.size > 0;
  }

  /** Logs are like separate disks in a power cut: only some may have a write that was never acknowledged. */
  private redoLastWrite(machine: VolumeMachine, volumes: readonly string[]): void {
    const lastOf = (volume: string) => lastWriteOf(machine.imageOf(volume).volume);
    for (const volume of volumes) {
      const ahead = volumes.map(lastOf).find((one) => instantOf(one?.before) === lastOf(volume)?.label);
      if (ahead) machine.write(volume, ahead.label);
    }
  }

  onThawed(machine: VolumeMachine): void {
    this.note('thawed', machine.label);
    this.checkWriters();
    if (this.lastStarted !== machine) this.fail(`${machine.label} was thawed after another writer had run`);
  }

  onFenced(machine: VolumeMachine, how: 'frozen' | 'killed'): void {
    const { label } = machine;
    // The fault may end while its agent acts on it.
    const hasPoolFault = machine.hasPoolFault || reportsOf(this.volume).get(machine.name)?.fault === 'PoolFailed';
    this.note(how, label);
    // A machine may edit an annotation of a Lease that its clone holds.
    const namesIt = (one: string) =>
      this.lastLeases.get(one)?.metadata.annotations?.[INSTANCE]?.startsWith(`${label}-`) ?? true;
    const isOwner = this.volumeNames.every(
      (one) => this.lastAuthors.get(one) === machine && namesIt(one) && this.ownLeaseOf(one),
    );
    const mayRunOn = !(this.leaving.has(machine) && machine.isPaused);
    if (how === 'killed' && isOwner && mayRunOn && !this.tally.has('full disk') && !this.tally.has('hung pool'))
      this.fail(`${label} was killed although the Lease was still its own`);
    if (this.peers.length === 2 && this.hasBeenSteady && !hasPoolFault)
      this.fail(`${label} was fenced although no majority can exist without it`);
  }

  onLost({ label }: VolumeMachine, content: Content, how: string): void {
    this.fail(`data vanished: ${label} erased ${how} with ${content.label}`);
  }
}
