/**
 * Finds out what a takeover would lack, by dry runs of the stored objects and of their pods. It creates nothing, and
 * has the images fetched.
 */
import { ApiError, isAlreadyExists } from '../../../../api/errors.js';
import { GATEWAYCLASSES, GATEWAYS } from '../../../../api/gateway/resources.js';
import * as kinds from '../../../../api/resource.js';
import type { ResourceRef } from '../../../../api/resource.js';
import { isServed as isServedHere } from '../../../../api/skein/ingress-class.js';
import type { StatefulSet } from '../../../../api/types/apps-v1.js';
import type { PersistentVolumeClaim, Pod, Secret, ServiceAccount } from '../../../../api/types/core-v1.js';
import type { Ingress, IngressClass } from '../../../../api/types/networking-v1.js';
import type { Client } from '../../../../client/client.js';
import { storedArrivals, type Context } from '../context.js';
import { refusalText } from '../objects/arrivals.js';
import { listAll, type Inventory, type Item } from '../objects/inventory.js';
import { displayName, identityOf, isCustom, isOfKind, objectKey, RESOURCEQUOTAS } from '../objects/kinds.js';
import { createItem } from '../objects/restore.js';
import { exceededQuotas, missingCapacity } from './capacity.js';
import { podGroupOf, type PodGroup } from './pods.js';
import { LOGINS } from '../../../../api/skein/registry-logins.js';

const DRY_RUN = { dryRun: true };

/** The admitted object, or the refusal's text. */
async function attempt(client: Client, item: Item): Promise<Item | string | undefined> {
  try {
    return {
      kind: item.kind,
      object: {
        ...(await createItem(client, item, DRY_RUN)),
        apiVersion: item.object.apiVersion ?? '',
        kind: item.kind.kind,
      },
    };
  } catch (error) {
    if (isAlreadyExists(error)) return undefined;
    if (error instanceof ApiError && error.code > 500) throw error;
    return error instanceof ApiError ? error.message : 'it is malformed';
  }
}

function classesOf({ kind, object }: Item): [ResourceRef, string | undefined][] {
  const spec = (object.spec ?? {}) as Record<string, string | undefined>;
  if (kind === kinds.INGRESSES) return [[kinds.INGRESSCLASSES, spec['ingressClassName']]];
  if (isOfKind(object, GATEWAYS)) return [[GATEWAYCLASSES, spec['gatewayClassName']]];
  const templates = kind === kinds.STATEFULSETS ? ((object as StatefulSet).spec?.volumeClaimTemplates ?? []) : [];
  const claims = kind === kinds.PERSISTENTVOLUMECLAIMS ? [object as PersistentVolumeClaim] : templates;
  return claims.map((claim) => [kinds.STORAGECLASSES, claim.spec?.storageClassName]);
}

async function missingClasses(client: Client, items: readonly Item[]): Promise<string[]> {
  const missing: string[] = [];
  for (const kind of new Set(items.flatMap(classesOf).map(([one]) => one))) {
    const classes = await listAll(client, kind);
    const present = new Set(classes.map(({ metadata }) => metadata.name));
    // An alias may serve an Ingress whose class does not exist.
    const isProvided = ({ object }: Item) =>
      kind === kinds.INGRESSCLASSES && isServedHere(object as Ingress, classes as IngressClass[]);
    const needed = items.filter((item) => !isProvided(item)).flatMap(classesOf);
    const names = new Set(needed.flatMap(([one, name]) => (one === kind && name && !present.has(name) ? [name] : [])));
    missing.push(...[...names].map((name) => `${kind.kind} ${name} is missing`));
  }
  return missing;
}

function pullSecretsOf(groups: readonly PodGroup[], items: readonly Item[]): string[] {
  const accounts = items
    .filter(({ kind }) => kind === kinds.SERVICEACCOUNTS)
    .map(({ object }) => object as ServiceAccount);
  const users = [...groups.map(({ pod }) => pod.spec), ...accounts];
  const names = new Set(
    users.flatMap((one) => (Array.isArray(one?.imagePullSecrets) ? one.imagePullSecrets : [])).map((one) => one?.name),
  ).add(LOGINS);
  return items.flatMap(({ kind, object }) => {
    const text =
      kind === kinds.SECRETS && names.has(object.metadata.name) && (object as Secret).data?.['.dockerconfigjson'];
    return typeof text === 'string' ? [Buffer.from(text, 'base64').toString()] : [];
  });
}

/** A pod's ServiceAccount does not exist before the takeover. */
function withPresentAccount(pod: Pod, present: ReadonlySet<string>): Pod {
  if (!pod.spec || present.has(identityOf('v1', 'ServiceAccount', pod.spec.serviceAccountName))) return pod;
  return { ...pod, spec: { ...pod.spec, serviceAccountName: 'default', serviceAccount: 'default' } };
}

const keysIn = ({ items }: Inventory) =>
  new Set(items.map(({ kind, object }) => identityOf(`${kind.group}/`, kind.kind, object.metadata.name)));

export async function rehearse(context: Context): Promise<string[]> {
  const { environment, namespace, data } = context;
  const { client } = environment;
  const { accepted, refused, warnings, inventory } = await storedArrivals(context);
  const present = keysIn(inventory);
  const problems = [...refused.map(refusalText), ...warnings];
  const items: Item[] = [];
  const groups: PodGroup[] = [];
  for (const item of accepted) {
    const { kind, object } = item;
    const isServed = !kind.namespaced || !isCustom(kind) || inventory.kinds.some((one) => isOfKind(object, one));
    if (present.has(objectKey(object)) || !isServed) continue;
    const result = await attempt(
      client,
      kind === kinds.PODS ? { kind, object: withPresentAccount(object as Pod, present) } : item,
    );
    if (typeof result === 'string') problems.push(`${displayName(object)} would be refused: ${result}`);
    if (typeof result !== 'object') continue;
    items.push(result);
    const group = podGroupOf(result);
    if (!group) continue;
    const pod =
      kind === kinds.PODS
        ? result
        : await attempt(client, { kind: kinds.PODS, object: withPresentAccount(group.pod, present) });
    // The generated name is left out, because it would make every check differ.
    if (typeof pod === 'string')
      problems.push(
        `pods of ${group.owner} would be refused: ${pod.replace(/^pods "[^"]{0,253}" is forbidden: /, '')}`,
      );
    groups.push(typeof pod === 'object' ? { ...group, pod: pod.object as Pod } : group);
  }
  const nodes = await listAll(client, kinds.NODES);
  const quotas = await listAll(client, RESOURCEQUOTAS, namespace);
  const containers = groups.flatMap(({ pod: { spec } }) => [
    ...(spec?.initContainers ?? []),
    ...(spec?.containers ?? []),
  ]);
  const images = [...new Set(containers.flatMap(({ image }) => image ?? []))].sort();
  return [
    ...problems,
    ...(await missingClasses(client, items)),
    ...exceededQuotas(quotas, items, groups, nodes.length),
    ...missingCapacity(groups, nodes, await listAll(client, kinds.PODS)),
    ...(await data.prefetch(namespace, images, pullSecretsOf(groups, accepted))),
  ];
}
