/**
 * Pure: a container's devices in the words of `POST /containers/create`. The engine's API has device nodes and plain
 * bind mounts. CDI devices that need more are left to an engine that reads CDI files itself, and refused on others.
 */
import type { CdiGrant, DeviceGrants, DeviceNode, OciMount } from '../device-grants.js';
import { RuntimeError, type Mount } from '../runtime.js';
import type { EngineFeatures } from './features.js';

export interface EngineDevices {
  readonly devices: readonly object[];
  readonly mounts: readonly Mount[];
  /** Further fields of `HostConfig`. */
  readonly hostConfig: object;
}

const PLAIN_OPTIONS = new Set(['bind', 'rbind', 'ro', 'rw', 'private', 'rprivate', 'rslave', 'rshared']);

export function engineDevices(grants: DeviceGrants | undefined, features: EngineFeatures): EngineDevices {
  if (!grants) return { devices: [], mounts: [], hostConfig: {} };
  const { nodes, annotations, cdi } = grants;
  const annotated = Object.keys(annotations).length > 0;
  if (annotated && !features.annotations) throw refusal("a device plugin's annotations", '24');
  const hostConfig = annotated ? { Annotations: annotations } : {};
  const beyond = beyondTheApi(cdi);
  if (beyond === undefined) {
    return { devices: [...nodes, ...cdi.nodes].map(deviceOf), mounts: cdi.mounts.map(bindOf), hostConfig };
  }
  if (!features.cdi) throw refusal(`${beyond} of CDI device ${cdi.names.join(', ')}`, '25 with CDI enabled');
  const DeviceRequests = [{ Driver: 'cdi', DeviceIDs: cdi.names }];
  return { devices: nodes.map(deviceOf), mounts: [], hostConfig: { ...hostConfig, DeviceRequests } };
}

const refusal = (what: string, version: string) =>
  new RuntimeError(
    'ERR_CREATE_CONTAINER',
    `this Docker Engine cannot apply ${what}: use runtime containerd, or at least Docker ${version}`,
  );

/** What of a grant is more than device nodes and bind mounts; undefined if nothing is. */
export function beyondTheApi({ nodes, mounts, hooks }: CdiGrant): string | undefined {
  if (hooks[0]) return `the ${hooks[0].stage} hook`;
  for (const { destination, type, options } of mounts) {
    const isBind = type === 'bind' || options.includes('bind') || options.includes('rbind');
    if (!isBind) return `the ${type ?? 'untyped'} mount at ${destination}`;
    const option = options.find((one) => !PLAIN_OPTIONS.has(one));
    if (option !== undefined) return `the option ${option} of the mount at ${destination}`;
  }
  for (const { containerPath, permissions, type, major, minor, fileMode, uid, gid } of nodes) {
    const isOwn = [major, minor, fileMode, uid, gid].some((value) => value !== undefined);
    if (isOwn || type === 'p' || permissions === '') return `the numbers, owner or mode of ${containerPath}`;
  }
  return undefined;
}

const deviceOf = ({ hostPath, containerPath, permissions }: DeviceNode) => ({
  PathOnHost: hostPath,
  PathInContainer: containerPath,
  CgroupPermissions: permissions,
});

export const bindOf = ({ source, destination, options }: OciMount): Mount => ({
  hostPath: source,
  containerPath: destination,
  readOnly: options.includes('ro'),
  propagation: (['rshared', 'rslave'] as const).find((kind) => options.includes(kind)) ?? 'private',
});
