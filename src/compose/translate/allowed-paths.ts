/** In a namespace that may use only certain directories of the machines, a path inside one is mounted through it. */
import { posix } from 'node:path';
import { allowsPath, isOnlyRead } from '../../api/skein/machine-access.js';
import { pathBelow } from './attach.js';
import type { Draft } from './draft.js';

/** Call it when the pod has all its containers. */
export function mountThroughAllowedPaths({ pod, context }: Draft): void {
  const allowed = context.exposure.access?.paths ?? [];
  const containers = [...(pod.initContainers ?? []), ...pod.containers];
  for (const volume of pod.volumes ?? []) {
    if (!volume.hostPath) continue;
    const path = posix.resolve(volume.hostPath.path);
    const isReadOnly = isOnlyRead(volume.name, containers);
    const [root] = allowed
      .map((one) => one.path)
      .filter((one) => one === path || pathBelow(one, path) !== undefined)
      .filter((one) => allowsPath(allowed, { path: one, isReadOnly }))
      .sort((a, b) => b.length - a.length);
    if (root === undefined) continue;
    volume.hostPath = { path: root };
    const below = pathBelow(root, path);
    if (below === undefined) continue;
    for (const mount of containers.flatMap(({ volumeMounts = [] }) => volumeMounts))
      if (mount.name === volume.name) mount.subPath = posix.join(below, mount.subPath ?? '');
  }
}
