/**
 * UpstreamKubelets: labels a Node that Kubernetes' own kubelet registers, before anything can be scheduled on it. Such
 * a kubelet may not change what other machines act on: skein's labels and annotations, and its pod range.
 */
import { forbidden } from '../../api/errors.js';
import { KUBELET_LABEL, UPSTREAM_KUBELET } from '../../api/skein/node-kinds.js';
import { semanticEqual } from '../../api/strategy/equality.js';
import type { Node } from '../../api/types/core-v1.js';
import { nodeNameOf } from '../authz/node/node-identity.js';
import type { AdmissionPlugin, Requester } from './admission.js';

const OWN_KEY = /^(?:[^/]*\.)?skein\.dev\//;
const REGISTERED: Node = { metadata: { labels: { [KUBELET_LABEL]: UPSTREAM_KUBELET } } };

/** The signer of kubelets' certificates gives them no group of skein's. */
const isUpstream = (user: Requester) =>
  Boolean(nodeNameOf(user)) && !user.groups.some((group) => group.startsWith('skein:'));

function changedKey(next: Node, old: Node, field: 'labels' | 'annotations'): string | undefined {
  const [now = {}, before = {}] = [next.metadata[field], old.metadata[field]];
  return Object.keys({ ...now, ...before }).find((key) => OWN_KEY.test(key) && now[key] !== before[key]);
}

const rangesOf = ({ spec }: Node) => [spec?.podCIDR ?? '', ...(spec?.podCIDRs ?? [])];

export const upstreamKubelets: AdmissionPlugin = {
  name: 'UpstreamKubelets',
  handles: ({ operation, group, resource, user }) =>
    (operation === 'CREATE' || operation === 'UPDATE') && resource === 'nodes' && group === '' && isUpstream(user),
  admit(attributes) {
    const { operation, subresource, name, object, oldObject } = attributes;
    const [node, old] = [object as Node, (oldObject as Node | undefined) ?? REGISTERED];
    if (operation === 'CREATE') node.metadata.labels = { ...REGISTERED.metadata.labels, ...node.metadata.labels };
    const movesPods = subresource === '' && !semanticEqual(rangesOf(node), rangesOf(old));
    const changed = movesPods
      ? 'spec.podCIDR'
      : (changedKey(node, old, 'labels') ?? changedKey(node, old, 'annotations'));
    if (changed !== undefined) throw forbidden(attributes, name, `a kubelet is not allowed to modify ${changed}`);
  },
};
