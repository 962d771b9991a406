/** Finds what a restore is to replace, and where the new data can wait beside the old. It changes nothing. */
import type { Manifest, StoredBackup } from '../../../api/backups/catalog.js';
import { claimClassifier } from '../../../api/backups/contents.js';
import { planNamespace, type PlannedObject } from '../../../api/backups/namespace-plan.js';
import {
  BackupError,
  BACKUPRESTORES,
  isFinished,
  type BackupRestore,
  type Part,
  type Replaced,
  type Successor,
} from '../../../api/backups/resources.js';
import type { Stored } from '../../../api/object.js';
import { storageClassOf } from '../../../api/quota/usage.js';
import {
  LEASES,
  NODES,
  PERSISTENTVOLUMECLAIMS,
  PERSISTENTVOLUMES,
  PODS,
  STORAGECLASSES,
} from '../../../api/resource.js';
import {
  allowsNode,
  boundVolumeOf,
  claimNamesOf,
  DIRECTORY,
  requestOf,
  SKEIN_DRIVER,
} from '../../../api/storage/claims.js';
import { copyStateOf, ownerLeaseOf } from '../../../api/storage/current-copies.js';
import { isReclaimedByDeletion } from '../../../api/storage/reclaim.js';
import { stagedName } from '../../../api/storage/staging.js';
import type { PersistentVolume, PersistentVolumeClaim } from '../../../api/types/core-v1.js';
import type { Client } from '../../../client/client.js';
import { isPodTerminated } from '../../../control/controllers/pod-state.js';
import type { OpenTarget } from './actions.js';
import { holdsVolumes } from './claim-plan.js';
import { firstFew } from './clean-up.js';
import { concerns } from './object-restore.js';
import { asClaimAdvice, pathsToLoad, pathText } from './path-restore.js';
import { isOfWorkload, uses } from './replacement.js';

export interface ChosenBackup {
  readonly target: OpenTarget;
  readonly backup: StoredBackup;
  readonly manifest: Manifest;
}

const partOf = ({ snapshot, file, bytes, sha256 }: Part): Part => ({ snapshot, file, bytes, sha256 });

/** Throws {@link BackupError} if the data cannot be replaced. */
export async function planReplacement(client: Client, restore: Stored<BackupRestore>, chosen: ChosenBackup) {
  const { spec, metadata } = restore;
  const { namespace = '', claim } = spec;
  const { target, backup, manifest } = chosen;
  await refuseOthers(client, restore);
  const paths = (await pathsToLoad(client, manifest, namespace)).filter(
    (one) => claim === undefined || claim === one.saved.claim,
  );
  const stored = await target.objectsOf(backup, (one) => concerns(one, namespace));
  const saved = planNamespace(stored, manifest, metadata.name, spec).objects.filter(
    ({ volume }) => volume && !paths.some((one) => one.saved.claim === volume.claim),
  );
  if (saved.length + paths.length === 0)
    throw new BackupError(`backup ${manifest.id} has no data to replace this with`);
  for (const { saved: path } of paths.filter(({ isReachable }) => !isReachable))
    throw new BackupError(`${pathText(path)}: the node is not ready; ${asClaimAdvice(path, manifest.id)}`);
  for (const { saved: path, neighbour } of paths)
    if (neighbour !== undefined)
      throw new BackupError(
        `${pathText(path)}: pod ${neighbour} uses it too. Stop that first, or replace single claims`,
      );
  const volumes = (await client.list(PERSISTENTVOLUMES)).items;
  const dataOf = claimClassifier(volumes);
  const present = (await client.list(PERSISTENTVOLUMECLAIMS, { namespace })).items.filter(
    (one) => (claim ?? one.metadata.name) === one.metadata.name && dataOf(one) !== 'transient',
  );
  const claims = present.filter((one) => saved.some(({ volume }) => volume?.claim === one.metadata.name));
  for (const { metadata: foreign } of claims.filter((one) => dataOf(one) === 'foreign'))
    throw new BackupError(`the claim ${foreign.name} is on storage that has no trash: delete it yourself first`);
  const ofPaths = paths.map(
    ({ saved: one }) =>
      ({ claim: one.claim, part: partOf(one), way: 'staged', node: one.node, path: one.path }) as const,
  );
  const successors = [...ofPaths, ...(await successorsOf(client, namespace, saved, claims, volumes))];
  const replaced: Replaced = {
    claims: claims.map(({ metadata: { name, uid } }) => ({ name, uid })),
    paths: paths.map(({ saved: path }) => path),
    loaded: [],
    stopped: [],
    successors: successors.map((one, index) => ({ ...one, name: stagedName(metadata.uid, index) })),
  };
  await refuseBarePods(client, namespace, replaced);
  const left = present.filter((one) => !claims.includes(one)).map((one) => one.metadata.name);
  return {
    replaced,
    warnings: left.map((name) => `claim ${name} is left as it is: the backup does not have its data`),
  };
}

async function refuseOthers(client: Client, { spec, metadata }: Stored<BackupRestore>): Promise<void> {
  const other = (await client.list(BACKUPRESTORES)).items.find(
    (one) =>
      one.metadata.uid !== metadata.uid &&
      one.status?.phase !== undefined &&
      !isFinished(one) &&
      (one.spec.toNamespace ?? one.spec.namespace ?? spec.namespace) === spec.namespace,
  );
  if (other) throw new BackupError(`the restore ${other.metadata.name} is not finished: wait for it, or delete it`);
}

async function refuseBarePods(client: Client, namespace: string, replaced: Replaced): Promise<void> {
  const names = (await client.list(PODS, { namespace })).items
    .filter((pod) => !isPodTerminated(pod) && !isOfWorkload(pod) && uses(pod.spec, replaced))
    .map((pod) => pod.metadata.name);
  if (names.length > 0)
    throw new BackupError(
      `pods that skein cannot stop and start again use the data: delete ${firstFew(names, ', ')} first`,
    );
}

/** New data is staged on the node that writes today's, if pods can go on there. */
async function successorsOf(
  client: Client,
  namespace: string,
  saved: readonly PlannedObject[],
  claims: readonly PersistentVolumeClaim[],
  volumes: readonly PersistentVolume[],
): Promise<Omit<Successor, 'name'>[]> {
  const classes = (await client.list(STORAGECLASSES)).items;
  const nodes = (await client.list(NODES)).items.filter((one) => holdsVolumes(one) && !one.spec?.unschedulable);
  const { items } = await client.list(LEASES, { namespace: 'kube-system' });
  // Such a pod may be unable to run where today's data is.
  const pods = (await client.list(PODS, { namespace })).items;
  const stranded = new Set(pods.filter((pod) => !pod.spec?.nodeName && !isPodTerminated(pod)).flatMap(claimNamesOf));
  const leases = new Map(items.map((lease) => [lease.metadata.name, lease]));
  return saved.flatMap(({ object, managers, volume: data }): Omit<Successor, 'name'>[] => {
    if (!data) return [];
    const later = { claim: data.claim, part: partOf(data), way: 'later', object, managers } as const;
    const claim = claims.find(({ metadata }) => metadata.name === data.claim);
    const volume = claim && boundVolumeOf(claim, (name) => volumes.find(({ metadata }) => metadata.name === name));
    const handle = volume?.spec?.csi?.volumeHandle;
    if (!volume || handle === undefined) return [later];
    const wanted = object as PersistentVolumeClaim;
    const className = storageClassOf(wanted);
    const storageClass = classes.find(({ metadata }) => metadata.name === className);
    if (storageClass?.provisioner !== SKEIN_DRIVER)
      throw new BackupError(`the claim ${data.claim} needs skein's storage class "${className}", which does not exist`);
    const writer = copyStateOf(volume, ownerLeaseOf(handle, leases), () => true)?.writer;
    const node = nodes.find(({ metadata }) => metadata.name === writer && allowsNode(storageClass, metadata.labels));
    if (!node || stranded.has(data.claim)) return [later];
    return [
      {
        ...later,
        way: 'staged',
        node: node.metadata.name,
        ...(isReclaimedByDeletion(volume) && { old: handle }),
        volumeBytes: requestOf(wanted).value,
        isDirectory: storageClass.parameters?.[DIRECTORY] === 'true',
      },
    ];
  });
}
