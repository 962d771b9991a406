/**
 * A project directory that becomes a volume keeps its owner. The claim records that when it is made, so that an `up`
 * from another user's checkout replaces no pod. So a copied file gets an owner only where it needs one.
 */
import { posix } from 'node:path';
import { DIRECTORY_MARK, IMAGE_USER, OWNERS } from '../../api/skein/docker-annotations.js';
import { isRootUser } from '../../api/skein/image-settings.js';
import type { Context, Draft } from './draft.js';
import { placeOf, type Location } from './project-directories.js';
import type { ProjectFile } from './project-files.js';

/** An import brings its own owners. */
export function noteOwner(
  { claims, files, options }: Context,
  { claimName, root, base, subPath = '' }: Location,
): void {
  if (claims.withData.has(claimName) || (options.importsDirectories && !base)) return;
  const owner = files.stat(posix.join(root, subPath))?.owner;
  if (owner !== undefined && owner !== '0:0') claims.ownersOf(claimName).set(placeOf({ base, subPath }), owner);
}

function userOf({ container, image, podAnnotations }: Draft) {
  const isRoot = container.securityContext?.runAsUser === 0;
  const user = isRoot ? '' : (podAnnotations[IMAGE_USER] ?? image?.settings?.User ?? '');
  const [, uid, gid = '0'] = /^(\d{1,9})(?::(\d{1,9}))?(?::|$)/.exec(user) ?? [];
  return { isRoot: isRootUser(user), numeric: uid === undefined || isRootUser(user) ? undefined : `${uid}:${gid}` };
}

/**
 * The owners of the files that not everybody may read: the user that the service runs as. If that is root or only known
 * by name, they keep an owner that can have been meant for the container. `directory` is where the files' paths begin.
 */
function privateOwners(draft: Draft, directory: string, all: readonly ProjectFile[]) {
  const { files, project } = draft.context;
  const { isRoot, numeric } = userOf(draft);
  const uidAt = (path: string) => files.stat(path)?.owner?.split(':')[0];
  return all
    .filter(({ path, mode }) => !(mode & 0o004) && posix.basename(path) !== DIRECTORY_MARK)
    .map(({ path }) => {
      const file = posix.join(directory, path);
      const isMeant = uidAt(file) !== '0' && (!isRoot || uidAt(file) !== uidAt(project.directory));
      return { path, owner: numeric ?? (isMeant ? files.stat(file)?.owner : undefined) };
    });
}

export function noteFileOwners(draft: Draft, volume: string, directory: string, copied: readonly ProjectFile[]): void {
  // The node gives the whole copy to that user.
  if (draft.container.securityContext?.runAsUser) return;
  for (const { path, owner } of privateOwners(draft, directory, copied))
    if (owner !== undefined) draft.fileOwners.set(`${volume}/${path}`, owner);
}

/** A private secret or config belongs to the service's user. If that is root or a name, it keeps its `owner`. */
export function noteGrantOwner(draft: Draft, path: string, owner: string | undefined): void {
  const { runAsUser, runAsGroup = 0 } = draft.container.securityContext ?? {};
  const user = runAsUser ? `${runAsUser}:${runAsGroup}` : (userOf(draft).numeric ?? owner);
  if (user !== undefined) draft.fileOwners.set(path, user);
}

/** The service must be able to write to the files in a claim, so they are its user's, or else their directory's. */
export function noteMergedOwners(
  draft: Draft,
  volume: string,
  location: Location,
  files: readonly ProjectFile[],
): void {
  if (draft.container.securityContext?.runAsUser) return;
  const { claimName, root, base } = location;
  const usual = userOf(draft).numeric ?? draft.context.claims.ownersOf(claimName).get(base);
  if (typeof usual === 'string') draft.fileOwners.set(`${volume}/`, usual);
  for (const { path, owner = '0:0' } of privateOwners(draft, root, files))
    if (owner !== (usual ?? '0:0')) draft.fileOwners.set(`${volume}/${posix.join(base, path)}`, owner);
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
