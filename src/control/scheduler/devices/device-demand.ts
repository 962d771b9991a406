/** One pod's claims in one decision: where they are allocated, and what each node could give to the others. */
import { CostBudget } from '../../../api/cel/evaluation.js';
import {
  claimNamesOf,
  foreignClaimText,
  isReservedFor,
  MAX_RESERVATIONS,
  selectsNode,
} from '../../../api/devices/claims.js';
import type { AllocationResult, ResourceClaim } from '../../../api/types/resource-v1.js';
import type { NodeInfo } from '../node-info.js';
import type { PodInfo } from '../pod-info.js';
import { allocate, type Outcome } from './allocator.js';
import { bindingStateOf } from './binding-conditions.js';
import type { AllocationContext } from './candidates.js';
import type { DeviceMatcher } from './device-matcher.js';
import type { DeviceView } from './device-view.js';
import { extendedClaimOf, type ExtendedClaim } from './extended-claim.js';

/** The limits for all nodes of one decision; each amounts to some tenths of a second. */
const MAX_STEPS = 2_000_000;
const MAX_CEL_COST = 4_000_000;

export type NodeOffer = Outcome & { readonly extended?: ExtendedClaim | undefined };

export class DeviceDemand {
  readonly allocated = new Map<ResourceClaim, AllocationResult>();
  readonly open: ResourceClaim[] = [];
  /** Allocated claims that stand in the pod's way, here or there. */
  readonly obstacles = new Set<ResourceClaim>();
  /** Why no node can help. The search of one node may find this out. */
  barred: string | undefined;
  /** One of its claims is not there to be used yet. Kubernetes does not try such a pod, and writes nothing to it. */
  isGated = false;
  private readonly offers = new Map<NodeInfo, NodeOffer>();
  private readonly context: AllocationContext;

  /** `classes`: the class for each of the pod's extended resources that one provides. */
  constructor(
    readonly info: PodInfo,
    private readonly classes: ReadonlyMap<string, string>,
    private readonly view: DeviceView,
    matcher: DeviceMatcher,
    nowMs: number,
  ) {
    const { classOf, usage } = view;
    this.context = { classOf, usage, matcher, celBudget: new CostBudget(MAX_CEL_COST), steps: { left: MAX_STEPS } };
    this.barred = this.readClaims(nowMs) ?? this.missingClass();
  }

  offerOf(node: NodeInfo): NodeOffer {
    let offer = this.offers.get(node);
    if (!offer) this.offers.set(node, (offer = this.search(node)));
    if (!offer.ok && offer.barsAllNodes) this.barred ??= offer.reason;
    return offer;
  }

  private search(node: NodeInfo): NodeOffer {
    if (this.barred !== undefined) return { ok: false, reason: this.barred };
    const elsewhere = [...this.allocated].filter(([, { nodeSelector }]) => !selectsNode(nodeSelector, node));
    for (const [claim] of elsewhere) this.obstacles.add(claim);
    if (elsewhere.length > 0) return { ok: false, reason: 'resourceclaim not available on the node' };
    // Where the node itself has the resource, it is counted as ever.
    const lacking = new Map([...this.classes].filter(([resource]) => !node.allocatable.scalars?.get(resource)));
    const extended = lacking.size > 0 ? extendedClaimOf(this.info.pod, lacking) : undefined;
    const claims = extended ? [...this.open, extended.claim] : this.open;
    if (claims.length === 0) return { ok: true, picks: [] };
    return { ...allocate(claims, this.view.pools.reachedBy(node), this.context), extended };
  }

  private readClaims(nowMs: number): string | undefined {
    const { pod, namespace } = this.info;
    const seen = new Set<string>();
    for (const { reference, name, isGenerated } of claimNamesOf(pod)) {
      if (reference === '') continue;
      this.isGated = true;
      if (name === undefined) return `pod "${this.info.key}": ResourceClaim not created yet`;
      const claim = this.view.claims.get(namespace, name);
      if (!claim) return `could not find ResourceClaim "${namespace}/${name}"`;
      if (claim.metadata.deletionTimestamp) return `resourceclaim "${name}" is being deleted`;
      const foreign = isGenerated ? foreignClaimText(pod, claim) : undefined;
      if (foreign) return foreign;
      this.isGated = false;
      if (seen.has(name)) continue;
      seen.add(name);
      const isFull = (claim.status?.reservedFor ?? []).length >= MAX_RESERVATIONS;
      if (isFull && !isReservedFor(claim, pod)) return 'resourceclaim in use';
      if (bindingStateOf(claim, nowMs) === 'failed') {
        this.obstacles.add(claim);
        return `the devices of resourceclaim "${name}" did not become ready`;
      }
      const allocation = this.view.allocationOf(claim);
      if (allocation) this.allocated.set(claim, allocation);
      else this.open.push(claim);
    }
    const leftover = this.view.extendedClaimsOf(pod).length > 0;
    return leftover ? 'the ResourceClaim of an earlier attempt is being deleted' : undefined;
  }

  private missingClass(): string | undefined {
    for (const { name, exactly, firstAvailable = [] } of this.open.flatMap(
      ({ spec }) => spec?.devices?.requests ?? [],
    )) {
      const missing = (exactly ? [exactly] : firstAvailable).find((one) => !this.view.classOf(one.deviceClassName));
      if (missing) return `request ${name}: device class ${missing.deviceClassName} does not exist`;
    }
    return undefined;
  }
}
