/** Reads and writes the Leases of volumes for one boot of one machine, and knows which versions of them are its own. */
import { rfc3339Micro, type Clock } from '../../base/clock.js';
import { errorText, type Logger } from '../../base/log.js';
import type { MachineInstance } from '../../platform/host/machine-instance.js';
import { isAlreadyExists, isConflict, isForbidden, isNotFound } from '../../api/errors.js';
import type { OwnerReference } from '../../api/object.js';
import { LEASES } from '../../api/resource.js';
import { linksOf } from '../../api/storage/lease-notes.js';
import type { Lease } from '../../api/types/coordination-v1.js';
import type { Client } from '../../client/client.js';
import { isRefusal } from '../../client/http-connection.js';
import { VolumeError } from '../volume-error.js';
import { groupAt, type Group } from './groups.js';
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
  /** Returns the Lease's owner, the PersistentVolume with which it is deleted. */
  readonly ownerOf: (volume: string) => OwnerReference | undefined;
}

/** The writer of a Lease that names this node: this boot, the last user of this disk before it, or another writer. */
export type Author = 'self' | 'earlier-boot' | 'other';

/** A group that keeps changing is read at most this often. */
const MAX_READS = 8;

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

  /** Reads the Leases until their links and terms are the same twice in a row, and so were all true at one instant. */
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
      const state = JSON.stringify([...found.values()].map((one) => [termOf(one), linksOf(one)]));
      if (names.size === found.size && (found.size === 1 || state === before)) return group;
      before = state;
    }
    throw new VolumeError(`the group of volume ${volume} keeps changing`);
  }

  /** Undefined unless this node holds the Lease. */
  async authorOf(volume: string, lease: Lease | undefined): Promise<Author | undefined> {
    if (lease?.spec?.holderIdentity !== this.node) return undefined;
    const instance = instanceOf(lease);
    const isKnown = (await this.receipts.of(volume))?.times.includes(renewedAtOf(lease));
    if (instance === this.deps.instance.id) return isKnown === false ? 'other' : 'self';
    return isKnown ? 'earlier-boot' : 'other';
  }

  /** Whether a Lease of this boot is unfenced for certain, however old this version of it is. */
  async isStillUnfenced(volume: string, lease: Lease): Promise<boolean> {
    return isUnfenced(lease) && (await this.receipts.of(volume))?.isUnfenced === true;
  }

  /** Acquires or renews the Lease. Returns undefined if another writer was first. */
  async hold(
    volume: string,
    lease: Lease | undefined,
    terms: Pick<Tenure, 'term' | 'lineage' | 'least' | 'isUnfenced' | 'isQuiet' | 'links' | 'notes'>,
  ): Promise<Lease | undefined> {
    const { client, clock, instance, ownerOf } = this.deps;
    const renewTime = rfc3339Micro(clock.nowMs());
    const atMs = Date.parse(renewTime);
    const base = lease ?? { metadata: { namespace: LEASE_NAMESPACE, name: leaseNameOf(volume) } };
    const next = heldLease(base, {
      ...terms,
      node: this.node,
      instance: instance.id,
      renewTime,
      owner: ownerOf(volume),
    });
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

  /** Undefined when the Lease has changed or is gone. */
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
