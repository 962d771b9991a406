/**
 * CloudNodes: hands a node to its cloud provider once, and limits what a provider or an autoscaler may delete. They
 * delete every Node that is not ready and that they do not know, and deleting a Node abandons the volume data on its
 * machine.
 */
import {
  asksForProvider,
  belongsToProvider,
  EXCLUDED_FROM_BALANCERS,
  NOT_IN_CLOUD,
  hasOwnProviderId,
  UNINITIALIZED_TAINT,
} from '../../api/cloud-nodes.js';
import { forbidden } from '../../api/errors.js';
import { nodesOfVolume, SKEIN_DRIVER } from '../../api/storage/claims.js';
import { ownerLeaseOf } from '../../api/storage/current-copies.js';
import { soleHolderOf } from '../../api/storage/sole-copies.js';
import type { Lease } from '../../api/types/coordination-v1.js';
import type { Node, PersistentVolume } from '../../api/types/core-v1.js';
import type { AdmissionAttributes, AdmissionLookups, AdmissionPlugin, Requester } from './admission.js';

const MAX_NAMED_VOLUMES = 5;

/** Providers and autoscalers use a service account, or the user of upstream's documentation. */
const isAutomation = ({ name }: Requester) =>
  name.startsWith('system:serviceaccount:') || name === 'system:cloud-controller-manager';

/** The taint is set when the node first asks for a provider, and never again. */
function handOver(node: Node, old: Node | undefined): void {
  if (!asksForProvider(node) || (old && asksForProvider(old))) return;
  const others = (node.spec?.taints ?? []).filter(({ key }) => key !== UNINITIALIZED_TAINT.key);
  node.spec = { ...node.spec, taints: [...others, { ...UNINITIALIZED_TAINT }] };
  if (hasOwnProviderId(node)) delete node.spec.providerID;
  const { [EXCLUDED_FROM_BALANCERS]: exclusion, ...labels } = node.metadata.labels ?? {};
  if (exclusion === NOT_IN_CLOUD) node.metadata.labels = labels;
}

/** Volumes whose newest data only this node has: it has the only current copy, or was writing. */
function volumesAtRisk(node: string, lookups: AdmissionLookups): string[] {
  const get = (name: string) => lookups.get('coordination.k8s.io', 'leases', 'kube-system', name) as Lease | undefined;
  const isWriter = (name: string) => ownerLeaseOf(name, { get })?.spec?.holderIdentity === node;
  return (lookups.list('', 'persistentvolumes') as readonly PersistentVolume[])
    .filter((volume) => volume.spec?.csi?.driver === SKEIN_DRIVER && nodesOfVolume(volume).includes(node))
    .filter((volume) => soleHolderOf(volume) === node || isWriter(volume.metadata.name ?? ''))
    .map(({ metadata }) => metadata.name ?? '')
    .toSorted();
}

function checkDeletion(attributes: AdmissionAttributes, node: Node, lookups: AdmissionLookups): void {
  const { name, user, effects } = attributes;
  const isGuarded = isAutomation(user) && (lookups.list('', 'nodes') as readonly Node[]).some(asksForProvider);
  const refuse = (why: string) => forbidden(attributes, name, `${why}; an administrator can delete it`);
  if (isGuarded && !belongsToProvider(node)) throw refuse('this machine does not belong to a cloud provider');
  const volumes = volumesAtRisk(name, lookups);
  if (volumes.length === 0) return;
  const more = volumes.length > MAX_NAMED_VOLUMES ? ` and ${volumes.length - MAX_NAMED_VOLUMES} more` : '';
  const text = `deleting this Node gives up the newest data of ${volumes.slice(0, MAX_NAMED_VOLUMES).join(', ')}${more}`;
  if (isGuarded) throw refuse(text);
  effects.warn(text);
}

export const cloudNodes: AdmissionPlugin = {
  name: 'CloudNodes',
  handles: ({ group, resource, subresource }) => resource === 'nodes' && group === '' && subresource === '',
  admit(attributes, lookups) {
    const [node, old] = [attributes.object as Node | undefined, attributes.oldObject as Node | undefined];
    if (node) handOver(node, old);
    else if (old) checkDeletion(attributes, old, lookups);
  },
};
