/**
 * Dynamic Resource Allocation as the scheduler sees it: a filter, a score, and what follows a decision (upstream's
 * DynamicResources).
 */
import { rfc3339 } from '../../../base/clock.js';
import { errorText } from '../../../base/log.js';
import { uuid, type Random } from '../../../base/random.js';
import { keyOf } from '../../../api/object.js';
import { PODS } from '../../../api/resource.js';
import type { InformerDeps } from '../../../client/informer.js';
import { OK, refuse, type Filter } from '../filters/filter.js';
import type { NodeInfo } from '../node-info.js';
import type { PodInfo } from '../pod-info.js';
import { normalise, type Score } from '../scores/score.js';
import type { Reservation } from '../volumes/volume-binder.js';
import { allocationOf } from './allocation-result.js';
import { DeviceBinder } from './device-binder.js';
import { DeviceDemand } from './device-demand.js';
import { DeviceMatcher } from './device-matcher.js';
import { DeviceView } from './device-view.js';

const NAME = 'DynamicResources';
const MAX_ALTERNATIVES = 8;

export class DynamicResources {
  readonly view: DeviceView;
  private readonly binder: DeviceBinder;
  private readonly matcher = new DeviceMatcher();
  /** The demand of the decision under way; undefined for a pod that asks for no device. */
  private demand: DeviceDemand | undefined;

  constructor(private readonly deps: InformerDeps & { readonly random: Random }) {
    this.view = new DeviceView(deps);
    this.binder = new DeviceBinder(deps, this.view);
  }

  readonly filter: Filter = {
    name: NAME,
    helpedBy: ['node-changed', 'device-changed'],
    prepare: () => {
      const { demand } = this;
      if (!demand) return undefined;
      const check = (node: NodeInfo) => {
        const offer = demand.offerOf(node);
        return offer.ok ? OK : refuse(offer.reason, false);
      };
      return {
        check,
        get barred() {
          return demand.barred;
        },
      };
    },
  };

  /** Prefers nodes that serve earlier entries of `firstAvailable`. */
  readonly score: Score = {
    name: NAME,
    weight: 2,
    score: (_pod, nodes) => {
      const { demand } = this;
      if (!demand?.open.some(({ spec }) => spec?.devices?.requests?.some(({ firstAvailable }) => firstAvailable)))
        return undefined;
      const scoreOf = (node: NodeInfo) => {
        const offer = demand.offerOf(node);
        const chosen = new Map((offer.ok ? offer.picks : []).map(({ request, alternative }) => [request, alternative]));
        const lists = [...chosen].filter(([{ alternatives }]) => alternatives.length > 1);
        return lists.reduce((sum, [{ alternatives }, one]) => sum + MAX_ALTERNATIVES - alternatives.indexOf(one), 0);
      };
      const scores = Float64Array.from(nodes, scoreOf);
      const least = scores.reduce((a, b) => Math.min(a, b));
      return normalise(scores.map((one) => one - least));
    },
  };

  /** Called before each decision. */
  begin(info: PodInfo): void {
    const { pod, requests } = info;
    const classes = new Map<string, string>();
    for (const [resource, count] of requests.scalars ?? []) {
      const name = count > 0 ? this.view.classFor(resource)?.metadata.name : undefined;
      if (name !== undefined) classes.set(resource, name);
    }
    requests.claimable = classes.size > 0 ? classes : undefined;
    const isConcerned = classes.size > 0 || pod.spec?.resourceClaims?.length || pod.status?.extendedResourceClaimStatus;
    this.demand = isConcerned
      ? new DeviceDemand(info, classes, this.view, this.matcher, this.deps.clock.nowMs())
      : undefined;
  }

  /** The decided pod gets this node. Synchronous: no other pod gets the same devices. `bind` must be called. */
  reserve(node: NodeInfo): Reservation | undefined {
    const { demand, view } = this;
    const offer = demand?.offerOf(node);
    if (!demand || !offer?.ok) return undefined;
    const { pod, key } = demand.info;
    const { clock, random } = this.deps;
    const context = {
      nodeName: node.name,
      now: rfc3339(clock.nowMs()),
      classOf: view.classOf,
      newId: () => uuid(random),
    };
    const allocations = new Map(demand.allocated);
    const { extended, picks } = offer;
    for (const claim of extended ? [...demand.open, extended.claim] : demand.open) {
      allocations.set(claim, allocationOf(claim, picks, context));
    }
    const releases = Array.from(allocations, ([claim, allocation]) =>
      view.assume(claim === extended?.claim ? `${key} ${pod.metadata.uid}` : keyOf(claim), allocation),
    );
    return {
      bind: (signal) =>
        this.binder.bind(pod, allocations, extended, signal).finally(() => releases.forEach((release) => release())),
    };
  }

  get isGated(): boolean {
    return this.demand?.isGated === true;
  }

  /** The decided pod fits nowhere: allocations that only it has, and that are in its way, are given back. */
  refused(): Promise<void> | undefined {
    const { demand, binder } = this;
    if (!demand) return undefined;
    const { pod, namespace, key } = demand.info;
    const leftovers = this.view.extendedClaimsOf(pod);
    if (demand.obstacles.size + leftovers.length === 0) return undefined;
    const giveBack = async () => {
      // Another scheduler may have bound it, or a binding that seemed to fail.
      if ((await this.deps.client.get(PODS, namespace, pod.metadata.name)).spec?.nodeName) return;
      for (const claim of demand.obstacles) await binder.giveBack(pod, claim);
      for (const claim of leftovers) await binder.discard(claim);
    };
    return giveBack().catch((error: unknown) =>
      this.deps.log.warn('failed to deallocate a claim', { pod: key, error: errorText(error) }),
    );
  }
}
