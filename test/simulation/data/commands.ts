/** What users and administrators type during a data history. Each command goes through one peer, and acts on what that peer shows. */
import type { KubeObject } from '../../../src/api/object.js';
import {
  NAMESPACES,
  NODES,
  PERSISTENTVOLUMECLAIMS,
  PERSISTENTVOLUMES,
  PODS,
  STATEFULSETS,
  type ResourceRef,
} from '../../../src/api/resource.js';
import { ANNOTATION, requestOf } from '../../../src/api/storage/claims.js';
import { trashSource } from '../../../src/api/storage/trash.js';
import type { PersistentVolumeClaim } from '../../../src/api/types/core-v1.js';
import { uuid } from '../../../src/base/random.js';
import type { DeleteOptions } from '../../../src/client/client.js';
import { nameFor } from '../../../src/volumes/local/provisioner.js';
import type { TrashKeeper } from '../../../src/volumes/trash/keeper.js';
import type { SimPeer } from '../../simulator/sim-cluster.js';
import { passDays } from './faults.js';
import { findAt, listAt, TRACKED } from './ledger.js';
import { CLAIM_SPEC, manifestOf, type App } from './manifests.js';
import type { World } from './world.js';

/** What one history deploys, and where. */
export interface Project {
  readonly namespace: string;
  readonly apps: readonly App[];
}

export type Command = (world: World, peer: SimPeer, project: Project) => Promise<void>;

/** `kubectl apply`: creates what is missing. */
export const apply: Command = async (world, peer, { namespace, apps }) => {
  world.note(`apply ${apps.join(',')} in ${namespace} at ${peer.id}`);
  const manifest = apps.flatMap((app) => manifestOf(app, namespace, world.pick([20, 600, 600])));
  const objects = [[NAMESPACES, { metadata: { name: namespace } }] as const, ...manifest];
  for (const [resource, object] of objects)
    await world.ask(peer, (client) => client.create<KubeObject>(resource, object));
};

/** Creates only the claim, which has no volume until a pod uses it. Each side of a partition may then provision one. */
export const createClaim: Command = async (world, peer, { namespace }) => {
  world.note(`create-claim in ${namespace} at ${peer.id}`);
  await world.ask(peer, (client) => client.create(NAMESPACES, { metadata: { name: namespace } }));
  for (const [resource, object] of manifestOf('plain', namespace))
    if (resource === PERSISTENTVOLUMECLAIMS) await world.ask(peer, (client) => client.create(resource, object));
};

/** The precondition tells the ledger which incarnation the user deleted. `dependents` go with it. */
export async function remove(
  world: World,
  peer: SimPeer,
  resource: ResourceRef,
  object: KubeObject | undefined,
  { dependents = [], ...options }: DeleteOptions & { readonly dependents?: readonly string[] } = {},
): Promise<void> {
  if (!object) return;
  const { namespace = '', name = '', uid = '' } = object.metadata;
  world.note(`delete-${resource.resource} ${namespace}/${name} ${uid} at ${peer.id} ${JSON.stringify(options)}`);
  const refused = world.ledger.noteDeletion(peer, [uid, ...dependents]);
  await world.ask(
    peer,
    (client) => client.delete(resource, namespace, name, { ...options, preconditions: { uid } }),
    refused,
  );
}

const inNamespace = (peer: SimPeer, resource: ResourceRef, namespace: string) =>
  peer.isUp ? listAt(peer, resource).filter(({ metadata }) => metadata.namespace === namespace) : [];

const deleteOne =
  (resource: ResourceRef, options?: DeleteOptions): Command =>
  (world, peer, { namespace }) =>
    remove(world, peer, resource, world.pick(inNamespace(peer, resource, namespace)), options);

export const deleteNamespace: Command = (world, peer, { namespace }) => {
  const contents = TRACKED.flatMap((resource) => inNamespace(peer, resource, namespace));
  const dependents = contents.map(({ metadata }) => metadata.uid ?? '');
  return remove(world, peer, NAMESPACES, findAt(peer, NAMESPACES, '', namespace), { dependents });
};

/** `kubectl delete -f`, which leaves the claims of a StatefulSet. */
const deleteApp: Command = async (world, peer, { namespace, apps }) => {
  for (const [resource, { metadata }] of manifestOf(world.pick(apps) ?? 'plain', namespace))
    if (peer.isUp) await remove(world, peer, resource, findAt(peer, resource, namespace, metadata.name ?? ''));
};

/** Deletes something and, at once or days later, creates it again under the same name. */
const reuse =
  (deletion: Command): Command =>
  async (world, peer, project) => {
    await deletion(world, peer, project);
    const isEnding = ({ metadata }: KubeObject) =>
      metadata.deletionTimestamp !== undefined && (metadata.namespace ?? metadata.name) === project.namespace;
    const ending = () =>
      [NAMESPACES, PERSISTENTVOLUMECLAIMS].flatMap((kind) => listAt<KubeObject>(peer, kind)).some(isEnding);
    await world.waitFor(() => !peer.isUp || !ending(), 15_000);
    if (world.random.int(4) > 0) await passDays(world);
    await apply(world, peer, project);
  };

export const reuseNamespace = reuse(deleteNamespace);

const deleteVolume: Command = async (world, peer) => {
  const volume = world.pick(listAt(peer, PERSISTENTVOLUMES));
  await remove(world, peer, PERSISTENTVOLUMES, volume, {
    gracePeriodSeconds: 0,
    dependents: [volume?.metadata.name ?? ''],
  });
};

/** What people do about a claim or a volume that stays Terminating. */
const removeFinalizers: Command = async (world, peer, project) => {
  await (world.random.int(2) === 0 ? deleteVolume : deleteOne(PERSISTENTVOLUMECLAIMS))(world, peer, project);
  for (const resource of [PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES]) {
    for (const { metadata } of peer.isUp ? listAt<KubeObject>(peer, resource) : []) {
      const { namespace = '', name = '', resourceVersion, deletionTimestamp } = metadata;
      if (deletionTimestamp === undefined) continue;
      world.note(`remove-finalizers of ${name} at ${peer.id}`);
      await world.ask(peer, (client) =>
        client.patch<KubeObject>(resource, namespace, name, 'merge', {
          metadata: { resourceVersion, finalizers: null },
        }),
      );
    }
  }
};

const deleteNode: Command = async (world, peer) => {
  const node = world.pick(listAt(peer, NODES));
  if (node) world.ledger.noteAbsence(node.metadata.name ?? '', Infinity);
  await remove(world, peer, NODES, node);
};

/** `skein peer remove --force` of a machine that is switched off. The repair switches it on again, with its old disk. */
export const removePeer: Command = async (world, peer) => {
  const { ledger, cluster } = world;
  const gone = world.pick(ledger.members.filter((other) => other !== peer));
  if (!gone || ledger.removed.size + ledger.leftOut.size > 0) return;
  world.note(`remove-peer ${gone.id} at ${peer.id}`);
  await cluster.losePower(gone);
  ledger.removed.add(gone);
  ledger.noteAbsence(gone.id, Infinity);
  await world.sleep(3_000);
  // An administrator repeats the command until it succeeds.
  for (let isDone = false; !isDone; await world.sleep(1_000)) {
    peer.disk.free();
    if (!peer.life) await peer.start();
    const request = { removePeer: { name: gone.id, force: true } };
    const reply = await Promise.race([
      peer.life?.replica.write(uuid(world.random), request).catch(() => undefined),
      world.sleep(5_000),
    ]);
    isDone = reply?.code === 200 || reply?.code === 404;
    // Without the removed peer, a majority may need one whose disk is full.
    if (!isDone) for (const other of ledger.voters) other.disk.free();
  }
  if (peer.isUp) await remove(world, peer, NODES, findAt(peer, NODES, '', gone.id));
};

const scale: Command = (world, peer, { namespace }) => {
  const spec = { replicas: world.random.int(3) };
  world.note(`scale to ${spec.replicas} at ${peer.id}`);
  return world.ask(peer, (client) => client.patch(STATEFULSETS, namespace, 'db', 'merge', { spec }));
};

/** A pipeline that applies the manifest wherever it reaches the cluster. */
export const applyEverywhere: Command = async (world, _peer, project) => {
  for (const peer of world.cluster.serving) await apply(world, peer, project);
};

/** Changes the claims, so that a merge finds them written on this side. */
const labelClaims: Command = async (world, peer, { namespace }) => {
  world.note(`label-claims at ${peer.id}`);
  const metadata = { labels: { [peer.id]: String(world.steps.length) } };
  for (const claim of inNamespace(peer, PERSISTENTVOLUMECLAIMS, namespace))
    await world.ask(peer, (client) =>
      client.patch(PERSISTENTVOLUMECLAIMS, namespace, claim.metadata.name ?? '', 'merge', { metadata }),
    );
};

interface TrashEntry {
  readonly id: string;
  readonly node: string;
  readonly trash: TrashKeeper;
}

/** Deletes a project, and acts on an entry of the trash as soon as there is one. */
const withTrashEntry =
  (action: (world: World, peer: SimPeer, entry: TrashEntry) => Promise<void>): Command =>
  async (world, peer, project) => {
    const { cluster, ledger } = world;
    const entries = () =>
      [...ledger.members, ...cluster.workers].flatMap(({ id: node }) => {
        const trash = cluster.trashOf(node);
        return trash ? [...cluster.machineOf(node).trash.contents.keys()].map((id) => ({ id, node, trash })) : [];
      });
    if (entries().length === 0) await deleteNamespace(world, peer, project);
    await world.waitFor(() => entries().length > 0, 8_000);
    await world.inspect();
    const entry = world.pick(entries());
    if (entry) await action(world, ledger.members.find(({ id }) => id === entry.node) ?? peer, entry);
  };

/** `skein volume trash purge`. */
const purge = withTrashEntry((world, peer, { id, node, trash }) => {
  world.note(`trash-purge ${id} at ${node}`);
  world.invariants.notePurge(world.cluster.machineOf(node).trash.contents.get(id) ?? []);
  return world.ask(peer, () => trash.purge(id));
});

/** `skein volume trash restore`: the command creates a claim that waits for the entry, and the node moves the data. */
const restore = withTrashEntry((world, peer, { id, node, trash }) => {
  world.note(`trash-restore ${id} at ${node}`);
  const metadata = {
    namespace: 'default',
    name: `restored-${world.steps.length}`,
    annotations: { [ANNOTATION.selectedNode]: node },
  };
  const wanted = { metadata, spec: { ...CLAIM_SPEC, dataSourceRef: trashSource(id) } } as PersistentVolumeClaim;
  return world.ask(peer, async (client) => {
    const claim = await client.create(PERSISTENTVOLUMECLAIMS, wanted);
    await trash.restore(id, nameFor(claim), requestOf(claim).value);
  });
});

export const COMMANDS: readonly (readonly [weight: number, Command])[] = [
  [1, apply],
  [2, applyEverywhere],
  [2, reuseNamespace],
  [2, reuse(deleteApp)],
  [1, deleteNamespace],
  [1, deleteApp],
  [1, deleteOne(PERSISTENTVOLUMECLAIMS)],
  [1, deleteOne(PODS)],
  [1, deleteOne(PODS, { gracePeriodSeconds: 0 })],
  [1, deleteVolume],
  [1, removeFinalizers],
  [1, deleteNode],
  [1, removePeer],
  [1, purge],
  [1, restore],
  [1, scale],
  [1, labelClaims],
];
