/** How full claims are, as their nodes report it in `kubelet_volume_stats_*`. Pure. */
import type { VolumeSummary } from './volumes.js';

export interface Fullness {
  readonly usedBytes: number;
  readonly capacityBytes: number;
}

export const metricsPathOf = (node: string): string => `/api/v1/nodes/${encodeURIComponent(node)}/proxy/metrics`;

/** The claims in one node's metrics, by `NAMESPACE/NAME`. */
export function claimsFullness(metrics: string): ReadonlyMap<string, Fullness> {
  const found = new Map<string, Fullness>();
  const line = /^kubelet_volume_stats_(used|capacity)_bytes\{(.*)\} (\S+)/gm;
  for (const [, which, labels = '', value] of metrics.matchAll(line)) {
    const label = (name: string) => `,${labels}`.split(`,${name}="`)[1]?.split('"')[0];
    const key = `${label('namespace')}/${label('persistentvolumeclaim')}`;
    const known = found.get(key) ?? { usedBytes: 0, capacityBytes: 0 };
    if (Number.isFinite(Number(value))) found.set(key, { ...known, [`${which}Bytes`]: Number(value) });
  }
  return found;
}

/** The nodes whose metrics have these volumes. */
export const nodesToAsk = (volumes: readonly VolumeSummary[]): string[] =>
  [...new Set(volumes.flatMap(({ node, hasClaim }) => (hasClaim && node ? [node] : [])))].sort();

/** Only the node that has the volume now counts: another may still report what it had before a failover. */
export const usedBytesOf = (
  { node = '', namespace, name, hasClaim }: VolumeSummary,
  byNode: ReadonlyMap<string, ReadonlyMap<string, Fullness> | undefined>,
): number | undefined => (hasClaim ? byNode.get(node)?.get(`${namespace}/${name}`)?.usedBytes : undefined);
