/**
 * A project directory that becomes a volume keeps its owner. The claim records that when it is made, so that an `up`
 * from another user's checkout replaces no pod.
 */
import { posix } from 'node:path';
import { OWNERS } from '../../api/skein/docker-annotations.js';
import type { Context, Draft } from './draft.js';

/** `root` is the directory that the claim represents. An import brings its own owners. */
export function noteOwner({ claims, files, options }: Context, claim: string, root: string, subPath = ''): void {
  if (claims.withData.has(claim) || options.importsDirectories) return;
  const owner = files.stat(posix.join(root, subPath))?.owner;
  if (owner !== undefined && owner !== '0:0') claims.ownersOf(claim).set(subPath, owner);
}

/** Call it when the pod has all its containers. */
export function addOwners({ pod, context, podAnnotations }: Draft): void {
  const claims = new Map(
    pod.volumes?.map(({ name, persistentVolumeClaim }) => [name, persistentVolumeClaim?.claimName]),
  );
  const owners = [...(pod.initContainers ?? []), ...pod.containers]
    .flatMap(({ volumeMounts = [] }) => volumeMounts)
    .flatMap(({ name, subPath = '' }) => {
      const claim = claims.get(name);
      const owner = claim && context.claims.ownersOf(claim).get(subPath);
      return owner ? [[`${name}/${subPath}`, owner] as const] : [];
    });
  if (owners.length > 0) podAnnotations[OWNERS] = JSON.stringify(Object.fromEntries(owners));
}
