/** Which Events a worker may write. Problems and alerts are made from Events, so it speaks only of what it has. */
import { ANNOTATION, claimNamesOf, isReservedFor } from '../../../api/storage/claims.js';
import type { Event, PersistentVolume, PersistentVolumeClaim, Pod } from '../../../api/types/core-v1.js';
import { servesIngresses } from '../../../api/workers/nodes.js';
import type { AdmissionAttributes, AdmissionLookups } from '../../../security/admission/admission.js';
import { homesOfVolume, provisionerOf } from './assignments.js';

/** Every node makes rules from these, and reports those that it leaves out. */
const NETWORK_KINDS = new Set(['Service', 'EndpointSlice', 'NetworkPolicy']);
const ROUTING_KINDS = new Set(['Ingress', 'Gateway', 'HTTPRoute', 'GRPCRoute', 'TLSRoute']);
/** The rules of `api/problems` take these for the words of a peer. */
const REASONS_OF_PEERS = new Set(['Quarantined', 'AddressNotAssigned']);

/** Whether the node has the volume's data, or a pod that uses it. */
export function hasOrMounts(node: string, volume: PersistentVolume, lookups: AdmissionLookups): boolean {
  if (homesOfVolume(volume).includes(node)) return true;
  const { namespace = '', name = '' } = volume.spec?.claimRef ?? {};
  const claim = lookups.get('', 'persistentvolumeclaims', namespace, name) as PersistentVolumeClaim | undefined;
  if (!claim || !isReservedFor(volume, claim)) return false;
  const pods = lookups.list('', 'pods', namespace) as readonly Pod[];
  return pods.some((pod) => pod.spec?.nodeName === node && claimNamesOf(pod).includes(name));
}

function concernsClaim(node: string, claim: PersistentVolumeClaim, reason: string, lookups: AdmissionLookups): boolean {
  if (provisionerOf(claim) === node) return true;
  const volume = lookups.get('', 'persistentvolumes', '', claim.spec?.volumeName ?? '') as PersistentVolume | undefined;
  // These two may arrive after the worker has handed the claim back, or has lost its copy.
  if (!volume) return reason === 'ProvisioningFailed' && !claim.metadata.annotations?.[ANNOTATION.selectedNode];
  return reason === 'VolumeSetAside' || hasOrMounts(node, volume, lookups);
}

function concerns(node: string, { metadata, involvedObject, reason = '' }: Partial<Event>, lookups: AdmissionLookups) {
  const { kind = '', name = '', uid } = involvedObject ?? {};
  const find = (resource: string) => lookups.get('', resource, metadata?.namespace ?? '', name);
  if (name === '') return false;
  switch (kind) {
    case 'Node':
      return name === node;
    case 'Pod': {
      const pod = find('pods') as Pod | undefined;
      // The last Events of a pod may arrive after it was deleted or replaced.
      return !pod || pod.spec?.nodeName === node || (!!uid && uid !== pod.metadata.uid);
    }
    case 'PersistentVolumeClaim': {
      const claim = find('persistentvolumeclaims') as PersistentVolumeClaim | undefined;
      return claim !== undefined && concernsClaim(node, claim, reason, lookups);
    }
    default:
      return (
        NETWORK_KINDS.has(kind) || (ROUTING_KINDS.has(kind) && servesIngresses(lookups.get('', 'nodes', '', node)))
      );
  }
}

/** Returns why the write is refused. A new Event gets the worker's name as its source. */
export function checkEvent({ object, oldObject }: AdmissionAttributes, node: string, lookups: AdmissionLookups) {
  const event = object as Event;
  if (!oldObject) event.source = { host: node, ...event.source };
  if (event.source?.host !== node || (event.reportingInstance || node) !== node)
    return 'may only write Events whose source it is';
  const isOwn = !REASONS_OF_PEERS.has(event.reason ?? '') && concerns(node, event, lookups);
  return isOwn ? undefined : 'may only report on its own Node, pods and volumes';
}
