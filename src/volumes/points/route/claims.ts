/** The way from a namespace to its volumes, and to the nodes that have them. */
import { isNotFound } from '../../../api/errors.js';
import type { KubeObject, Stored } from '../../../api/object.js';
import { isReady } from '../../../api/readiness.js';
import {
  LEASES,
  NODES,
  PERSISTENTVOLUMECLAIMS,
  PERSISTENTVOLUMES,
  STORAGECLASSES,
  type ResourceRef,
} from '../../../api/resource.js';
import {
  boundVolumeOf,
  classOfVolume,
  DIRECTORY,
  isSharedOverNfs,
  nodesOfVolume,
  SKEIN_DRIVER,
} from '../../../api/storage/claims.js';
import { copyStateOf, ownerLeaseOf } from '../../../api/storage/current-copies.js';
import { POINTS, pointsOf } from '../../../api/storage/points.js';
import type { PersistentVolume, PersistentVolumeClaim } from '../../../api/types/core-v1.js';
import type { Clock } from '../../../base/clock.js';
import type { Client } from '../../../client/client.js';
import type { NodeCalls } from '../../../client/node-calls/calls.js';

export interface ProjectDataDeps {
  readonly client: Client;
  readonly clock: Clock;
  readonly calls: NodeCalls;
}

export interface Scope extends ProjectDataDeps {
  readonly namespace: string;
  readonly mayCreateIn: (namespace: string) => boolean;
}

export interface Place {
  readonly volume: string;
  /** The node that writes to the volume, or did last. If that is not ready, one with a current copy. */
  readonly node: string;
  readonly isCopy: boolean;
  readonly isReady: boolean;
  readonly homes: readonly string[];
  readonly isShared: boolean;
}

export interface Located {
  readonly claim: Stored<PersistentVolumeClaim>;
  /** Undefined for a claim that can have no points. */
  readonly place?: Place;
  /** Why it gets no new points. */
  readonly refusal?: string | undefined;
}

export const find = <T extends KubeObject>(client: Client, resource: ResourceRef<T>, namespace: string, name: string) =>
  client.get(resource, namespace, name).catch((error: unknown) => {
    if (!isNotFound(error)) throw error;
    return undefined;
  });

function lackOf(volume: PersistentVolume | undefined): string | undefined {
  if (!volume) return 'it has no volume yet';
  if (volume.spec?.csi?.driver !== SKEIN_DRIVER) return "it is not on skein's storage";
  return volume.spec.csi.volumeAttributes?.[DIRECTORY] === 'true' ? 'it is a plain directory' : undefined;
}

/** A claim leads to a volume only if the volume names that very claim, so none of a former namespace is reached. */
export async function locate({ client, namespace }: Scope): Promise<Located[]> {
  const claims = (await client.list(PERSISTENTVOLUMECLAIMS, { namespace })).items;
  if (claims.length === 0) return [];
  const [classes, nodes, leases] = await Promise.all([
    client.list(STORAGECLASSES),
    client.list(NODES),
    client.list(LEASES, { namespace: 'kube-system' }),
  ]);
  const leaseByName = new Map(leases.items.map((lease) => [lease.metadata.name, lease]));
  const isUp = (name: string) => isReady(nodes.items.find(({ metadata }) => metadata.name === name));
  const located: Located[] = [];
  for (const claim of claims.filter(({ metadata }) => !metadata.deletionTimestamp)) {
    const named = claim.spec?.volumeName ? await find(client, PERSISTENTVOLUMES, '', claim.spec.volumeName) : undefined;
    const bound = boundVolumeOf(claim, () => named);
    const object = bound?.spec?.claimRef?.uid === claim.metadata.uid ? bound : undefined;
    const volume = object?.spec?.csi?.volumeHandle;
    const lack = lackOf(object) ?? (volume === object?.metadata.name ? undefined : 'its volume was made by hand');
    if (!object || volume === undefined || lack !== undefined) {
      located.push({ claim, refusal: lack });
      continue;
    }
    const { writer = '', current = [] } = copyStateOf(object, ownerLeaseOf(volume, leaseByName), isUp) ?? {};
    const node = isUp(writer) ? writer : (current[0] ?? writer);
    const storageClass = classes.items.find(({ metadata }) => metadata.name === classOfVolume(object));
    const choice = pointsOf(claim, storageClass);
    const off = choice.type === 'off' ? `its points are off; see the annotation ${POINTS}` : undefined;
    const place = {
      volume,
      node,
      isCopy: node !== writer,
      isReady: isUp(node),
      homes: nodesOfVolume(object),
      isShared: isSharedOverNfs(object),
    };
    const lost = place.isCopy ? `node ${writer} is not ready` : undefined;
    located.push({ claim, place, refusal: choice.type === 'invalid' ? choice.why : (off ?? lost) });
  }
  return located;
}
