/** Reads and writes the Leases of volumes for one boot of one machine, and knows which versions of them are its own. */
import { rfc3339Micro, type Clock } from '../../base/clock.js';
import { errorText, type Logger } from '../../base/log.js';
import type { MachineInstance } from '../../platform/host/machine-instance.js';
import { isAlreadyExists, isConflict, isForbidden, isNotFound } from '../../api/errors.js';
import type { OwnerReference } from '../../api/object.js';
import { inLayout, keepsPreviousLayout } from '../../api/previous-release.js';
import { LEASES } from '../../api/resource.js';
import { membersOf, outlivesVolume, recordsOf } from '../../api/storage/volume-groups.js';
import type { Lease } from '../../api/types/coordination-v1.js';
import type { Client } from '../../client/client.js';
import type { ClusterLevel } from '../../client/cluster-level.js';
import { isRefusal } from '../../client/http-connection.js';
import { VolumeError } from '../volume-error.js';
import type { Group } from './group.js';
import { groupAt } from './groups.js';
import {
  CHALLENGED,
  heldLease,
  instanceOf,
  isUnfenced,
  LEASE_NAMESPACE,
  leaseNameOf,
  renewedAtOf,
  termOf,
  type Tenure,
} from './lease-plan.js';
import { Receipts, type ReceiptStore } from './receipts.js';

export interface LeaseWriterDeps {
  readonly client: Client;
  readonly clock: Clock;
  readonly log: Logger;
  readonly instance: MachineInstance;
  readonly receipts: ReceiptStore;
  readonly level: Pick<ClusterLevel, 'current'>;
  /** Returns the reference to a volume's PersistentVolume. */
  readonly ownerOf: (volume: string) => OwnerReference | undefined;
}

/** The writer of a Lease that names this node: this boot, the last user of this disk before it, or another writer. */
export type Author = 'self' | 'earlier-boot' | 'other';

/** A group that keeps changing is read at most this often. */
const MAX_READS = 8;

const NO_UID = '00000000-0000-0000-0000-000000000000';

const isOutrun = (error: unknown) => isConflict(error) || isAlreadyExists(error) || isNotFound(error);

export class LeaseWriter {
  readonly receipts: Receipts;

  constructor(
    private readonly deps: LeaseWriterDeps,
    private readonly node: string,
  ) {
    this.receipts = new Receipts(deps.receipts, deps);
  }

  async read(volume: string, isAbsent: (error: unknown) => boolean = isNotFound): Promise<Lease | undefined> {
    try {
      return await this.deps.client.get(LEASES, LEASE_NAMESPACE, leaseNameOf(volume));
    } catch (error) {
      if (isAbsent(error)) return undefined;
      throw new VolumeError(`cannot read the write lease of volume ${volume}: ${errorText(error)}`, { cause: error });
    }
  }

  /** Reads the Leases until their names and terms are the same twice in a row, and so were all true at one instant. */
  async readGroup(volume: string): Promise<Group> {
    // A worker loses the right to read a Lease when its volume is deleted.
    const read = (one: string) =>
      this.read(one, (error) => isNotFound(error) || (one !== volume && isForbidden(error)));
    const names = new Set([volume]);
    for (let reads = 0, before = ''; reads < MAX_READS; reads++) {
      const found = new Map(await Promise.all([...names].map(async (one) => [one, await read(one)] as const)));
      const group = groupAt(volume, (one) => {
        names.add(one);
        return found.get(one);
      });
      const state = JSON.stringify([...found.values()].map((one) => [termOf(one), membersOf(one), recordsOf(one)]));
      if (names.size === found.size && (found.size === 1 || state === before)) return group;
      before = state;
    }
    throw new VolumeError(`the group of volume ${volume} keeps changing`);
  }

  /** Undefined unless this node holds the Lease. */
  async authorOf(volume: string, lease: Lease | undefined): Promise<Author | undefined> {
    if (lease?.spec?.holderIdentity !== this.node) return undefined;
    const instance = instanceOf(lease);
    if (instance === undefined) return 'self';
    const isKnown = (await this.receipts.of(volume))?.times.includes(renewedAtOf(lease));
    if (instance === this.deps.instance.id) return isKnown === false ? 'other' : 'self';
    return isKnown ? 'earlier-boot' : 'other';
  }

  /** Whether a Lease of this boot is unfenced for certain, however old this version of it is. */
  async isStillUnfenced(volume: string, lease: Lease): Promise<boolean> {
    return isUnfenced(lease) && (await this.receipts.of(volume))?.isUnfenced === true;
  }

  /** Whether a write that is based on these records must have the layout of {@link keepsPreviousLayout}. */
  keepsPreviousLayout(records: readonly (Lease | undefined)[]): boolean {
    return keepsPreviousLayout(this.deps.level.current, records);
  }

  /** A record is kept for as long as any of its volumes exists. */
  private ownersOf(volume: string, members: readonly string[], lease: Lease | undefined): OwnerReference[] {
    const known = lease?.metadata.ownerReferences ?? [];
    const ownerOf = (one: string) => this.deps.ownerOf(one) ?? known.find(({ name }) => name === one);
    const [own, others] = [ownerOf(volume), members.flatMap((one) => ownerOf(one) ?? [])];
    if (own) return [own, ...others];
    if (!outlivesVolume(lease, volume)) return [];
    if (others.length > 0) return others;
    // No PersistentVolume has this uid, so the garbage collector deletes a record that its last member has left.
    return [{ apiVersion: 'v1', kind: 'PersistentVolume', name: volume, uid: NO_UID }];
  }

  /** Acquires or renews the Lease. Returns undefined if another writer was first. */
  async hold(
    volume: string,
    lease: Lease | undefined,
    terms: Pick<
      Tenure,
      'term' | 'lineage' | 'least' | 'isUnfenced' | 'isQuiet' | 'members' | 'records' | 'notes' | 'mark'
    >,
    isPrevious = this.keepsPreviousLayout([lease]),
  ): Promise<Lease | undefined> {
    const { client, clock, instance } = this.deps;
    const renewTime = rfc3339Micro(clock.nowMs());
    const atMs = Date.parse(renewTime);
    const base = lease ?? { metadata: { namespace: LEASE_NAMESPACE, name: leaseNameOf(volume) } };
    const held = heldLease(base, {
      ...terms,
      node: this.node,
      instance: instance.id,
      renewTime,
      owners: this.ownersOf(volume, [...(terms.members?.keys() ?? [])], lease),
    });
    const next = inLayout(held, volume, isPrevious);
    await this.receipts.asking(volume, atMs, terms.isUnfenced);
    let written: Lease;
    try {
      written = await (lease ? client.update(LEASES, next) : client.create(LEASES, next));
    } catch (error) {
      if (isRefusal(error) && !isOutrun(error)) this.receipts.refused(volume, atMs);
      if (isOutrun(error)) return undefined;
      throw new VolumeError(`cannot acquire the write lease of volume ${volume}: ${errorText(error)}`, {
        cause: error,
      });
    }
    await this.receipts.confirmed(volume, atMs, terms.isUnfenced);
    return written;
  }

  /** Asks the holder of a quiet Lease for a renewal. Does nothing if the Lease has changed. */
  async challenge(volume: string, { metadata: { resourceVersion } }: Lease): Promise<void> {
    const { client, clock, log } = this.deps;
    const metadata = { resourceVersion, annotations: { [CHALLENGED]: rfc3339Micro(clock.nowMs()) } };
    await client.patch(LEASES, LEASE_NAMESPACE, leaseNameOf(volume), 'merge', { metadata }).catch((error: unknown) => {
      if (!isOutrun(error)) log.debug('failed to challenge a volume lease', { volume, error: errorText(error) });
    });
  }

  /** Writes a Lease that has no holder. Undefined when it has changed or is gone. */
  async release(volume: string, released: Lease): Promise<Lease | undefined> {
    await this.receipts.asking(volume, undefined, false);
    const written = await this.deps.client.update(LEASES, released).catch((error: unknown) => {
      if (isOutrun(error)) return undefined;
      throw error;
    });
    if (written) await this.receipts.disown(volume);
    return written;
  }
}
