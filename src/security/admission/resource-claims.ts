/**
 * Write permissions for ResourceClaims. Admin access needs a label on the namespace. In the status, allocating and
 * reserving needs the right `resourceclaims/binding`, and reporting on a driver's devices needs `resourceclaims/driver`
 * (KEP-4817).
 */
import { rfc3339 } from '../../base/clock.js';
import { resultsOf } from '../../api/devices/claims.js';
import { invalid } from '../../api/errors.js';
import { semanticEqual } from '../../api/strategy/equality.js';
import type { ResourceClaim, ResourceClaimTemplate, ResourceSlice } from '../../api/types/resource-v1.js';
import { shareIdOf } from '../../api/validation/devices/claim-status.js';
import { FieldErrors } from '../../api/validation/field-errors.js';
import { MASTERS_GROUP } from '../authz/authorizer.js';
import { RbacAuthorizer } from '../authz/rbac/rbac-authorizer.js';
import type { AdmissionAttributes, AdmissionLookups, AdmissionPlugin } from './admission.js';
import { sourceOf } from './rbac-escalation.js';

const GROUP = 'resource.k8s.io';
const ADMIN_LABEL = 'resource.kubernetes.io/admin-access';
const NODE_NAME_EXTRA = 'authentication.kubernetes.io/node-name';
const WRITES = ['update', 'patch'];

export const resourceClaimAdmission: AdmissionPlugin = {
  name: 'ResourceClaim',
  handles: ({ group, object }) => group === GROUP && object !== undefined,

  admit({ resource, subresource, object, oldObject }, { nowMs }) {
    if (resource === 'resourceslices')
      stampTaints(object as ResourceSlice, oldObject as ResourceSlice | undefined, nowMs);
    if (resource === 'resourceclaims' && subresource === 'status')
      dropDeallocated(object as ResourceClaim, oldObject as ResourceClaim);
  },

  validate(attributes, lookups) {
    const errors = new FieldErrors();
    const asksForAdmin = adminAccessField(attributes);
    if (
      asksForAdmin &&
      lookups.get('', 'namespaces', '', attributes.namespace)?.metadata.labels?.[ADMIN_LABEL] !== 'true'
    ) {
      errors.forbidden(
        asksForAdmin,
        `admin access to devices requires the \`${ADMIN_LABEL}: true\` label on the containing namespace`,
      );
    }
    if (attributes.subresource === 'status') checkStatusRights(errors, attributes, lookups);
    if (errors.list.length > 0) throw invalid(attributes, attributes.name, errors.list);
  },
};

/** Tolerations count from `timeAdded`; a taint that is sent again without it keeps its time. */
function stampTaints({ spec }: Partial<ResourceSlice>, old: ResourceSlice | undefined, nowMs: number): void {
  const before = new Map((old?.spec.devices ?? []).map(({ name, taints }) => [name, taints]));
  for (const { name, taints = [] } of spec?.devices ?? []) {
    for (const taint of taints) {
      const same = before.get(name)?.find(({ key, effect }) => key === taint.key && effect === taint.effect);
      taint.timeAdded ??= same?.timeAdded ?? rfc3339(nowMs);
    }
  }
}

/** Drivers' reports on devices are removed with the devices' allocation. */
function dropDeallocated(claim: ResourceClaim, old: ResourceClaim): void {
  const { status } = claim;
  if (!status?.devices) return;
  const gone = new Set(resultsOf(old).map(shareIdOf));
  for (const result of resultsOf(claim)) gone.delete(shareIdOf(result));
  status.devices = status.devices.filter((device) => !gone.has(shareIdOf(device)));
  if (status.devices.length === 0) delete status.devices;
}

function adminAccessField({
  operation,
  resource,
  subresource,
  object,
  oldObject,
}: AdmissionAttributes): string | undefined {
  if (subresource === 'status') {
    const index = resultsOf(object as ResourceClaim).findIndex(({ adminAccess }) => adminAccess);
    const isNew = index >= 0 && !(oldObject as ResourceClaim).status?.allocation;
    return isNew ? `status.allocation.devices.results[${index}].adminAccess` : undefined;
  }
  if (operation !== 'CREATE' || !resource.startsWith('resourceclaim')) return undefined;
  const spec =
    resource === 'resourceclaims'
      ? (object as Partial<ResourceClaim>).spec
      : (object as Partial<ResourceClaimTemplate>).spec?.spec;
  const index = spec?.devices?.requests?.findIndex(({ exactly }) => exactly?.adminAccess) ?? -1;
  return index < 0 ? undefined : `spec.devices.requests[${index}].adminAccess`;
}

function checkStatusRights(errors: FieldErrors, attributes: AdmissionAttributes, lookups: AdmissionLookups): void {
  const { user, namespace } = attributes;
  if (user.groups.includes(MASTERS_GROUP)) return;
  const [claim, old] = [attributes.object as ResourceClaim, attributes.oldObject as ResourceClaim];
  const roles = new RbacAuthorizer(sourceOf(lookups));
  const may = (verbs: readonly string[], about: Record<'subresource' | 'namespace' | 'name', string>) =>
    verbs.some(
      (verb) =>
        roles.authorize({ user, verb, group: GROUP, version: 'v1', resource: 'resourceclaims', ...about }).decision ===
        'allow',
    );
  const binds = (['allocation', 'reservedFor'] as const).some(
    (key) => !semanticEqual(claim.status?.[key], old.status?.[key]),
  );
  if (binds && !may(WRITES, { subresource: 'binding', namespace: '', name: '' })) {
    errors.forbidden(
      'status',
      'changing status.allocation or status.reservedFor requires resource="resourceclaims/binding" permission',
    );
  }
  const [node, other] = user.name.startsWith('system:serviceaccount:') ? (user.extra?.[NODE_NAME_EXTRA] ?? []) : [];
  const isAssociated = node !== undefined && other === undefined && node === onlyNodeOf(claim);
  const verbs = [...(isAssociated ? ['associated-node:'] : []), 'arbitrary-node:'].flatMap((prefix) =>
    WRITES.map((verb) => prefix + verb),
  );
  for (const name of changedDrivers(claim, old)) {
    if (may(verbs, { subresource: 'driver', namespace, name })) continue;
    const right = `resource="resourceclaims/driver", verb="${verbs[0]}" permission for driver ${name}`;
    errors.forbidden('status.devices', `changing status.devices requires ${right}`);
  }
}

function onlyNodeOf({ status }: ResourceClaim): string | undefined {
  const terms = status?.allocation?.nodeSelector?.nodeSelectorTerms ?? [];
  const [name] = terms[0]?.matchFields?.[0]?.values ?? [];
  return semanticEqual(terms, [{ matchFields: [{ key: 'metadata.name', operator: 'In', values: [name] }] }])
    ? name
    : undefined;
}

/** Only the drivers of allocated devices count: the others' reports are dropped by the client that deallocates. */
function changedDrivers(claim: ResourceClaim, old: ResourceClaim): Set<string> {
  const reportOf = ({ status }: ResourceClaim, id: string) =>
    status?.devices?.find((device) => shareIdOf(device) === id);
  const changed = resultsOf(claim).filter(
    (result) => !semanticEqual(reportOf(claim, shareIdOf(result)), reportOf(old, shareIdOf(result))),
  );
  return new Set(changed.map(({ driver }) => driver));
}
