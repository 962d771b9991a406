/**
 * Keeps pods off nodes that lack what they need: their operating system, the parts of an agent that an upstream kubelet
 * does not have, nftables, or a worker's right to NFS.
 */
import type { Stored } from '../../../api/object.js';
import { isUpstreamKubelet, OS_LABEL, suitsOperatingSystem } from '../../../api/skein/node-kinds.js';
import { policySelecting } from '../../../api/policy-selection.js';
import { hasFault } from '../../../api/problems/node-faults.js';
import { storageClassOf } from '../../../api/quota/usage.js';
import { claimNamesOf, isSharedOverNfs, SKEIN_DRIVER, willBeSharedOverNfs } from '../../../api/storage/claims.js';
import type { Node, Pod } from '../../../api/types/core-v1.js';
import type { NetworkPolicy } from '../../../api/types/networking-v1.js';
import { mountsNfs, NFS_LABEL } from '../../../api/workers/nodes.js';
import type { Lister } from '../../../client/informer.js';
import type { VolumeLister } from '../volumes/volume-view.js';
import { OK, refuse, type Filter, type Verdict } from './filter.js';

const WRONG_SYSTEM = refuse("node(s) didn't match Pod's operating system", false);
const NO_VOLUMES = refuse("node(s) run an upstream kubelet, which cannot mount skein's volumes", false);
const NO_POLICIES = refuse('node(s) run an upstream kubelet, which does not enforce NetworkPolicies', false);
const NO_NFTABLES = refuse('node(s) lack nftables, which a NetworkPolicy of the pod needs', false);
const NO_NFS = refuse(`node(s) are workers without the label ${NFS_LABEL}=true`, false);

const UNUSUAL = 'unusual';
/** An index of the Node informer, by which clusters of Linux agents skip this filter. */
export const UNUSUAL_NODES = {
  [UNUSUAL]: (node: Node) => {
    const { labels } = node.metadata;
    const isOther = isUpstreamKubelet(labels) || (labels?.[OS_LABEL] ?? 'linux') !== 'linux';
    return isOther || hasFault(node, 'NetworkPolicyUnenforced') ? [UNUSUAL] : [];
  },
};

export interface NodeKindDeps {
  readonly nodes: Pick<Lister<Node>, 'byIndex'>;
  readonly policies: Pick<Lister<Stored<NetworkPolicy>>, 'list'>;
  readonly volumes: Pick<VolumeLister, 'claims' | 'volumes' | 'classes'>;
}

function usesOwnVolumes(pod: Stored<Pod>, { claims, volumes, classes }: NodeKindDeps['volumes']): boolean {
  return claimNamesOf(pod).some((name) => {
    const claim = claims.get(pod.metadata.namespace, name);
    if (!claim) return false;
    if (claim.spec?.volumeName) return volumes.get('', claim.spec.volumeName)?.spec?.csi?.driver === SKEIN_DRIVER;
    return classes.get('', storageClassOf(claim))?.provisioner === SKEIN_DRIVER;
  });
}

function usesNfs(pod: Stored<Pod>, { claims, volumes, classes }: NodeKindDeps['volumes']): boolean {
  return claimNamesOf(pod).some((name) => {
    const claim = claims.get(pod.metadata.namespace, name);
    if (!claim) return false;
    if (!claim.spec?.volumeName) return willBeSharedOverNfs(claim, classes.get('', storageClassOf(claim)));
    const volume = volumes.get('', claim.spec.volumeName);
    return volume !== undefined && isSharedOverNfs(volume);
  });
}

export function nodeKind({ nodes, policies, volumes }: NodeKindDeps): Filter {
  return {
    name: 'NodeKind',
    helpedBy: ['node-changed'],
    prepare({ pod }) {
      const needsNfs = usesNfs(pod, volumes);
      const isUsual = (pod.spec?.os?.name ?? 'linux') === 'linux' && nodes.byIndex(UNUSUAL, UNUSUAL).length === 0;
      if (isUsual && !needsNfs) return undefined;
      const isSelected = policySelecting(pod, policies.list(pod.metadata.namespace)) !== undefined;
      const upstream: Verdict = usesOwnVolumes(pod, volumes) ? NO_VOLUMES : isSelected ? NO_POLICIES : OK;
      return {
        check({ labels, node }) {
          if (!suitsOperatingSystem(pod.spec, labels)) return WRONG_SYSTEM;
          if (needsNfs && !mountsNfs({ metadata: { labels } })) return NO_NFS;
          if (isSelected && hasFault(node, 'NetworkPolicyUnenforced')) return NO_NFTABLES;
          return isUpstreamKubelet(labels) ? upstream : OK;
        },
      };
    },
  };
}
