/**
 * A project directory that becomes a volume keeps its owner. The claim records that when it is made, so that an `up`
 * from another user's checkout replaces no pod. So a copied file gets an owner only where it needs one.
 */
import { posix } from 'node:path';
import { DIRECTORY_MARK, IMAGE_USER, OWNERS } from '../../api/skein/docker-annotations.js';
import { isRootUser } from '../../api/skein/image-settings.js';
import type { Context, Draft } from './draft.js';
import type { ProjectFile } from './project-files.js';

/** `root` is the directory that the claim represents. An import brings its own owners. */
export function noteOwner({ claims, files, options }: Context, claim: string, root: string, subPath = ''): void {
  if (claims.withData.has(claim) || options.importsDirectories) return;
  const owner = files.stat(posix.join(root, subPath))?.owner;
  if (owner !== undefined && owner !== '0:0') claims.ownersOf(claim).set(subPath, owner);
}

/**
 * Gives the files that not everybody may read to the user that the service runs as. If that is root or only known by
 * name, they keep an owner that can have been meant for the container. `directory` is where the files' paths begin.
 */
export function noteFileOwners(draft: Draft, volume: string, directory: string, copied: readonly ProjectFile[]): void {
  const { container, context, image, podAnnotations } = draft;
  // The node gives the whole copy to that user.
  if (container.securityContext?.runAsUser) return;
  const isRoot = container.securityContext?.runAsUser === 0;
  const user = isRoot ? '' : (podAnnotations[IMAGE_USER] ?? image?.settings?.User ?? '');
  const [, uid, gid = '0'] = /^(\d{1,9})(?::(\d{1,9}))?(?::|$)/.exec(user) ?? [];
  const uidAt = (path: string) => context.files.stat(path)?.owner?.split(':')[0];
  for (const { path, mode } of copied) {
    if (mode & 0o004 || posix.basename(path) === DIRECTORY_MARK) continue;
    const file = posix.join(directory, path);
    const isMeant = uidAt(file) !== '0' && (!isRootUser(user) || uidAt(file) !== uidAt(context.project.directory));
    const own = isMeant ? context.files.stat(file)?.owner : undefined;
    const owner = uid === undefined || isRootUser(user) ? own : `${uid}:${gid}`;
    if (owner !== undefined) draft.fileOwners.set(`${volume}/${path}`, owner);
  }
}

/** Call it when the pod has all its containers. */
export function addOwners({ pod, context, podAnnotations, fileOwners, guests }: Draft): void {
  const claims = new Map(
    pod.volumes?.map(({ name, persistentVolumeClaim }) => [name, persistentVolumeClaim?.claimName]),
  );
  const owners: (readonly [string, unknown])[] = [...(pod.initContainers ?? []), ...pod.containers]
    .flatMap(({ volumeMounts = [] }) => volumeMounts)
    .flatMap(({ name, subPath = '' }) => {
      const claim = claims.get(name);
      const owner = claim && context.claims.ownersOf(claim).get(subPath);
      return owner ? [[`${name}/${subPath}`, owner] as const] : [];
    });
  owners.push(...fileOwners, ...guests.flatMap((guest) => [...guest.fileOwners]));
  if (owners.length > 0) podAnnotations[OWNERS] = JSON.stringify(Object.fromEntries(owners));
}
