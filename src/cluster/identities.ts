/**
 * For every kind, what a merge must not mix: the outcome of a review of references by uid and of immutable fields. A
 * test fails for a built-in kind that has no row. `store/crdt/incarnations.ts` applies the rules.
 *
 * Whatever the row says, two objects that were created separately are not mixed if they have different owners or only
 * one of them is being deleted. Objects that survive whole come from the same side, so that their references to each
 * other stay valid.
 */
import { ownValue } from '../base/own-value.js';
import type { KubeObject } from '../api/object.js';
import type { IdentityRule } from '../store/kind-policy.js';

/** Nothing refers to its uid, and every field may change. */
const MERGED: IdentityRule = { createdTwice: 'merged', exclusive: [], bindings: [], holdsData: false };
/** Other objects or tokens refer to its uid. */
const OWNER: IdentityRule = { ...MERGED, createdTwice: 'owner' };
/** The rule for objects whose fields only make sense together with their uid, their status or each other. */
const WHOLE: IdentityRule = { ...MERGED, createdTwice: 'whole' };
const DATA: IdentityRule = { ...WHOLE, holdsData: true };
const WORKLOAD: IdentityRule = { ...OWNER, exclusive: ['spec.selector'] };

const frozen = (object: KubeObject) =>
  (object as { immutable?: unknown }).immutable === true ? ['immutable', 'data', 'binaryData'] : [];

/** `null`: derived from other objects or written by one machine, so the later write is right whatever its uid. */
export const IDENTITIES: Readonly<Record<string, IdentityRule | null>> = {
  // A volume refers to its claim by uid, and the claim to the volume by name.
  '/persistentvolumeclaims': { ...DATA, bindings: ['spec.volumeName'] },
  // One claim that is provisioned on both sides gets two volumes of one name, on different nodes.
  '/persistentvolumes': { ...DATA, bindings: ['spec.claimRef.uid', 'spec.nodeAffinity'] },
  // A snapshot and its content refer to each other as a claim and its volume do.
  'snapshot.storage.k8s.io/volumesnapshots': { ...DATA, bindings: ['status.boundVolumeSnapshotContentName'] },
  'snapshot.storage.k8s.io/volumesnapshotcontents': { ...DATA, bindings: ['spec.volumeSnapshotRef.uid'] },
  // Deleting one of these deletes everything in it.
  '/namespaces': { ...OWNER, holdsData: true },
  'apiextensions.k8s.io/customresourcedefinitions': {
    ...OWNER,
    exclusive: ['spec.scope', 'spec.names.kind'],
    holdsData: true,
  },
  // A StatefulSet may own its claims, and most of its spec is immutable.
  'apps/statefulsets': DATA,

  // Containers, tokens, ephemeral claims and device reservations belong to a pod's uid.
  '/pods': { ...WHOLE, bindings: ['spec.nodeName'] },
  // A Job's selector and its template's labels contain its uid.
  'batch/jobs': WHOLE,
  'apps/replicasets': WHOLE,
  'apps/controllerrevisions': WHOLE,
  'apps/deployments': WORKLOAD,
  'apps/daemonsets': WORKLOAD,
  '/replicationcontrollers': WORKLOAD,
  'batch/cronjobs': OWNER,
  // Tokens are valid for one uid.
  '/serviceaccounts': OWNER,
  // A Service's type, addresses and node ports were allocated together, and its EndpointSlices refer to its uid.
  '/services': WHOLE,
  '/configmaps': { ...MERGED, frozen },
  // A password that was generated on each side must be the one that the surviving volume was initialized with.
  '/secrets': { ...MERGED, exclusive: ['type', 'data'], frozen },

  // The status answers the immutable spec: an allocation, an attachment, a certificate.
  'resource.k8s.io/resourceclaims': { ...WHOLE, bindings: ['status.allocation'] },
  'storage.k8s.io/volumeattachments': WHOLE,
  'certificates.k8s.io/certificatesigningrequests': WHOLE,

  // Mostly or entirely immutable.
  'resource.k8s.io/resourceclaimtemplates': WHOLE,
  'resource.k8s.io/resourceslices': WHOLE,
  'storage.k8s.io/csidrivers': WHOLE,
  'storage.k8s.io/csinodes': WHOLE,
  'storage.k8s.io/csistoragecapacities': WHOLE,
  'storage.k8s.io/storageclasses': WHOLE,
  'storage.k8s.io/volumeattributesclasses': WHOLE,
  'networking.k8s.io/servicecidrs': WHOLE,
  // A quota's scopes are immutable and decide which resources it may name.
  '/resourcequotas': WHOLE,

  // One side's subjects must not get the other side's role.
  'rbac.authorization.k8s.io/rolebindings': { ...MERGED, exclusive: ['roleRef'] },
  'rbac.authorization.k8s.io/clusterrolebindings': { ...MERGED, exclusive: ['roleRef'] },
  'networking.k8s.io/ingressclasses': { ...MERGED, exclusive: ['spec.controller'] },
  'node.k8s.io/runtimeclasses': { ...MERGED, exclusive: ['handler'] },
  'scheduling.k8s.io/priorityclasses': { ...MERGED, exclusive: ['value', 'preemptionPolicy'] },

  // The side that has the machine decides: see `KindPolicy.homeOf`.
  '/nodes': MERGED,
  '/limitranges': MERGED,
  '/podtemplates': MERGED,
  'admissionregistration.k8s.io/mutatingadmissionpolicies': MERGED,
  'admissionregistration.k8s.io/mutatingadmissionpolicybindings': MERGED,
  'admissionregistration.k8s.io/mutatingwebhookconfigurations': MERGED,
  'admissionregistration.k8s.io/validatingadmissionpolicies': MERGED,
  'admissionregistration.k8s.io/validatingadmissionpolicybindings': MERGED,
  'admissionregistration.k8s.io/validatingwebhookconfigurations': MERGED,
  'apiregistration.k8s.io/apiservices': MERGED,
  'autoscaling/horizontalpodautoscalers': MERGED,
  'flowcontrol.apiserver.k8s.io/flowschemas': MERGED,
  'flowcontrol.apiserver.k8s.io/prioritylevelconfigurations': MERGED,
  'networking.k8s.io/ingresses': MERGED,
  'networking.k8s.io/networkpolicies': MERGED,
  'policy/poddisruptionbudgets': MERGED,
  'rbac.authorization.k8s.io/clusterroles': MERGED,
  'rbac.authorization.k8s.io/roles': MERGED,
  'resource.k8s.io/deviceclasses': MERGED,

  '/componentstatuses': null,
  '/endpoints': null,
  '/events': null,
  'coordination.k8s.io/leases': null,
  'discovery.k8s.io/endpointslices': null,
  'events.k8s.io/events': null,
  'networking.k8s.io/ipaddresses': null,
};

/**
 * The rule for `group/resource`. Nothing is known about a custom resource, so it is treated like a claim: its operator
 * may refer to its uid, make its fields immutable, and delete a database with it.
 */
export function identityOf(kind: string): IdentityRule | undefined {
  if (kind.startsWith('internal.skein.dev/')) return undefined;
  const rule = ownValue(IDENTITIES, kind);
  return rule === undefined ? DATA : (rule ?? undefined);
}
