/** Where a node is. */
import type { KubeObject } from './object.js';

export const zoneOf = (node: Pick<KubeObject, 'metadata'> | undefined): string | undefined =>
  node?.metadata.labels?.['topology.kubernetes.io/zone'] || undefined;
