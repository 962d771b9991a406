/** Says when an update leaves data behind. The claim stays, but its service would start empty without a word. */
import type { KubeObject } from '../../api/object.js';
import type { PodSpec } from '../../api/types/core-v1.js';
import type { Context } from './draft.js';

const claimsOf = ({ spec }: KubeObject): string[] =>
  ((spec as { template?: { spec?: PodSpec } } | undefined)?.template?.spec?.volumes ?? []).flatMap(
    (one) => one.persistentVolumeClaim?.claimName ?? [],
  );

/** `workloads` has the new workload of each service, by the service's name in the files. */
export function warnOfDroppedClaims(
  { root, claims, options }: Context,
  workloads: ReadonlyMap<string, KubeObject>,
): void {
  const used = new Set([...workloads.values()].flatMap(claimsOf));
  for (const [key, { metadata }] of workloads) {
    const live = (options.existing ?? []).filter((one) => one.metadata.name === metadata.name);
    for (const claim of new Set(live.flatMap(claimsOf))) {
      if (used.has(claim) || !claims.withData.has(claim)) continue;
      root
        .get('services')
        .get(key)
        .warnOfData(`it no longer mounts the volume ${claim}; that keeps its data, which no other volume gets`);
    }
  }
}
