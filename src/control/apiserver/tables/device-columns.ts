/** The columns of `resource.k8s.io`. */
import type { ResourceClaim, ResourceSlice } from '../../../api/types/resource-v1.js';
import { AGE, col, type Column } from './cells.js';

function claimState({ metadata, status }: ResourceClaim): string {
  const states = [
    metadata.deletionTimestamp && 'deleted',
    status?.allocation ? 'allocated' : !metadata.deletionTimestamp && 'pending',
    status?.allocation && status.reservedFor?.length && 'reserved',
  ];
  return states.filter(Boolean).join(',');
}

export const DEVICE_COLUMNS: Readonly<Record<string, readonly Column[]>> = {
  'resource.k8s.io/deviceclasses': [AGE],
  'resource.k8s.io/resourceclaimtemplates': [AGE],
  'resource.k8s.io/resourceclaims': [col('State', claimState), AGE],
  'resource.k8s.io/resourceslices': [
    col<ResourceSlice>('Node', ({ spec }) => spec.nodeName ?? ''),
    col<ResourceSlice>('Driver', ({ spec }) => spec.driver),
    col<ResourceSlice>('Pool', ({ spec }) => spec.pool.name),
    AGE,
  ],
};
