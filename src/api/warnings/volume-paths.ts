/** Files of one volume that take each other's place: one is overwritten, or one is a folder that another needs as a file. */
import type { DeepReadonly } from '../object.js';
import type { Volume } from '../types/core-v1.js';

interface Placed {
  readonly path: string;
  /** Empty where the volume has a single source. */
  readonly source: string;
}

type Items = readonly { readonly path: string }[] | undefined;

const placed = (items: Items, source = ''): Placed[] =>
  (items ?? []).map(({ path }) => ({ path: path.replace(/(?<!\/)\/+$/, ''), source }));
const shown = ({ path, source }: Placed) => (source === '' ? `"${path}"` : `"${path}" (${source})`);
const overlap = (a: string, b: string) => `${a}/`.startsWith(`${b}/`) || `${b}/`.startsWith(`${a}/`);

function overlaps(files: readonly Placed[]): string[] {
  return files.flatMap((file, index) =>
    files
      .slice(0, index)
      .filter((other) => file.path !== '' && other.path !== '' && overlap(file.path, other.path))
      .map((other) => `${shown(file)} with ${shown(other)}`),
  );
}

type Source = NonNullable<NonNullable<DeepReadonly<Volume>['projected']>['sources']>[number];

function filesOf({ configMap, secret, downwardAPI, serviceAccountToken, clusterTrustBundle }: Source): Placed[] {
  if (configMap?.items) return placed(configMap.items, `ConfigMap "${configMap.name ?? ''}"`);
  if (secret?.items) return placed(secret.items, `Secret "${secret.name ?? ''}"`);
  if (downwardAPI?.items) return placed(downwardAPI.items, 'DownwardAPI');
  if (serviceAccountToken) return placed([serviceAccountToken], 'ServiceAccountToken');
  if (!clusterTrustBundle) return [];
  const { name, signerName = '' } = clusterTrustBundle;
  return placed([clusterTrustBundle], `ClusterTrustBundle "${name ?? signerName}"`);
}

export function overlapWarnings(volumes: readonly DeepReadonly<Volume>[]): string[] {
  return volumes.flatMap(({ name, configMap, secret, downwardAPI, projected }) => {
    const warn = (what: string, files: readonly Placed[]) =>
      overlaps(files).map((text) => `volume "${name}" (${what}): overlapping paths: ${text}`);
    const sources = projected?.sources ?? [];
    return [
      ...warn(`ConfigMap "${configMap?.name ?? ''}"`, placed(configMap?.items)),
      ...warn(`Secret "${secret?.secretName ?? ''}"`, placed(secret?.items)),
      ...warn('DownwardAPI', placed(downwardAPI?.items)),
      ...sources
        .filter((source) => Object.keys(source).length === 0)
        .map(() => `volume "${name}" (Projected) has no sources provided`),
      ...warn('Projected', sources.flatMap(filesOf)),
    ];
  });
}
