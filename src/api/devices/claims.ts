/**
 * How pods and ResourceClaims refer to each other. Pure; shared by the scheduler, the controllers, the kubelet and
 * authorization.
 */
import { controllerOf, type Stored } from '../object.js';
import { compileNodeTerm, type SelectableNode } from '../selectors/node.js';
import type { NodeSelector, Pod } from '../types/core-v1.js';
import type {
  DeviceRequestAllocationResult,
  DeviceTaint,
  DeviceToleration,
  ResourceClaim,
  ResourceClaimConsumerReference,
} from '../types/resource-v1.js';

/** Keeps an allocated claim until its devices are given back. */
export const CLAIM_FINALIZER = 'resource.kubernetes.io/delete-protection';
/** On a claim made from a template: the entry of the pod's `resourceClaims` that it is for. */
export const POD_CLAIM_ANNOTATION = 'resource.kubernetes.io/pod-claim-name';
/** On the claim that the scheduler makes for a pod's extended resources. */
export const EXTENDED_CLAIM_ANNOTATION = 'resource.kubernetes.io/extended-resource-claim';
/** This prefix and the name of a DeviceClass form an extended resource that every class provides. */
export const CLASS_RESOURCE_PREFIX = 'deviceclass.resource.kubernetes.io/';
export const MAX_ALLOCATED_DEVICES = 32;
export const MAX_RESERVATIONS = 256;

export interface PodClaim {
  /** The claim's name in the pod; empty for the claim of extended resources. */
  readonly reference: string;
  /** Undefined until it has been made from its template. */
  readonly name: string | undefined;
  /** Whether the claim is generated, and must therefore be owned by the pod. */
  readonly isGenerated: boolean;
}

/** The claims that the pod needs. An entry whose status has no claim name needs none. */
export function claimNamesOf({ spec, status }: Pod): PodClaim[] {
  const statuses = new Map(status?.resourceClaimStatuses?.toReversed().map((one) => [one.name, one]));
  const claims = (spec?.resourceClaims ?? []).flatMap(({ name: reference, resourceClaimName }): PodClaim[] => {
    if (resourceClaimName !== undefined) return [{ reference, name: resourceClaimName, isGenerated: false }];
    const made = statuses.get(reference);
    return made && !made.resourceClaimName ? [] : [{ reference, name: made?.resourceClaimName, isGenerated: true }];
  });
  const extended = status?.extendedResourceClaimStatus?.resourceClaimName;
  return extended ? [...claims, { reference: '', name: extended, isGenerated: true }] : claims;
}

export interface ContainerClaimName {
  readonly name: string;
  /** Undefined: all of the claim. */
  readonly request: string | undefined;
  /** The claim's name in `allocatedResourcesStatus`. */
  readonly statusName: string;
}

export function claimsOfContainer(pod: Pod, container: string): ContainerClaimName[] {
  const { containers = [], initContainers = [] } = pod.spec ?? {};
  const all = claimNamesOf(pod);
  const own = [...containers, ...initContainers].find(({ name }) => name === container)?.resources?.claims ?? [];
  const named = own.flatMap(({ name: reference, request }) => {
    const name = all.find((one) => one.reference === reference)?.name;
    const statusName = `claim:${reference}${request ? `/${request}` : ''}`;
    return name === undefined ? [] : { name, request: request || undefined, statusName };
  });
  const { resourceClaimName: name = '', requestMappings = [] } = pod.status?.extendedResourceClaimStatus ?? {};
  const mapped = requestMappings.filter(({ containerName }) => containerName === container);
  return [
    ...named,
    ...mapped.map(({ requestName, resourceName }) => ({ name, request: requestName, statusName: resourceName })),
  ];
}

/** Why the claim is not the pod's own; undefined when it is. */
export function foreignClaimText(pod: Pod, claim: ResourceClaim): string | undefined {
  if (controllerOf(claim)?.uid === pod.metadata.uid) return undefined;
  const { namespace } = pod.metadata;
  return `ResourceClaim ${namespace}/${claim.metadata.name} was not created for pod ${namespace}/${pod.metadata.name} (pod is not owner)`;
}

export const isReservedFor = ({ status }: ResourceClaim, { metadata }: Pod): boolean =>
  status?.reservedFor?.some(({ uid }) => uid === metadata.uid) ?? false;

export const reservationOf = ({ metadata: { name, uid } }: Stored<Pod>): ResourceClaimConsumerReference => ({
  resource: 'pods',
  name,
  uid,
});

export const resultsOf = ({ status }: ResourceClaim): readonly DeviceRequestAllocationResult[] =>
  status?.allocation?.devices?.results ?? [];

export const deviceIdOf = ({ driver, pool, device }: Record<'driver' | 'pool' | 'device', string>): string =>
  `${driver}/${pool}/${device}`;

/** No other claim may have the device. */
export const isExclusive = ({ adminAccess, shareID }: DeviceRequestAllocationResult): boolean =>
  adminAccess !== true && shareID === undefined;

/** An absent selector means every node. */
export const selectsNode = (selector: NodeSelector | undefined, node: SelectableNode): boolean =>
  selector === undefined || (selector.nodeSelectorTerms ?? []).some((term) => compileNodeTerm(term)(node));

export function tolerates({ key, operator, value = '', effect }: DeviceToleration, taint: DeviceTaint): boolean {
  if ((effect && effect !== taint.effect) || (key && key !== taint.key)) return false;
  return operator === 'Exists' || value === (taint.value ?? '');
}
