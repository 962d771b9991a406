/**
 * `skein undelete`: brings back a deleted namespace, its objects from the peer's history and its claims' data from the
 * trash. It replaces no object that exists, so an interrupted run can be repeated.
 */
import type { Command } from 'commander';
import type { StoredObject } from '../../api/backups/contents.js';
import { DELETED_NAMESPACES_PATH, sourceOf, UNDELETED } from '../../api/backups/deleted-namespace.js';
import type { ClaimSource, DeletedNamespace } from '../../api/backups/deleted-namespace.js';
import {
  isMadeAgain,
  isPrerequisite,
  laterMetadata,
  placed,
  planObjects,
  type PlannedObject,
} from '../../api/backups/namespace-plan.js';
import { unboundClaim } from '../../api/backups/restored-claims.js';
import { ApiError, isAlreadyExists, isNotFound } from '../../api/errors.js';
import { controllerOf, type KubeObject, type Stored } from '../../api/object.js';
import { CLUSTER_REGISTRY } from '../../api/registry/names.js';
import { NAMESPACES, PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES, type ResourceRef } from '../../api/resource.js';
import { ANNOTATION } from '../../api/storage/claims.js';
import { trashSource } from '../../api/storage/trash.js';
import type { PersistentVolume, PersistentVolumeClaim } from '../../api/types/core-v1.js';
import { stringifyJson } from '../../base/json.js';
import type { HttpClient } from '../../client/http-client.js';
import { addConnectionOptions, connect, type ConnectionFlags } from '../connection.js';
import type { CliContext } from '../context.js';
import { CliError, systemText } from '../failure.js';
import { askPast } from '../object-history.js';
import { printable } from '../printers/printable.js';
import { ServedResources } from '../resources.js';
import { listAll, restore, type Found } from '../volume-trash.js';

type Flags = ConnectionFlags & { readonly allowIncomplete?: boolean };

interface Plan {
  readonly home: KubeObject;
  readonly objects: readonly PlannedObject[];
  /** By the former uid of each claim. */
  readonly sources: ReadonlyMap<string | undefined, ClaimSource<Found>>;
  /** What cannot be brought back, as sentences. */
  readonly gaps: readonly string[];
}

export function configure(command: Command, context: CliContext): void {
  addConnectionOptions(command)
    .description('Bring back a namespace that was deleted recently, with its objects and the data of its claims')
    .argument('<namespace>', 'Name of the deleted namespace')
    .option('--allow-incomplete', 'Go on although something is missing; claims without data start empty')
    .action(async (name: string, flags: Flags) => {
      const { client } = await connect(flags, context);
      const plan = await observe(client, name, context);
      for (const gap of plan.gaps) context.stderr.write(`Warning: ${printable(gap)}\n`);
      if (plan.gaps.length > 0 && !flags.allowIncomplete)
        throw new CliError('nothing was changed. Restore a backup instead, or add --allow-incomplete');
      await execute(client, plan, context);
    });
}

const find = (client: HttpClient, resource: ResourceRef, { metadata: { namespace = '', name = '' } }: KubeObject) =>
  client.get(resource, namespace, name).catch((error: unknown) => {
    if (!isNotFound(error)) throw error;
  });

async function readHistory(client: HttpClient, namespace: string) {
  const deleted = await client.connection.json<DeletedNamespace>({
    path: DELETED_NAMESPACES_PATH + encodeURIComponent(namespace),
  });
  const query = { at: String(deleted.revision) };
  const kinds = (await ServedResources.discover(client.connection)).deletable();
  const [stored, gaps]: [StoredObject[], string[]] = [[], []];
  for (const { group, resource, name } of deleted.objects) {
    const kind = kinds.find((one) => one.group === group && one.resource === resource);
    const object =
      kind &&
      (await askPast<KubeObject>(client, kind, namespace, name, query).catch((error: unknown) => {
        if (!(error instanceof ApiError && [404, 410].includes(error.code))) throw error;
      }));
    if (object) stored.push({ group, resource, object });
    else if (!isMadeAgain(`${group}/${resource}`))
      gaps.push(`${resource}/${name} ${kind ? 'is no longer in the history' : 'is of a kind that no longer exists'}`);
  }
  return { former: await askPast<Stored>(client, NAMESPACES, '', namespace, query), stored, gaps };
}

async function observe(client: HttpClient, namespace: string, context: CliContext): Promise<Plan> {
  const { former, stored, gaps } = await readHistory(client, namespace);
  const { uid, annotations } = former.metadata;
  const present = await find(client, NAMESPACES, former);
  if (present && (present.metadata.deletionTimestamp || present.metadata.annotations?.[UNDELETED] !== uid))
    throw new CliError(
      `the namespace ${namespace} ${present.metadata.deletionTimestamp ? 'is still being deleted' : 'was created again, perhaps for somebody else. Use `skein get --at` and `skein volume trash restore`'}`,
    );
  // Volumes are read first: their data is in the trash before they disappear.
  const volumes = (await client.list<PersistentVolume>(PERSISTENTVOLUMES)).items;
  const trash = await listAll(client, { namespace }, context);
  const claims = (await client.list<PersistentVolumeClaim>(PERSISTENTVOLUMECLAIMS, { namespace })).items;
  const restored = new Set<string | undefined>(
    claims.filter(({ spec }) => spec?.volumeName).map(({ metadata }) => metadata.name),
  );
  const sources = new Map<string | undefined, ClaimSource<Found>>();
  const objects = planObjects(stored, { namespace }, (claim) => {
    if (controllerOf(claim)?.kind === 'Pod') return undefined;
    const { name } = claim.metadata;
    const source = sourceOf(claim, volumes, trash.items);
    if (source.type === 'reclaiming')
      throw new CliError(`the data of claim ${name} is not in the trash yet: try again`);
    if (source.type === 'missing' && !restored.has(name))
      gaps.push(`the data of claim ${name} is not in the trash: it was empty or erased, or its node is down`);
    if (source.type === 'trash' && source.entry.note && !restored.has(name))
      gaps.push(`claim ${name}: ${source.entry.note}`);
    sources.set(claim.metadata.uid, source);
    return { object: claimWith(unboundClaim(claim, undefined), source) };
  });
  const metadata = { ...former.metadata, annotations: { ...annotations, [UNDELETED]: uid } };
  return { home: placed({ ...former, metadata }, undefined, namespace), objects, sources, gaps };
}

function claimWith(claim: PersistentVolumeClaim, source: ClaimSource<Found>): PersistentVolumeClaim {
  const { metadata, spec } = claim;
  if (source.type === 'retained') return { ...claim, spec: { ...spec, volumeName: source.volume.metadata.name } };
  if (source.type !== 'trash') return claim;
  const annotations = { ...metadata.annotations, [ANNOTATION.selectedNode]: source.entry.node };
  return {
    ...claim,
    metadata: { ...metadata, annotations },
    spec: { ...spec, dataSourceRef: trashSource(source.entry.id) },
  };
}

async function ensure(client: HttpClient, resource: ResourceRef, object: KubeObject): Promise<Stored> {
  return (
    (await find(client, resource, object)) ??
    client.create(resource, object).catch((error: unknown) => {
      if (!isAlreadyExists(error)) throw error;
      return client.get(resource, object.metadata.namespace ?? '', object.metadata.name ?? '');
    })
  );
}

async function giveData(
  client: HttpClient,
  claim: PersistentVolumeClaim,
  source: ClaimSource<Found>,
  context: CliContext,
) {
  if (claim.status?.phase === 'Bound') return;
  if (source.type === 'trash') await restore(client, source.entry, claim, context);
  if (source.type !== 'retained') return;
  const { name, resourceVersion } = source.volume.metadata;
  const claimRef = { uid: claim.metadata.uid, resourceVersion: null };
  await client.patch(PERSISTENTVOLUMES, '', name, 'merge', { metadata: { resourceVersion }, spec: { claimRef } });
}

async function execute(client: HttpClient, { home, objects, sources }: Plan, context: CliContext): Promise<void> {
  const { name: namespace } = (await ensure(client, NAMESPACES, home)).metadata;
  const uids = new Map<string, string>();
  for (const { resource, object, uid } of objects) {
    const source = sources.get(uid);
    try {
      const made = await ensure(client, resource, object);
      // A controller makes a blank one first.
      if (resource.kind === 'ServiceAccount' && object.metadata.name === 'default')
        await client.patch(resource, namespace, 'default', 'merge', object);
      if (source) await giveData(client, made as PersistentVolumeClaim, source, context);
      uids.set(uid, made.metadata.uid);
    } catch (error) {
      // Workloads must not start without their data, passwords or policies.
      if (isPrerequisite(resource) || !(error instanceof ApiError) || error.code >= 500) throw error;
      context.stderr.write(
        `Warning: ${printable(`${resource.kind} ${object.metadata.name} was refused: ${systemText(error)}`)}\n`,
      );
    }
  }
  for (const { resource, object, owners, managers } of objects.filter(({ uid }) => uids.has(uid))) {
    for (const metadata of laterMetadata(owners, managers, uids))
      await client.patch(resource, namespace, object.metadata.name ?? '', 'merge', { metadata });
  }
  if (objects.some(({ object }) => stringifyJson(object).includes(`"${CLUSTER_REGISTRY}/${namespace}/`)))
    context.stderr.write("Warning: the namespace's images in the cluster's registry are gone: push them again\n");
  if (uids.size < objects.length)
    throw new CliError(`${objects.length - uids.size} objects were refused: remove the cause, and repeat the command`);
  context.stdout.write(`namespace ${namespace} is back with ${uids.size} objects\n`);
}
