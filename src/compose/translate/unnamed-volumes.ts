/**
 * Anonymous volumes and the image's `VOLUME`s. Docker keeps both when it replaces a container, so they are kept in
 * claims.
 */
import { posix } from 'node:path';
import { FILLED_VOLUMES } from '../../api/docker-annotations.js';
import { attach, isMounted, outlivesPod, pathBelow, type Placement } from './attach.js';
import type { Draft } from './draft.js';
import type { Field } from './field.js';
import { objectName, shortHash } from './names.js';

const REPLICA = 'SKEIN_REPLICA';

/**
 * One claim has all of a service's anonymous volumes, in a directory for each replica. Returns the name of the pod's
 * volume.
 */
export function attachAnonymous(draft: Draft, field: Field, placement: Placement, options?: Field): string {
  const { mountPath } = placement;
  const { mode, replicas, isJob, order } = draft.run;
  if (mode === 'global' || (replicas > 1 && (isJob || order === 'start-first'))) {
    field.warnOfData(
      `what is written to ${mountPath} is lost when a pod is replaced, because these replicas have no lasting identity; mount a named volume there`,
    );
    options?.skip();
    return attach(draft, { emptyDir: {} }, placement);
  }
  const claimName = objectName(`${draft.key}-anonymous`);
  draft.context.claims.use(claimName, `the anonymous volumes of ${draft.key}`, draft.key, options);
  draft.unnamedPaths.push(mountPath);
  const directory = `${objectName(mountPath)}-${shortHash(mountPath)}`;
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
 * A `VOLUME` inside a mounted volume stays in that one. Docker would hide it behind an anonymous volume, which
 * surprises most users, and the containerd runtime has always written it there.
 */
function attachInParent(draft: Draft, mountPath: string): string | undefined {
  const { container, pod, service } = draft;
  const [parent] = (container.volumeMounts ?? [])
    .filter((mount) => pathBelow(mount.mountPath, mountPath) !== undefined)
    .toSorted((a, b) => b.mountPath.length - a.mountPath.length);
  const volume = pod.volumes?.find(({ name }) => name === parent?.name);
  if (!parent || !volume || parent.readOnly || parent.subPathExpr || !outlivesPod(volume)) return undefined;
  const subPath = posix.join(parent.subPath ?? '', posix.relative(parent.mountPath, mountPath));
  if (!volume.persistentVolumeClaim) {
    service
      .get('image')
      .warnOfData(
        `its VOLUME ${mountPath} is kept in the mount at ${parent.mountPath}, and does not get the image's files`,
      );
  }
  draft.unnamedPaths.push(mountPath);
  container.volumeMounts?.push({ name: parent.name, mountPath, subPath });
  return parent.name;
}

/** After all other mounts: they take the place of a `VOLUME` at the same path. */
export function addImageVolumes(draft: Draft): void {
  const { service } = draft;
  for (const mountPath of draft.image?.settings?.Volumes ?? []) {
    if (isMounted(draft, mountPath) || /^\/(dev|proc|sys)(\/|$)/.test(mountPath)) continue;
    const name = attachInParent(draft, mountPath) ?? attachAnonymous(draft, service.get('image'), { mountPath });
    draft.annotate(FILLED_VOLUMES, mountPath.includes(',') ? name : `${name}:${mountPath}`);
  }
}
