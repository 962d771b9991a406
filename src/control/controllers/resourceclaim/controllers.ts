/** The controllers of Dynamic Resource Allocation. */
import type { Service } from '../../../base/lifecycle.js';
import type { SharedDeps } from '../deps.js';
import { claimUsers } from './claim-users.js';
import { deviceEvictionController } from './eviction.js';
import { podClaimsController } from './pod-claims.js';
import { claimReleaseController } from './release.js';

export function resourceClaimControllers(deps: SharedDeps): Service[] {
  const users = claimUsers(deps.informers);
  return [podClaimsController(deps, users), claimReleaseController(deps), deviceEvictionController(deps, users)];
}
