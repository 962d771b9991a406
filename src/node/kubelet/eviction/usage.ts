/** The resource usage and requests of a node's pods, on which evictions are decided. */
import { annotatedList, COPIED_VOLUMES } from '../../../api/skein/docker-annotations.js';
import { parseQuantity } from '../../../api/quantity.js';
import type { Pod } from '../../../api/types/core-v1.js';
import { podRequests } from '../../../api/quota/pod-resources.js';
import { sum } from './kernel-files.js';

export interface ContainerUse {
  readonly memoryBytes: number;
  /** Written into the container's own file system. */
  readonly writtenBytes: number;
  readonly logBytes: number;
}

export interface PodUse {
  /** The usage by container name. */
  readonly containers: ReadonlyMap<string, ContainerUse>;
  /** Bytes of each `emptyDir` on disk, by the volume's name. */
  readonly volumes: ReadonlyMap<string, number>;
  /** The number of processes or inodes, where that was asked for. */
  readonly count?: number;
}

export const diskOf = ({ writtenBytes, logBytes }: ContainerUse): number => writtenBytes + logBytes;

export function podMemory({ containers }: PodUse): number {
  return sum([...containers.values()].map(({ memoryBytes }) => memoryBytes));
}

export function podDisk({ containers, volumes }: PodUse): number {
  return sum([...containers.values()].map(diskOf)) + sum([...volumes.values()]);
}

export function requested({ spec }: Pod, resource: 'memory' | 'ephemeral-storage'): number {
  return podRequests(spec).get(resource)?.value ?? 0;
}

/** Volumes whose content counts as the pod's: `emptyDir` on disk, and the writable copies that are kept beside them. */
export function diskVolumes(pod: Pod): string[] {
  const copied = annotatedList(pod.metadata, COPIED_VOLUMES);
  return (pod.spec?.volumes ?? []).flatMap(({ name, emptyDir, projected }) =>
    (emptyDir && (emptyDir.medium ?? '') === '') || (projected && copied.includes(name)) ? [name] : [],
  );
}

/** True when something in the pod's specification can be broken by what it writes. */
export function hasDiskLimit(pod: Pod): boolean {
  const containers = [...(pod.spec?.initContainers ?? []), ...(pod.spec?.containers ?? [])];
  return (
    (pod.spec?.volumes ?? []).some(
      ({ emptyDir }) => emptyDir?.sizeLimit !== undefined && emptyDir.medium !== 'Memory',
    ) || containers.some(({ resources }) => resources?.limits?.['ephemeral-storage'] !== undefined)
  );
}

export const bytesOf = (quantity: string | number): number => parseQuantity(quantity).value;
