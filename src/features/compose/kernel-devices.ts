/** Gives a container `/dev/net/tun` and `/dev/fuse` if its pod asks for them, and it has their capabilities. Pure. */
import { containerAnnotation, DEVICES, KERNEL_DEVICES, mayHaveDevice } from '../../api/skein/docker-annotations.js';
import type { ObjectMeta } from '../../api/types/meta-v1.js';
import type { DeviceGrants } from '../../node/runtime/device-grants.js';
import type { ContainerConfig } from '../../node/runtime/runtime.js';

const NO_GRANTS: DeviceGrants = { nodes: [], annotations: {}, cdi: { names: [], nodes: [], mounts: [], hooks: [] } };

export function withKernelDevices(
  pod: ObjectMeta,
  {
    name,
    devices,
    privileged,
    addCapabilities,
  }: Pick<ContainerConfig, 'name' | 'devices' | 'privileged' | 'addCapabilities'>,
): DeviceGrants | undefined {
  const wanted = containerAnnotation(pod, DEVICES, name)?.split(',');
  const nodes = [...KERNEL_DEVICES.keys()]
    .filter((path) => wanted?.includes(path) && mayHaveDevice(path, addCapabilities))
    .map((path) => ({ hostPath: path, containerPath: path, permissions: 'rwm' }));
  // A privileged container has all devices of its machine.
  if (privileged || nodes.length === 0) return devices;
  return { ...NO_GRANTS, ...devices, nodes: [...(devices?.nodes ?? []), ...nodes] };
}
