/**
 * How the kubelet asks for a pod's devices and for its runtime handler. `node/devices` implements {@link PodDevices}.
 */
import type { Stored } from '../../api/object.js';
import { isNotFound } from '../../api/errors.js';
import type { Pod, PodStatus } from '../../api/types/core-v1.js';
import type { RuntimeClass } from '../../api/types/node-v1.js';
import type { Client } from '../../client/client.js';
import type { ContainerConfig } from '../runtime/runtime.js';

/** A pod's devices cannot be had now; `reason` is that of the event. */
export class DeviceError extends Error {
  readonly code = 'ERR_DEVICE';

  constructor(
    readonly reason: 'FailedAllocateDevices' | 'FailedPrepareDynamicResources',
    message: string,
    options?: { cause?: unknown },
  ) {
    super(message, options);
    this.name = 'DeviceError';
  }
}

/** Extended resources of a node, by name. */
export type DeviceCounts = ReadonlyMap<string, { readonly capacity: number; readonly allocatable: number }>;

export interface PodDevices {
  /**
   * Allocates and prepares all that the pod asks for, before its sandbox is made. Idempotent. Throws
   * {@link DeviceError}.
   */
  prepare(pod: Stored<Pod>): Promise<void>;
  /** The container with its devices, just before it is created. Throws {@link DeviceError}. */
  configure(pod: Stored<Pod>, config: ContainerConfig): Promise<ContainerConfig>;
  /** No container of the pod runs or will run again. Idempotent. */
  release(uid: string): Promise<void>;
  /** The uids of the pods that hold something. */
  holders(): readonly string[];
  /** The status with the health of each container's devices. */
  withHealth(pod: Stored<Pod>, status: PodStatus): PodStatus;
  /** Calls `listener` when the health of a pod's devices changes, until the returned function is called. */
  onChange(listener: (uid: string) => void): () => void;
  counts(): DeviceCounts;
}

/**
 * The names of a pod's ResourceClaims, which the control plane writes into the status that is otherwise the kubelet's.
 */
export const claimStatusesOf = ({ resourceClaimStatuses, extendedResourceClaimStatus }: PodStatus = {}): PodStatus => ({
  ...(resourceClaimStatuses ? { resourceClaimStatuses } : {}),
  ...(extendedResourceClaimStatus ? { extendedResourceClaimStatus } : {}),
});

/** An annotation on a sandbox: its containers use the same handler, whatever happens to the RuntimeClass. */
export const HANDLER_NOTE = 'skein.dev/runtime-handler';

const RUNTIME_CLASSES = {
  group: 'node.k8s.io',
  version: 'v1',
  resource: 'runtimeclasses',
  kind: 'RuntimeClass',
  namespaced: false,
};

/** Undefined for the runtime's default. Throws when the pod's RuntimeClass is gone. */
export async function handlerOf(client: Pick<Client, 'get'>, pod: Pod): Promise<string | undefined> {
  const name = pod.spec?.runtimeClassName;
  if (!name) return undefined;
  try {
    return (await client.get<RuntimeClass>(RUNTIME_CLASSES, '', name)).handler;
  } catch (error) {
    throw isNotFound(error) ? new Error(`runtimeclass.node.k8s.io "${name}" not found`, { cause: error }) : error;
  }
}
