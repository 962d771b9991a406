/** The project's files that a container sees, whether they are copied or merged into a claim. Pure. */
import { posix } from 'node:path';
import { FILE_PART } from '../../../api/skein/docker-annotations.js';
import { mergesOf } from '../../../api/skein/merged-files.js';
import type { Container, PodTemplateSpec } from '../../../api/types/core-v1.js';

export interface MountedFile {
  /** In the container. A large file has several entries, one for each part. */
  readonly path: string;
  readonly mode: number | undefined;
  /** Where its content is. */
  readonly object: { readonly kind: 'Secret' | 'ConfigMap'; readonly name: string; readonly key: string };
}

export function mountedFiles({ metadata = {}, spec }: PodTemplateSpec, container: Container): MountedFile[] {
  const merges = mergesOf(metadata);
  return (container.volumeMounts ?? []).flatMap(({ name, mountPath, subPath = '' }) => {
    const source = merges.find(({ target }) => target === name)?.source ?? name;
    const sources = spec?.volumes?.find((one) => one.name === source)?.projected?.sources ?? [];
    return sources.flatMap(({ secret, configMap }) => {
      const { name: objectName = '', items = [] } = secret ?? configMap ?? {};
      return items.flatMap(({ key, mode, path: part }): MountedFile[] => {
        const [path = ''] = part.split(FILE_PART, 1);
        if (subPath && !`${path}/`.startsWith(`${subPath}/`)) return [];
        const object = { kind: secret ? 'Secret' : 'ConfigMap', name: objectName, key } as const;
        return [{ path: posix.join(mountPath, path.slice(subPath.length)), mode, object }];
      });
    });
  });
}
