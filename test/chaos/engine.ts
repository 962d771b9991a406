/** What a chaos run needs of a database program. */
import type { Cluster } from '../e2e/harness/cluster.js';

/** Where the database is asked: any host, at the port of its Service. */
export interface Place {
  readonly address: string;
  readonly port: number;
}

/** What the rows are kept by. */
export interface Engine {
  /** No acknowledged row may ever be missing. */
  readonly hasJournal?: true;
  /** Its name, and that of its Service. Its claim is named `data`. */
  readonly statefulSet: string;
  /** Why it cannot be had on this machine. */
  missing?(): string | undefined;
  /** Before the workload: gives images to the hosts. */
  prepare?(cluster: Cluster): Promise<void>;
  manifest(): Promise<string>;
  /** Once, when it first answers. */
  open?(place: Place): Promise<void>;
  /** True: the row is on the disk. */
  commit(place: Place, number: number): Promise<boolean>;
  rows(place: Place): Promise<readonly number[]>;
}
