/**
 * Anonymous volumes and the image's `VOLUME`s. Docker keeps both when it replaces a container, so they are kept in
 * claims.
 */
import { posix } from 'node:path';
import { FILLED_VOLUMES } from '../../api/skein/docker-annotations.js';
import { anonymousClaimName, anonymousDirectory } from '../../api/storage/container-data.js';
import { attach, isMounted, outlivesPod, pathBelow, type Placement } from './attach.js';
import type { Draft } from './draft.js';
import type { Field } from './field.js';

export const REPLICA = 'SKEIN_REPLICA';

export const anonymousClaimOf = ({ key }: Pick<Draft, 'key'>): string => anonymousClaimName(key);

/** The innermost mount around `path`, if the container can write to it and it outlives the pod. */
function parentOf({ container, pod }: Draft, path: string) {
  const [mount] = (container.volumeMounts ?? [])
    .filter(({ mountPath }) => pathBelow(mountPath, path) !== undefined)
    .toSorted((a, b) => b.mountPath.length - a.mountPath.length);
  const volume = pod.volumes?.find(({ name }) => name === mount?.name);
  if (!mount || !volume || mount.readOnly || !outlivesPod(volume)) return undefined;
  const subPath = posix.join(mount.subPath ?? mount.subPathExpr ?? '', posix.relative(mount.mountPath, path));
  return { mount, subPath, claim: volume.persistentVolumeClaim?.claimName };
}

/** Below a replica's directory. A `VOLUME` keeps its first one, and a new one shows what was written there before. */
function directoryOf(draft: Draft, path: string, isImageVolume: boolean): string {
  const claim = anonymousClaimOf(draft);
  const noted = draft.context.claims.imageVolumesOf(draft.key).find((one) => one.claim === claim && one.path === path);
  if (noted) return noted.directory;
  const parent = isImageVolume ? parentOf(draft, path) : undefined;
  return parent?.claim === claim ? parent.subPath.replace(/^[^/]*\//, '') : anonymousDirectory(path);
}

/**
 * One claim has all of a service's anonymous volumes, in a directory for each replica. Returns the name of the pod's
 * volume.
 */
export function attachAnonymous(draft: Draft, field: Field, placement: Placement, options?: Field): string {
  const { mountPath } = placement;
  const { mode, replicas, isJob, order } = draft.run;
  const { claims } = draft.context;
  const claimName = anonymousClaimOf(draft);
  const startsFirst = order === 'start-first' && !claims.withData.has(claimName);
  if (mode === 'global' || (replicas > 1 && (isJob || startsFirst))) {
    field.warnOfData(
      `what is written to ${mountPath} is lost when a pod is replaced, because these replicas have no lasting identity; mount a named volume there`,
    );
    options?.skip();
    return attach(draft, { emptyDir: {} }, placement);
  }
  claims.use(claimName, `the anonymous volumes of ${draft.key}`, draft.key, options);
  draft.unnamedPaths.push(mountPath);
  const isImageVolume = draft.image?.settings?.Volumes.includes(mountPath) === true;
  const directory = directoryOf(draft, mountPath, isImageVolume);
  if (isImageVolume) claims.noteImageVolume(claimName, { service: draft.key, path: mountPath, directory });
  const source = { persistentVolumeClaim: { claimName } };
  if (replicas <= 1) return attach(draft, source, { ...placement, subPath: `0/${directory}` });
  // Only a StatefulSet numbers its pods.
  draft.isExclusive = true;
  const env = (draft.container.env ??= []);
  const fieldRef = { fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']" };
  if (!env.some(({ name }) => name === REPLICA)) env.push({ name: REPLICA, valueFrom: { fieldRef } });
  return attach(draft, source, { ...placement, subPathExpr: `$(${REPLICA})/${directory}` });
}

/**
 * A new `VOLUME` inside a mounted volume stays in that one. Docker would hide it behind an anonymous volume, which
 * surprises most users, and the containerd runtime has always written it there.
 */
function attachImageVolume(draft: Draft, mountPath: string): string {
  const { key, context, container } = draft;
  const [image, own, parent] = [draft.service.get('image'), anonymousClaimOf(draft), parentOf(draft, mountPath)];
  const noted = context.claims.imageVolumesOf(key).filter(({ path }) => path === mountPath);
  const isAnonymous = noted.some(({ claim }) => claim === own);
  if (!parent || parent.claim === own) {
    if (noted[0] && !isAnonymous) {
      throw image.error(
        `its VOLUME ${mountPath} is in the claim ${noted[0].claim}, which is no longer mounted around it; ` +
          `mount that again, or add ${mountPath} to volumes to start with an empty directory`,
      );
    }
    return attachAnonymous(draft, image, { mountPath });
  }
  const { mount, subPath, claim } = parent;
  if (isAnonymous) {
    image.warn(`its VOLUME ${mountPath} stays in the claim ${own}, and is not part of the mount at ${mount.mountPath}`);
    return attachAnonymous(draft, image, { mountPath });
  }
  if (claim !== undefined) context.claims.noteImageVolume(claim, { service: key, path: mountPath, directory: subPath });
  else {
    image.warn(
      `its VOLUME ${mountPath} is kept in the mount at ${mount.mountPath}, and does not get the image's files`,
    );
  }
  if (claim !== undefined && !context.claims.isOwn(claim)) {
    image.warn(
      `its VOLUME ${mountPath} is kept in the external volume ${claim}, and starts empty if that mount is removed`,
    );
  }
  draft.unnamedPaths.push(mountPath);
  container.volumeMounts?.push({ name: mount.name, mountPath, subPath });
  return mount.name;
}

/** Without its image's settings, a service would start with empty directories in place of its earlier `VOLUME`s. */
function refuseUnmounted(draft: Draft): void {
  const { claims, options } = draft.context;
  if (!options.knownImages || options.isDryRun) return;
  const [own, noted] = [anonymousClaimOf(draft), claims.imageVolumesOf(draft.key)];
  const refusal = (claim: string, data: string, mounted: string) =>
    draft.service
      .get('image')
      .error(
        `the image could not be read, and the claim ${claim} has ${data}, which would not be mounted; ` +
          `try again when a machine of this release can run the service and you may create pods, or ${mounted}`,
      );
  const missing = noted.find(({ path }) => !isMounted(draft, path));
  if (missing) {
    const { claim, path, directory } = missing;
    const advice = claim === own ? `add ${path} to volumes` : `mount its directory ${directory} at ${path}`;
    throw refusal(claim, `the data of ${path}`, advice);
  }
  if (claims.withData.has(own) && draft.unnamedPaths.length === 0 && noted.every(({ claim }) => claim !== own))
    throw refusal(own, 'data of this service', 'list its paths in volumes, or delete the claim');
}

/** Runs after all other mounts are added, because they replace a `VOLUME` at the same path. */
export function addImageVolumes(draft: Draft): void {
  const declared = draft.image?.settings?.Volumes;
  if (!declared) return refuseUnmounted(draft);
  // A new image may declare a directory around an earlier VOLUME in its place, and expect the data there.
  const inner = draft.context.claims
    .imageVolumesOf(draft.key)
    .filter(({ claim }) => claim === anonymousClaimOf(draft))
    .map(({ path }) => path)
    .filter((path) => declared.some((outer) => pathBelow(outer, path) !== undefined));
  for (const mountPath of [...declared, ...inner].sort()) {
    if (isMounted(draft, mountPath) || /^\/(dev|proc|sys)(\/|$)/.test(mountPath)) continue;
    const name = attachImageVolume(draft, mountPath);
    draft.annotate(FILLED_VOLUMES, mountPath.includes(',') ? name : `${name}:${mountPath}`);
  }
}
