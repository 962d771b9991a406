/**
 * The invariants of the data histories, checked on the simulated disks and against the {@link Ledger}. Every violation is one line
 * that starts with the name of its invariant.
 *
 * | invariant | holds |
 * |---|---|
 * | `erased` | data is erased only after its deletion and the trash time, or early on a full disk, or by `trash purge` |
 * | `reclaimed` | data leaves its volume only after a deletion that can have reached a majority |
 * | `claim` | a claim that nobody deleted stays bound to its data; the loser of a conflict is retained, listed and out of use |
 * | `listed` | data that no PersistentVolume refers to is in the trash list, and data that one refers to is not |
 * | `origin` | an entry of the trash never names a later namespace of the same name as its own |
 * | `job` | a Job is not Failed, on any peer, if its pods ran undisturbed |
 * | `lock` | at most one candidate leads at a time; checked in `locks.ts` |
 * | `rotation` | a key rotation locks nobody out, and finishes or says what it waits for; checked in `rotation.ts` |
 * | `role` | a promotion or demotion leaves the machine in a role that works; checked in `roles.ts` |
 */
import { JOBS, NAMESPACES, PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES } from '../../../src/api/resource.js';
import { nodesOfVolume } from '../../../src/api/storage/claims.js';
import type { TrashRecord } from '../../../src/api/storage/trash.js';
import type { Job } from '../../../src/api/types/batch-v1.js';
import { conflictsIn } from '../../../src/store/replication/conflict-log.js';
import type { WholeCluster } from '../../simulator/sim-agent.js';
import type { SimPeer } from '../../simulator/sim-cluster.js';
import { findAt, listAt, type Ledger } from './ledger.js';

/** The documented default, and deliberately not the product's constant. */
export const TRASH_MS = 7 * 86_400_000;
/** The disks are inspected at intervals, and the machines' clocks drift. */
const TOLERANCE_MS = 5_000;

/** The records that pods wrote to one volume, followed wherever they go. */
interface Data {
  readonly machine: string;
  volume: string;
  place: 'volume' | 'trash' | 'erased';
  /** When it was last seen in a volume. */
  liveMs: number;
  mayBePurged: boolean;
  length: number;
  /** It grew between the last two inspections. */
  isWritten: boolean;
}

export class Invariants {
  private readonly data = new Map<readonly string[], Data>();
  private readonly ran = new Set<string>();
  /** By `machine/volume`: the peers that have shown its PersistentVolume. */
  private readonly knownTo = new Map<string, Set<SimPeer>>();
  /** By uid: when any peer showed a claim or a namespace. */
  private readonly seen = new Map<string | undefined, { readonly firstMs: number; readonly lastMs: number }>();
  /** Data that a fault made up. */
  readonly ignored = new Set<readonly string[]>();
  /** Volumes that lost a conflict. */
  readonly retained = new Set<string>();

  constructor(
    private readonly cluster: WholeCluster,
    private readonly ledger: Ledger,
    private readonly onProblem: (text: string) => void,
  ) {}

  count(place: Data['place'], isOn: (machine: string) => boolean = () => true): number {
    return [...this.data.values()].filter((data) => data.place === place && isOn(data.machine)).length;
  }

  /** An administrator asked to erase this entry of the trash. */
  notePurge(records: readonly string[]): void {
    const data = this.data.get(records);
    if (data) data.mayBePurged = true;
  }

  /** What must hold at all times. */
  async check(): Promise<void> {
    for (const machine of this.cluster.machines.values())
      for (const { uid } of await machine.running()) this.ran.add(uid);
    const lastMs = this.cluster.sim.clock.monotonicMs();
    for (const peer of this.cluster.serving)
      for (const { metadata } of [...listAt(peer, NAMESPACES), ...listAt(peer, PERSISTENTVOLUMECLAIMS)])
        this.seen.set(metadata.uid, { firstMs: this.seen.get(metadata.uid)?.firstMs ?? lastMs, lastMs });
    for (const id of this.cluster.machines.keys()) this.checkDisk(id);
    for (const peer of this.cluster.serving) for (const job of listAt(peer, JOBS)) this.checkJob(job);
    for (const peer of this.cluster.serving)
      for (const volume of listAt(peer, PERSISTENTVOLUMES))
        for (const key of nodesOfVolume(volume).map((machine) => `${machine}/${volume.metadata.name}`))
          this.knownTo.set(key, (this.knownTo.get(key) ?? new Set<SimPeer>()).add(peer));
  }

  /**
   * A worker provisioned it through a minority, all of which was then removed by force, and the objects with it. No claim can
   * be bound to it, but the data must stay on the worker's disk and be listed, which `reclaimed`, `erased` and `listed` check.
   */
  private isOrphanedByForce({ machine, volume }: Data): boolean {
    const peers = [...(this.knownTo.get(`${machine}/${volume}`) ?? [])];
    const isOnWorker = this.cluster.workers.some(({ id }) => id === machine);
    return isOnWorker && peers.length > 0 && peers.every((peer) => this.ledger.removed.has(peer));
  }

  private checkDisk(id: string): void {
    const { volumes: pool, trash, skippedMs } = this.cluster.machineOf(id);
    const nowMs = this.cluster.sim.clock.monotonicMs() + skippedMs;
    for (const [volume, records] of pool.contents) {
      if (this.ignored.has(records)) continue;
      const growth = { length: records.length, isWritten: records.length > (this.data.get(records)?.length ?? 0) };
      this.data.set(records, { machine: id, volume, place: 'volume', liveMs: nowMs, mayBePurged: false, ...growth });
    }
    for (const record of trash.records.values()) this.checkOrigin(record);
    const trashed = new Set<readonly string[]>(trash.contents.values());
    for (const [records, data] of this.data) {
      if (data.machine !== id || data.place === 'erased' || pool.contents.get(data.volume) === records) continue;
      const what = `${data.volume} of ${this.claimOf(data)?.key ?? 'no claim'} on ${id}`;
      if (data.place === 'volume' && !this.isDeleted(data)) this.onProblem(`reclaimed: ${what}, which nobody deleted`);
      else if (data.place === 'volume' && !this.isDeleted(data, true))
        this.onProblem(`reclaimed: ${what}, whose deletion no majority knows`);
      data.mayBePurged ||= pool.isFull;
      data.place = trashed.has(records) ? 'trash' : 'erased';
      if (data.place === 'erased' && !data.mayBePurged && nowMs - data.liveMs < TRASH_MS * 0.998 - TOLERANCE_MS)
        this.onProblem(`erased: ${what}, after ${((nowMs - data.liveMs) / 1000).toFixed(0)} s in the trash`);
    }
  }

  private checkOrigin({ id, claim }: TrashRecord): void {
    const [own, named] = [this.seen.get(claim?.uid), this.seen.get(claim?.namespaceUid)];
    if (own && named && named.firstMs > own.lastMs)
      this.onProblem(`origin: ${id} belongs to a deleted namespace, but names its successor`);
  }

  private claimOf({ volume }: Data) {
    return this.ledger.incarnations.get(volume.slice('pvc-'.length));
  }

  /** An ephemeral volume also goes with a pod that may be evicted. */
  private isDeleted(data: Data, byMajority = false): boolean {
    const { uid = '', ownerUid } = this.claimOf(data) ?? {};
    if (ownerUid !== undefined && (this.ledger.mayBeEvicted(ownerUid) || this.ledger.mayBeSurplus(ownerUid)))
      return true;
    const deletions = [data.volume, uid].flatMap((subject) => this.ledger.deletionsOf(subject));
    return deletions.some(({ isRecorded }) => isRecorded || !byMajority);
  }

  private checkJob({ metadata: { uid = '', namespace, name }, status }: Job): void {
    if (
      !status?.conditions?.some(({ type, status: is }) => ['Failed', 'FailureTarget'].includes(type) && is === 'True')
    )
      return;
    const { ledger } = this;
    const pods = [...ledger.incarnations.values()].filter(({ ownerUid }) => ownerUid === uid).map((pod) => pod.uid);
    if (pods.some((pod) => ledger.mayBeEvicted(pod) || ledger.deletionsOf(pod).length > 0)) return;
    if (pods.some((pod) => this.ran.has(pod)))
      this.onProblem(`job: ${namespace}/${name} is Failed, but its pod ran undisturbed`);
  }

  /** Asks every machine for its trash list, once the cluster is settled. */
  async unlisted(peer: SimPeer): Promise<string[]> {
    const problems: string[] = [];
    for (const { id } of [...this.ledger.members, ...this.cluster.workers]) {
      const listed = new Set((await this.cluster.trashOf(id)?.entries())?.map((entry) => entry.id));
      for (const name of this.cluster.machineOf(id).volumes.contents.keys()) {
        const volume = findAt(peer, PERSISTENTVOLUMES, '', name);
        const hasObject = volume !== undefined && nodesOfVolume(volume).includes(id);
        if (hasObject && listed.has(name)) problems.push(`listed: ${name} on ${id} is in use, but in the trash list`);
        if (!hasObject && !listed.has(name))
          problems.push(`listed: ${name} on ${id} has no PersistentVolume, and is not in the trash list`);
      }
    }
    return problems;
  }

  /** What must hold once all faults are repaired and the controllers have caught up. */
  unsettled(peer: SimPeer): string[] {
    const claims = listAt(peer, PERSISTENTVOLUMECLAIMS);
    const members = new Set<string>([...this.ledger.members, ...this.cluster.workers].map(({ id }) => id));
    const kept = [...this.data.values()].filter(
      (data) => data.place === 'volume' && members.has(data.machine) && !this.isDeleted(data),
    );
    return kept.flatMap((data) => {
      const { uid = '', key = 'no claim' } = this.claimOf(data) ?? {};
      const problem = (text: string) => [`claim: nobody deleted ${key} (${uid}), but ${text}`];
      if (this.isOrphanedByForce(data)) return data.isWritten ? problem('a pod writes to its orphaned volume') : [];
      const lost = (how: string, evidence: string) => {
        if (data.isWritten) return problem(`${how} and a pod still writes to it`);
        const dropped = conflictsIn(peer.replica).map(
          ({ object, conflict }) => object + JSON.stringify(conflict.dropped),
        );
        const isListed = dropped.some((text) => text.includes(uid) && text.includes(evidence));
        if (isListed) this.retained.add(`${data.machine}/${data.volume}`);
        return isListed ? [] : problem(`${how} and no conflict lists that`);
      };
      const volume = findAt(peer, PERSISTENTVOLUMES, '', data.volume);
      if (!volume || volume.metadata.deletionTimestamp) return problem('its PersistentVolume is deleted');
      // One claim that was provisioned on both sides of a partition has two volumes of one name.
      if (!nodesOfVolume(volume).includes(data.machine))
        return lost(`its data on ${data.machine} was replaced`, data.machine);
      const claim = claims.find(({ metadata }) => metadata.uid === uid);
      if (claim?.metadata.deletionTimestamp) return problem('it is being deleted');
      if (claim) {
        const isBound = claim.status?.phase === 'Bound' && claim.spec?.volumeName === data.volume;
        return isBound && volume.spec?.claimRef?.uid === uid
          ? []
          : problem(`it is ${claim.status?.phase} with ${claim.spec?.volumeName}`);
      }
      return this.ledger.hasRival(uid) ? lost('it lost its name', uid) : problem('it is gone');
    });
  }
}
