/** Adds a container's devices to its OCI specification, by the rules of the Container Device Interface. */
import { HOOK_STAGES, type DeviceGrants, type DeviceNode } from '../device-grants.js';
import { RuntimeError } from '../runtime.js';
import { devicesAt } from './devices.js';

/** The parts of a specification that devices change. */
interface Specification {
  readonly process: { readonly user: { readonly uid: number; readonly gid: number } };
  readonly mounts: readonly { readonly destination: string }[];
  readonly linux: {
    readonly devices: readonly { readonly path: string }[];
    readonly resources: { readonly devices: readonly object[] };
  };
}

interface Granted {
  readonly path: string;
  readonly type: string;
  readonly major: number;
  readonly minor: number;
  readonly fileMode: number;
  readonly uid: number;
  readonly gid: number;
  readonly access: string;
}

export async function withDevices(specification: object, grants: DeviceGrants | undefined): Promise<object> {
  if (!grants) return specification;
  const spec = specification as Specification;
  const { linux } = spec;
  const { cdi } = grants;
  const found = await Promise.all([
    ...grants.nodes.map((node) => resolve(node, undefined)),
    ...cdi.nodes.map((node) => resolve(node, spec.process.user)),
  ]);
  const granted = new Map(found.flat().map((device) => [device.path, device]));
  const mounts = new Map(cdi.mounts.map((mount) => [mount.destination, mount]));
  const hooks = HOOK_STAGES.map((stage) => {
    const own = cdi.hooks.filter((hook) => hook.stage === stage);
    return [stage, own.map(({ path, args, env, timeout }) => ({ path, args, env, timeout }))] as const;
  }).filter(([, own]) => own.length > 0);
  const all = [...spec.mounts.filter(({ destination }) => !mounts.has(destination)), ...mounts.values()];
  const rules = [...granted.values()]
    .filter(({ type, access }) => type !== 'p' && access !== '')
    .map(({ type, major, minor, access }) => ({ allow: true, type: type === 'b' ? 'b' : 'c', major, minor, access }));
  return {
    ...spec,
    // A nested mount comes after its parent.
    mounts: mounts.size === 0 ? all : all.toSorted((a, b) => depth(a.destination) - depth(b.destination)),
    ...(hooks.length > 0 ? { hooks: Object.fromEntries(hooks) } : {}),
    linux: {
      ...linux,
      devices: [
        ...linux.devices.filter(({ path }) => !granted.has(path)),
        ...Array.from(granted.values(), (device) => ({ ...device, access: undefined })),
      ],
      resources: { ...linux.resources, devices: [...linux.resources.devices, ...rules] },
    },
  };
}

const depth = (path: string) => path.split('/').filter(Boolean).length;

/** With `owner`, the node belongs to the container's user unless it names its own. */
async function resolve(node: DeviceNode, owner: Specification['process']['user'] | undefined): Promise<Granted[]> {
  const { hostPath, containerPath: path, permissions: access, type, major, minor = 0 } = node;
  const isComplete = type === 'p' || (type !== undefined && major !== undefined);
  const found = isComplete
    ? [{ path, type, major: major ?? 0, minor, fileMode: 0o666, uid: 0, gid: 0 }]
    : await devicesAt(hostPath, path);
  if (found.length === 0) throw new RuntimeError('ERR_CREATE_CONTAINER', `there is no device at ${hostPath}`);
  return found.map((device) => ({
    ...device,
    ...(major === undefined ? {} : { major, minor }),
    fileMode: node.fileMode ?? device.fileMode,
    uid: node.uid ?? (owner?.uid || device.uid),
    gid: node.gid ?? (owner?.gid || device.gid),
    access,
  }));
}
