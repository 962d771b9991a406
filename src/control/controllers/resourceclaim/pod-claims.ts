/**
 * Makes the ResourceClaims of pods from their templates, and reserves allocated claims for pods that came to their node
 * without the scheduler. A claim's name follows from its pod, so that a retry, or the other side of a network
 * partition, makes no second one.
 */
import { createHash } from 'node:crypto';
import { errorText } from '../../../base/log.js';
import {
  claimNamesOf,
  foreignClaimText,
  isReservedFor,
  MAX_RESERVATIONS,
  POD_CLAIM_ANNOTATION,
  reservationOf,
} from '../../../api/devices/claims.js';
import { isAlreadyExists } from '../../../api/errors.js';
import { keyOf, splitKey, type Stored } from '../../../api/object.js';
import { PODS, RESOURCECLAIMS, RESOURCECLAIMTEMPLATES } from '../../../api/resource.js';
import type { Pod, PodResourceClaim } from '../../../api/types/core-v1.js';
import type { ResourceClaim } from '../../../api/types/resource-v1.js';
import { Controller } from '../../../client/controller.js';
import type { SharedDeps } from '../deps.js';
import { isDone, type ClaimUsers } from './claim-users.js';

/** With the suffix, this is as long as a generated name. */
const MAX_PREFIX = 57;

function claimNameFor({ metadata }: Pod, reference: string): string {
  const suffix = createHash('sha256').update(`${metadata.uid}/${reference}`).digest('hex').slice(0, 5);
  const own = reference.slice(0, MAX_PREFIX >> 1);
  return `${`${metadata.name?.slice(0, MAX_PREFIX - own.length - 1).replace(/\.$/, '')}-${own}`}-${suffix}`;
}

export function podClaimsController(deps: SharedDeps, users: ClaimUsers): Controller {
  const { client } = deps;
  const pods = deps.informers.of(PODS);
  const claims = deps.informers.of(RESOURCECLAIMS);
  const templates = deps.informers.of(RESOURCECLAIMTEMPLATES);
  const events = deps.events('resource_claim');
  const controller = new Controller(deps, {
    name: 'pod-resource-claims',
    workers: 4,
    waitFor: [pods, claims, templates],
    reconcile,
  });
  const wake = (pod: Pod) => pod.spec?.resourceClaims?.length && controller.queue.add(keyOf(pod));
  const wakeUsers = (claim: ResourceClaim) => users.of(keyOf(claim)).forEach(wake);
  pods.addHandler({ onUpsert: wake });
  claims.addHandler({ onUpsert: wakeUsers, onDelete: wakeUsers });
  templates.addHandler({ onUpsert: (template) => users.ofTemplate(keyOf(template)).forEach(wake) });

  async function reconcile(key: string): Promise<void> {
    const { namespace, name } = splitKey(key);
    const pod = pods.get(namespace, name);
    if (!pod || pod.metadata.deletionTimestamp || isDone(pod)) return;
    try {
      await createClaims(pod);
    } catch (error) {
      events.event(
        { apiVersion: 'v1', kind: 'Pod', ...pod },
        'Warning',
        'FailedResourceClaimCreation',
        errorText(error),
      );
      throw error;
    }
    if (pod.spec?.nodeName) await reserveClaims(pod);
  }

  async function createClaims(pod: Stored<Pod>): Promise<void> {
    const { namespace, name, uid } = pod.metadata;
    const made = [];
    for (const { reference, name: known, isGenerated } of claimNamesOf(pod)) {
      const entry = pod.spec?.resourceClaims?.find((one) => one.name === reference);
      if (!entry || !isGenerated) continue;
      // A deleted claim is recreated as long as the pod can still be scheduled with it.
      if (known !== undefined && (claims.get(namespace, known) || pod.spec?.nodeName)) continue;
      const resourceClaimName = await createClaim(deps, pod, entry);
      if (resourceClaimName !== known) made.push({ name: reference, resourceClaimName });
    }
    if (made.length === 0) return;
    const patch = { metadata: { uid }, status: { resourceClaimStatuses: made } };
    await client.patch(PODS, namespace, name, 'strategic', patch, { subresource: 'status' });
  }

  async function reserveClaims(pod: Stored<Pod>): Promise<void> {
    for (const { name = '', isGenerated } of claimNamesOf(pod)) {
      const claim = claims.get(pod.metadata.namespace, name);
      if (!claim?.status?.allocation || claim.metadata.deletionTimestamp || isReservedFor(claim, pod)) continue;
      const { reservedFor = [] } = claim.status;
      if (
        (isGenerated && foreignClaimText(pod, claim)) ||
        reservedFor.length >= MAX_RESERVATIONS ||
        !users.reaches(pod, claim)
      )
        continue;
      const status = { ...claim.status, reservedFor: [...reservedFor, reservationOf(pod)] };
      await client.updateStatus(RESOURCECLAIMS, { ...claim, status });
    }
  }
  return controller;
}

async function createClaim(
  { client, informers }: SharedDeps,
  pod: Stored<Pod>,
  { name: reference, resourceClaimTemplateName = '' }: PodResourceClaim,
): Promise<string> {
  const { namespace, name: owner, uid } = pod.metadata;
  const template = informers.of(RESOURCECLAIMTEMPLATES).get(namespace, resourceClaimTemplateName);
  if (!template)
    throw new Error(`PodResourceClaim ${reference}: resource claim template "${resourceClaimTemplateName}" not found`);
  const name = claimNameFor(pod, reference);
  const { labels, annotations } = template.spec?.metadata ?? {};
  const metadata = {
    namespace,
    name,
    ...(labels ? { labels } : {}),
    annotations: { ...annotations, [POD_CLAIM_ANNOTATION]: reference },
    ownerReferences: [{ apiVersion: 'v1', kind: 'Pod', name: owner, uid, controller: true, blockOwnerDeletion: true }],
  };
  try {
    const spec = template.spec?.spec ?? {};
    await client.create(RESOURCECLAIMS, {
      apiVersion: 'resource.k8s.io/v1',
      kind: 'ResourceClaim',
      metadata,
      spec,
    });
  } catch (error) {
    if (!isAlreadyExists(error)) throw error;
    const foreign = foreignClaimText(pod, await client.get(RESOURCECLAIMS, namespace, name));
    if (foreign) throw new Error(foreign, { cause: error });
  }
  return name;
}
