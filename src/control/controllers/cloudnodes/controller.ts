/**
 * In a cluster with a cloud provider, marks the nodes that its controllers must leave alone: machines that are not the
 * provider's get a provider ID of another scheme and stay out of its load balancers, and machines with the only copy of
 * a volume are protected from scale-down.
 */
import {
  asksForProvider,
  belongsToProvider,
  EXCLUDED_FROM_BALANCERS,
  hasOwnProviderId,
  NOT_IN_CLOUD,
  OWN_PROVIDER,
} from '../../../api/cloud-nodes.js';
import type { Stored } from '../../../api/object.js';
import { NODES, PERSISTENTVOLUMES } from '../../../api/resource.js';
import { soleHolderOf } from '../../../api/storage/sole-copies.js';
import type { Node } from '../../../api/types/core-v1.js';
import { Controller } from '../../../client/controller.js';
import type { SharedDeps } from '../deps.js';

const KEY = 'nodes';
const GATHER_MS = 100;
/** Says that skein set the annotations below, so that it removes only its own. */
const HOLDS_VOLUMES = 'skein.dev/holds-volumes';
const KEEP = ['cluster-autoscaler.kubernetes.io/scale-down-disabled', 'karpenter.sh/do-not-disrupt'];

/** The merge patch that a node needs, if any. */
function patchFor(node: Stored<Node>, holdsVolumes: boolean): object | undefined {
  const { name, resourceVersion, annotations = {} } = node.metadata;
  if (!belongsToProvider(node)) {
    const exclusion = node.metadata.labels?.[EXCLUDED_FROM_BALANCERS];
    if (node.spec?.providerID && exclusion !== undefined) return undefined;
    const labels = { [EXCLUDED_FROM_BALANCERS]: exclusion ?? NOT_IN_CLOUD };
    return { metadata: { resourceVersion, labels }, spec: { providerID: OWN_PROVIDER + name } };
  }
  if (asksForProvider(node) && hasOwnProviderId(node)) {
    // A peer that could not reach the node marked it while it was being handed over.
    const isExcluded = node.metadata.labels?.[EXCLUDED_FROM_BALANCERS] === NOT_IN_CLOUD;
    const labels = isExcluded ? { [EXCLUDED_FROM_BALANCERS]: null } : {};
    return { metadata: { resourceVersion, labels }, spec: { providerID: null } };
  }
  const marked = annotations[HOLDS_VOLUMES];
  if (holdsVolumes === (marked !== undefined)) return undefined;
  const keys = holdsVolumes
    ? KEEP.filter((key) => annotations[key] === undefined)
    : KEEP.filter((key) => marked?.split(',').includes(key));
  const changes = Object.fromEntries(keys.map((key) => [key, holdsVolumes ? 'true' : null]));
  return {
    metadata: { resourceVersion, annotations: { ...changes, [HOLDS_VOLUMES]: holdsVolumes ? keys.join() : null } },
  };
}

export function cloudNodesController(deps: SharedDeps): Controller {
  const nodes = deps.informers.of(NODES);
  const volumes = deps.informers.of(PERSISTENTVOLUMES);
  const controller = new Controller(deps, { name: 'cloud-nodes', waitFor: [nodes, volumes], reconcile });
  let hasProvider = false;
  const wake = () => (hasProvider ? controller.queue.addAfter(KEY, GATHER_MS) : undefined);
  nodes.addHandler({
    onUpsert: (node) => {
      hasProvider ||= asksForProvider(node);
      wake();
    },
  });
  volumes.addHandler({ onUpsert: wake, onDelete: wake });

  async function reconcile(): Promise<void> {
    const all = nodes.list();
    hasProvider = all.some(asksForProvider);
    if (!hasProvider) return;
    const holders = new Set(volumes.list().map(soleHolderOf));
    for (const node of all) {
      const { name } = node.metadata;
      const patch = patchFor(node, holders.has(name));
      if (patch) await deps.client.patch(NODES, '', name, 'merge', patch);
    }
  }
  return controller;
}
