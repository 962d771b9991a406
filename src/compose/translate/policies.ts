/** `networks` as NetworkPolicies: a service is reached from its networks, and by anybody at its published ports. */
import { INTERNAL_LABEL } from '../../api/skein/compose-labels.js';
import { networkLabel } from '../../api/skein/compose-networks.js';
import type { NetworkPolicy, NetworkPolicyPeer } from '../../api/types/networking-v1.js';
import { child, entriesOf } from '../read/tree.js';
import { present, type Context, type Draft } from './draft.js';
import type { Membership, Network } from './membership.js';
import { objectName, PROJECT_LABEL, SERVICE_LABEL } from './names.js';
import type { Reach } from './ports.js';

type Member = Membership & Pick<Reach, 'open' | 'routed'> & { readonly draft: Draft };

/** Matches the nodes themselves; see docs/network/network-policy.md. */
const NODES: NetworkPolicyPeer = {
  namespaceSelector: { matchLabels: { 'kubernetes.io/metadata.name': 'kube-system' } },
  podSelector: { matchLabels: { 'app.kubernetes.io/name': 'skein-ingress' } },
};

function sharedPeer({ name, isGranted }: Network): NetworkPolicyPeer {
  const labelled = () => ({ matchExpressions: [{ key: networkLabel(name), operator: 'Exists' }] });
  return { podSelector: labelled(), ...(isGranted && { namespaceSelector: labelled() }) };
}

/** A project that is not isolated gets policies only where its own networks separate something. */
export function addPolicies(members: readonly Member[], { project, root, exposure: { isIsolated } }: Context): void {
  const attached = members.filter(({ draft }) => !draft.pod.hostNetwork);
  // Services of other profiles may be running from an earlier `up`.
  const others = Array.from(project.disabled, ([key, service]) => {
    const keys = [...entriesOf(child(service, 'networks'), 'networks').keys()];
    return { name: objectName(key), keys: keys.length > 0 ? keys : ['default'] };
  });
  const own = attached.map(({ draft, networks }) => ({ name: draft.name, keys: networks.map(({ key }) => key) }));
  const everyone = [...own, ...others];
  if (!isIsolated)
    root.get('services').warn('other projects can reach ports that are not published; close them with --isolate');
  for (const { draft, networks, isInternal, open, routed } of attached) {
    const values = everyone
      .filter(({ keys }) => networks.some(({ key }) => keys.includes(key)))
      .map(({ name }) => name);
    const meetsAll = values.length === everyone.length;
    const limitsIngress = isIsolated || (!meetsAll && !networks.some(({ isExternal }) => isExternal));
    if (!limitsIngress && !isInternal) continue;
    if (isInternal && project.isPreview) draft.podLabels[INTERNAL_LABEL] = 'true';
    const podSelector = {
      matchLabels: { [PROJECT_LABEL]: objectName(project.name) },
      // Without a list, the policy stays the same when a service is added.
      ...(isIsolated && meetsAll ? {} : { matchExpressions: [{ key: SERVICE_LABEL, operator: 'In', values }] }),
    };
    const peers = [{ podSelector }, ...networks.filter(({ isShared }) => isShared).map(sharedPeer)];
    // In Docker, a service with the host's network reaches every container.
    const hosts = isIsolated && !isInternal && attached.length < members.length ? [NODES] : [];
    const ingress = [
      { from: [...peers, ...hosts] },
      ...(open.length > 0 ? [{ ports: [...open] }] : []),
      ...(routed.length > 0 ? [{ from: [NODES], ports: [...routed] }] : []),
    ];
    draft.add<NetworkPolicy>({
      apiVersion: 'networking.k8s.io/v1',
      kind: 'NetworkPolicy',
      metadata: draft.metadata(),
      spec: {
        podSelector: { matchLabels: { ...draft.labels } },
        policyTypes: [...(limitsIngress ? ['Ingress' as const] : []), ...(isInternal ? ['Egress' as const] : [])],
        ...present({
          ingress: limitsIngress && values.length > 0 ? ingress : undefined,
          egress: isInternal && values.length > 0 ? [{ to: peers }] : undefined,
        }),
      },
    });
  }
}
