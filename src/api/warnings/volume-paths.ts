/**
 * Files of one volume that take each other's place: one is overwritten, or one is a folder that another needs as a
 * file.
 */
import { compareText } from '../../base/text-order.js';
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

/**
 * The most overlaps that are reported in the paths of one volume. A thousand files at one path are half a million
 * pairs, and a response has room for a few dozen warnings.
 */
const MAX_OVERLAPS = 64;

function overlaps(files: readonly Placed[]): string[] {
  const sorted = files
    .flatMap((file, index) => (file.path === '' ? [] : [{ file, index, folder: `${file.path}/` }]))
    .sort((a, b) => compareText(a.folder, b.folder));
  type Entry = (typeof sorted)[number];
  const pairs: (readonly [later: Entry, earlier: Entry])[] = [];
  // In this order, a folder's contents come right after the folder.
  const enclosing: Entry[] = [];
  for (const entry of sorted) {
    if (pairs.length >= MAX_OVERLAPS) break;
    while (!entry.folder.startsWith(enclosing.at(-1)?.folder ?? '')) enclosing.pop();
    for (const other of enclosing) pairs.push(entry.index > other.index ? [entry, other] : [other, entry]);
    enclosing.push(entry);
  }
  return pairs
    .sort((a, b) => a[0].index - b[0].index || a[1].index - b[1].index)
    .slice(0, MAX_OVERLAPS)
    .map(([later, earlier]) => `${shown(later.file)} with ${shown(earlier.file)}`);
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
