/** Which node answers for each address of a pool: who decides writes it here, and the nodes read it. Pure. */
import type { ConfigMap } from '../types/core-v1.js';

export const ADDRESS_HOLDERS = { namespace: 'kube-system', name: 'skein-address-holders' } as const;

/** Node by address. */
export const readHolders = (map: ConfigMap | undefined): ReadonlyMap<string, string> =>
  new Map(Object.entries(map?.data ?? {}).map(([key, node]) => [key.replaceAll('_', ':'), node]));

/** Keys of a ConfigMap have no colons. */
export const writeHolders = (holders: ReadonlyMap<string, string>): Record<string, string> =>
  Object.fromEntries([...holders].map(([ip, node]) => [ip.replaceAll(':', '_'), node]));

/** The ConfigMap that defines the address pools. */
export const POOLS_NAMESPACE = 'kube-system';
export const POOLS_NAME = 'skein-address-pools';
