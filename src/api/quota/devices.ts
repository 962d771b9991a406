/** What a ResourceClaim counts against quotas: the most devices of each class that it can be given. */
import { CLASS_RESOURCE_PREFIX, MAX_ALLOCATED_DEVICES } from '../devices/claims.js';
import type { KubeObject } from '../object.js';
import { Quantity } from '../quantity.js';
import type { ResourceClaim } from '../types/resource-v1.js';
import { addTo, ONE, raiseTo, type Amounts } from './amounts.js';

const COUNT = 'count/resourceclaims.resource.k8s.io';
const CLASS_SUFFIX = '.deviceclass.resource.k8s.io/devices';
const REQUESTS_PREFIX = `requests.${CLASS_RESOURCE_PREFIX}`;

export const RESOURCE_CLAIM_EVALUATOR = {
  onUpdate: false,
  scoped: false,
  counts: (name: string) => name === COUNT || name.endsWith(CLASS_SUFFIX) || name.startsWith(REQUESTS_PREFIX),
  usage(object: KubeObject): Amounts {
    const total = new Map([[COUNT, ONE]]);
    for (const { exactly, firstAvailable = [] } of (object as Partial<ResourceClaim>).spec?.devices?.requests ?? []) {
      const most = new Map<string, Quantity>();
      for (const { deviceClassName, allocationMode, count = 1 } of exactly ? [exactly] : firstAvailable) {
        const amount = Quantity.of(allocationMode === 'All' ? MAX_ALLOCATED_DEVICES : count);
        const names = [deviceClassName + CLASS_SUFFIX, REQUESTS_PREFIX + deviceClassName];
        raiseTo(most, new Map(names.map((name) => [name, amount])));
      }
      addTo(total, most);
    }
    return total;
  },
};
