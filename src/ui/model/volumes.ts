/** The sources of a pod's volumes, and how full the claimed ones are according to their node. */
import type { Pod } from '../../api/types/core-v1.js';

export interface PodVolume {
  readonly name: string;
  /** `ConfigMap page`, `empty at the start`, … */
  readonly text: string;
  /** The object behind it. */
  readonly source?: { readonly kind: 'ConfigMap' | 'Secret' | 'PersistentVolumeClaim'; readonly name: string };
  /** Where containers have it. */
  readonly paths: readonly string[];
}

type Volume = NonNullable<NonNullable<Pod['spec']>['volumes']>[number];

function sourceOf(volume: Volume): Pick<PodVolume, 'text' | 'source'> {
  const { persistentVolumeClaim: claim, configMap, secret, hostPath, emptyDir, nfs } = volume;
  if (claim) return { text: 'claim', source: { kind: 'PersistentVolumeClaim', name: claim.claimName } };
  if (configMap) return { text: 'ConfigMap', source: { kind: 'ConfigMap', name: configMap.name ?? '' } };
  if (secret) return { text: 'Secret', source: { kind: 'Secret', name: secret.secretName ?? '' } };
  if (hostPath) return { text: `the node's ${hostPath.path}` };
  if (nfs) return { text: `${nfs.server}:${nfs.path}` };
  if (emptyDir) return { text: emptyDir.medium === 'Memory' ? 'in memory, as long as the pod' : 'as long as the pod' };
  return { text: Object.keys(volume).find((key) => key !== 'name') ?? '' };
}

/** Lists a pod's volumes, except the service account token volume that every pod has. */
export function volumesOf({ spec }: Pod): PodVolume[] {
  const mounts = [...(spec?.initContainers ?? []), ...(spec?.containers ?? [])].flatMap(
    ({ volumeMounts }) => volumeMounts ?? [],
  );
  return (spec?.volumes ?? [])
    .filter(({ name }) => !name.startsWith('kube-api-access-'))
    .map((volume) => ({
      name: volume.name,
      ...sourceOf(volume),
      paths: [...new Set(mounts.filter(({ name }) => name === volume.name).map(({ mountPath }) => mountPath))],
    }));
}

export interface Fullness {
  readonly usedBytes: number;
  readonly capacityBytes: number;
}

/** The usage by claim name, from `kubelet_volume_stats_*` in a node's metrics. */
export function claimsFullness(metrics: string, namespace: string): ReadonlyMap<string, Fullness> {
  const found = new Map<string, Fullness>();
  const line = /^kubelet_volume_stats_(used|capacity)_bytes\{(.*)\} (\S+)/gm;
  for (const [, which, labels = '', value] of metrics.matchAll(line)) {
    const label = (name: string) => `,${labels}`.split(`,${name}="`)[1]?.split('"')[0];
    const claim = label('persistentvolumeclaim');
    if (claim === undefined || label('namespace') !== namespace) continue;
    const known = found.get(claim) ?? { usedBytes: 0, capacityBytes: 0 };
    found.set(claim, { ...known, [`${which}Bytes`]: Number(value) });
  }
  return found;
}
