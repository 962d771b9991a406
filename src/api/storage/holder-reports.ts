/** What each machine that should have a replicated volume says about its own disk. Pure. */
import type { DeepReadonly } from '../object.js';
import type { PersistentVolume } from '../types/core-v1.js';

/** On a PersistentVolume: `NODE/FAULT/VERIFIED` for each holder that has something to say, separated by commas. */
export const HOLDERS = 'volumes.skein.dev/holders';

const FAULTS = ['Missing', 'Damaged', 'PoolFailed'] as const;
export type HolderFault = (typeof FAULTS)[number];
const MAX_HOLDERS = 32;

export interface HolderReport {
  readonly fault: HolderFault | undefined;
  /** When the machine last read all of its data, in RFC 3339. */
  readonly verified: string | undefined;
}

/** By node. A node that reports nothing counts as sound. */
export function reportsOf({ metadata }: DeepReadonly<PersistentVolume>): ReadonlyMap<string, HolderReport> {
  const entries = metadata.annotations?.[HOLDERS]?.split(',', MAX_HOLDERS) ?? [];
  return new Map(
    entries.map((entry) => {
      const [node = '', fault, verified] = entry.split('/', 3);
      return [node, { fault: FAULTS.find((one) => one === fault), verified: verified || undefined }];
    }),
  );
}

export const reportsText = (reports: Iterable<readonly [string, HolderReport]>): string =>
  [...reports]
    .flatMap(([node, { fault = '', verified = '' }]) => (fault || verified ? `${node}/${fault}/${verified}` : []))
    .sort()
    .join();
