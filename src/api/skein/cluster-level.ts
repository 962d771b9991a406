/** The stored record of how far the cluster's objects are migrated. Pure. */
import type { DeepReadonly } from '../object.js';
import type { ConfigMap } from '../types/core-v1.js';

export const LEVEL_NAMESPACE = 'kube-system';
export const LEVEL_NAME = 'skein-level';

/** A cluster without the record has the first level. */
export const levelIn = (record: DeepReadonly<ConfigMap> | undefined): number => Number(record?.data?.['level']) || 1;
