/** The sources of a pod's volumes. */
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
