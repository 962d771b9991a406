/** What a random history needs of two clusters and a witness, however much of them is simulated. */
import type { Stored } from '../../../src/api/object.js';
import type { Protection } from '../../../src/api/federation/protection.js';
import type { Random } from '../../../src/base/random.js';
import type { Client } from '../../../src/client/client.js';
import type { SimClock } from '../../simulator/sim-clock.js';
import type { SimInternet } from '../../simulator/sim-links.js';
import type { SimRows } from '../../simulator/sim-protected-data.js';

export type Faults = Record<string, () => unknown>;

export interface StageSite {
  readonly name: string;
  readonly volume: SimRows;
  protection(): Stored<Protection> | undefined;
  isRunning(): boolean;
  /** Rejects if the cluster is down or does not answer. */
  write<T>(act: (client: Client) => Promise<T>): Promise<T>;
  powerOff(): Promise<void>;
  /** Also ends the faults inside the cluster. */
  powerOn(): Promise<void>;
  faults(random: Random): Faults;
  assertHasAllObjects(): void;
}

export interface Stage {
  readonly clock: SimClock;
  readonly internet: SimInternet;
  readonly sites: readonly [StageSite, StageSite];
  /** Every row that was acknowledged. */
  readonly written: readonly number[];
  /** When the namespace first ran in both clusters. A history clears it after an overlap that an administrator forced. */
  twiceAtMs: number | undefined;
  startThirdSite(): void;
  killWitness(): void;
}
