import type { Lease } from '../../api/types/coordination-v1.js';

/** A volume that is on its own is a group of one. */
export interface Group {
  /** The volume whose Lease is the record. */
  readonly name: string;
  readonly lease: Lease | undefined;
  /** All members, beginning with {@link name}. */
  readonly volumes: readonly string[];
  /** The Leases of the other volumes that the record names, members or not. */
  readonly leases: ReadonlyMap<string, Lease | undefined>;
}
