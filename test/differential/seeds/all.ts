import { CLUSTER_SEEDS } from './cluster.js';
import { CORE_SEEDS } from './core.js';
import { EXTENSIONS_SEEDS } from './extensions.js';
import { NEW_KINDS_SEEDS } from './new-kinds.js';
import { POD_FEATURES_SEEDS } from './pod-features.js';
import { PODS_SEEDS } from './pods.js';
import { POLICIES_SEEDS } from './policies.js';
import { STORAGE_SEEDS } from './storage.js';
import { WORKLOADS_SEEDS } from './workloads.js';
import type { Seed } from './seed.js';

export const SEEDS: readonly Seed[] = [
  ...CORE_SEEDS,
  ...PODS_SEEDS,
  ...WORKLOADS_SEEDS,
  ...CLUSTER_SEEDS,
  ...STORAGE_SEEDS,
  ...POLICIES_SEEDS,
  ...EXTENSIONS_SEEDS,
  ...POD_FEATURES_SEEDS,
  ...NEW_KINDS_SEEDS,
];
