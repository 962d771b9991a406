/**
 * The storage classes that every cluster has. A deleted one is recreated; to use another default, mark that class as
 * the default.
 */
import { DEFAULT_CLASS_ANNOTATIONS, newestDefault } from '../../../api/default-object.js';
import type { Stored } from '../../../api/object.js';
import { DIRECTORY, SKEIN_DRIVER } from '../../../api/storage/claims.js';
import { ASYNC_CLASS, MAX_LOSS } from '../../../api/storage/max-loss.js';
import type { StorageClass } from '../../../api/types/storage-v1.js';
import { dns1123Subdomain } from '../../../api/names.js';
import { ALIAS_OF, ALIASES, aliasesOf } from '../../../api/skein/class-aliases.js';

const skeinClass = (
  name: string,
  annotations: Record<string, string>,
  parameters: Record<string, string>,
): StorageClass => ({
  apiVersion: 'storage.k8s.io/v1',
  kind: 'StorageClass',
  metadata: { name, annotations },
  provisioner: SKEIN_DRIVER,
  parameters,
  reclaimPolicy: 'Delete',
  volumeBindingMode: 'WaitForFirstConsumer',
  allowVolumeExpansion: true,
});

const STORAGE_CLASSES: readonly StorageClass[] = [
  skeinClass('skein-local', { 'storageclass.kubernetes.io/is-default-class': 'true' }, {}),
  skeinClass('skein-replicated', {}, { copies: '1', syncSeconds: '5' }),
  skeinClass(ASYNC_CLASS, {}, { copies: '1', syncSeconds: '5', [MAX_LOSS]: '60' }),
  skeinClass('skein-directory', {}, { [DIRECTORY]: 'true' }),
];

/** A copy of each of skein's classes under each of its aliases. */
export const aliasClasses = (classes: readonly Stored<StorageClass>[]): StorageClass[] =>
  classes
    .filter(({ provisioner }) => provisioner === SKEIN_DRIVER)
    .flatMap((original) =>
      aliasesOf(original)
        .filter((name) => dns1123Subdomain(name).length === 0)
        .map((name) => ({
          ...original,
          metadata: { name, annotations: { [ALIAS_OF]: original.metadata.name } },
        })),
    );

/** The newest default wins, so a class that is created beside another default does not claim to be one. */
export function wantedClasses(present: readonly Stored<StorageClass>[]): StorageClass[] {
  const isTaken = newestDefault(present, DEFAULT_CLASS_ANNOTATIONS) !== undefined;
  const own = STORAGE_CLASSES.map((one) =>
    isTaken ? { ...one, metadata: { ...one.metadata, annotations: {} } } : one,
  );
  return [...own, ...aliasClasses(present)];
}

/** Upstream's message, with advice for the class that manifests from k3s name. */
export function missingClassText(name: string): string {
  const text = `storageclass.storage.k8s.io "${name}" not found`;
  const command = `kubectl annotate storageclass skein-local ${ALIASES}=${name}`;
  return name === 'local-path' ? `${text}; to use skein-local under that name, run: ${command}` : text;
}
