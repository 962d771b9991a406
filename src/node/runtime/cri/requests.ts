/** Pure: sandboxes and containers in the words of the CRI, and what is kept in their annotations to adopt them. */
import { join } from 'node:path';
import { MASKED, NETWORK_SYSCTLS, READ_ONLY, type Host } from '../containerd/specification.js';
import { beyondTheApi, bindOf } from '../docker/devices.js';
import { podCgroupOf } from '../pod-cgroups.js';
import { unsetNames, RuntimeError } from '../runtime.js';
import type { CgroupLimits, Container, ContainerConfig, Mount, PodIdentity, SandboxConfig } from '../runtime.js';
import { GROUPS_POLICY, NAMESPACE_MODE, PROFILE, PROPAGATION } from './api.js';
import type { Profile } from './profile.js';
import { MIN_MEMORY_BYTES } from '../memory-limit.js';

export const LABEL = { scope: 'skein.dev/scope', podUid: 'io.kubernetes.pod.uid' } as const;
export const FACTS_ANNOTATION = 'skein.dev/facts';

/** `folder` is a name below the directory of all logs. */
export interface SandboxFacts {
  readonly config: SandboxConfig;
  readonly folder: string;
}

/** `folder` is a path below the directory of all logs: that of its sandbox, then its own. */
export type ContainerFacts = Pick<
  Container,
  'pod' | 'sandboxId' | 'name' | 'attempt' | 'image' | 'imageId' | 'annotations'
> & { readonly stdin: boolean; readonly tty: boolean; readonly folder: string };

export interface Machine {
  readonly scope: string;
  /** The directory of all logs. */
  readonly logs: string;
  readonly profile: Pick<Profile, 'name' | 'bySystemd' | 'cdi' | 'features'>;
  readonly host: Pick<Host, 'lowestOomScore' | 'cgroupV2' | 'memoryCgroup' | 'swapLimit'>;
}

export const LOG_FILE = 'log';
export const SECCOMP_FILE = 'seccomp.json';

/** Includes the labels that `crictl` and CRI-O read. */
const labelsOf = ({ namespace, name, uid }: PodIdentity, scope: string) => ({
  [LABEL.scope]: scope,
  [LABEL.podUid]: uid,
  'io.kubernetes.pod.name': name,
  'io.kubernetes.pod.namespace': namespace,
});

function namespacesOf({ hostNetwork, hostIpc, hostPid, shareProcessNamespace }: SandboxConfig, target?: string) {
  const { pod, container, node } = NAMESPACE_MODE;
  const shared = { network: hostNetwork ? node : pod, ipc: hostIpc ? node : pod };
  if (hostPid || shareProcessNamespace) return { ...shared, pid: hostPid ? node : pod };
  return target === undefined
    ? { ...shared, pid: container }
    : { ...shared, pid: NAMESPACE_MODE.target, targetId: target };
}

export function resourcesOf(limits: CgroupLimits, { host }: Pick<Machine, 'host'>): object {
  const { cpuShares, cpuQuotaUs, cpuPeriodUs, memoryLimitBytes } = limits;
  const memory = memoryLimitBytes === 0 || !host.memoryCgroup ? 0 : Math.max(MIN_MEMORY_BYTES, memoryLimitBytes);
  return {
    cpuShares,
    ...(cpuQuotaUs > 0 ? { cpuQuotaUs, cpuPeriodUs } : {}),
    memoryLimitBytes: memory,
    // No swap beyond the limit.
    memorySwapLimitBytes: host.swapLimit ? memory : 0,
    unified: host.cgroupV2 && host.memoryCgroup ? { 'memory.oom.group': '1' } : {},
  };
}

export function sandboxRequest(facts: SandboxFacts, machine: Machine): object {
  const { config, folder } = facts;
  const { hostNetwork, limits } = config;
  const { name, bySystemd, features } = machine.profile;
  const refuse = (what: string) => new RuntimeError('ERR_SANDBOX', `${what} are not supported with ${name} by CRI`);
  if (config.userNamespace) throw refuse('user namespaces');
  if (limits && !features.podLimits) throw refuse('pod-level resources');
  const shared = bySystemd ? 'kubepods.slice' : 'kubepods';
  return {
    metadata: config,
    // A sandbox on the host's network has the host's UTS namespace too.
    hostname: hostNetwork ? '' : config.hostname,
    logDirectory: join(machine.logs, folder),
    dns: config.dns,
    labels: labelsOf(config, machine.scope),
    annotations: { [FACTS_ANNOTATION]: JSON.stringify(facts) },
    linux: {
      cgroupParent: limits ? podCgroupOf(config.uid, bySystemd) : shared,
      sysctls: { ...(hostNetwork ? {} : NETWORK_SYSCTLS), ...config.sysctls },
      resources: limits && resourcesOf(limits, machine),
      security: {
        namespaces: namespacesOf(config),
        seLinux: config.seLinux,
        privileged: config.privileged,
        seccomp: { type: PROFILE.runtimeDefault },
      },
    },
  };
}

/** Without a user the runtime takes the image's. */
function userOf(text: string | undefined): object {
  if (text === undefined) return {};
  const [user = '', group] = text.split(':');
  return {
    ...(/^\d+$/.test(user) ? { uid: { value: Number(user) } } : { username: user }),
    ...(group === undefined ? {} : { gid: { value: Number(group) } }),
  };
}

const profileNamed = (wish: string | undefined, localhostRef: string) =>
  wish === undefined
    ? { type: PROFILE.runtimeDefault }
    : wish === 'unconfined'
      ? { type: PROFILE.unconfined }
      : { type: PROFILE.localhost, localhostRef };

function securityOf(config: ContainerConfig, sandbox: SandboxConfig, folder: string): object {
  const { privileged, readOnlyRootfs, noNewPrivileges, groups, seLinux, appArmor } = config;
  const bare = (names: readonly string[]) => names.map((name) => name.toUpperCase().replace(/^CAP_/, ''));
  return {
    privileged,
    readOnlyRootfs,
    noNewPrivileges,
    groups,
    seLinux,
    ...userOf(config.user),
    groupsPolicy: config.strictGroups ? GROUPS_POLICY.strict : GROUPS_POLICY.merge,
    namespaces: namespacesOf(sandbox, config.processesOf),
    capabilities: { add: bare(config.addCapabilities), drop: bare(config.dropCapabilities) },
    ...(privileged ? {} : { maskedPaths: MASKED, readOnlyPaths: READ_ONLY }),
    seccomp: profileNamed(config.seccomp, join(folder, SECCOMP_FILE)),
    // If no profile is requested, the runtime applies its own only where the kernel has AppArmor.
    appArmor: appArmor !== undefined || config.requiresAppArmor ? profileNamed(appArmor, appArmor ?? '') : undefined,
  };
}

/**
 * CDI devices are passed as plain nodes and mounts if those describe them fully, and otherwise by name to a runtime
 * that reads CDI files.
 */
function mountsAndDevices({ mounts, devices: grants }: ContainerConfig, { profile }: Machine): object {
  const beyond = grants && beyondTheApi(grants.cdi);
  if (beyond !== undefined && !profile.cdi) {
    const what = `${beyond} of CDI device ${grants?.cdi.names.join(', ')}`;
    const text = `${profile.name} cannot apply ${what}: that needs containerd 1.7 or later with enable_cdi, or CRI-O`;
    throw new RuntimeError('ERR_CREATE_CONTAINER', text);
  }
  const plain = beyond === undefined ? grants?.cdi : undefined;
  const volumes = mounts
    .filter(({ isDevice }) => isDevice)
    .map((device) => ({ ...device, permissions: device.readOnly ? 'r' : 'rwm' }));
  return {
    mounts: [...mounts.filter(({ isDevice }) => !isDevice), ...(plain?.mounts.map(bindOf) ?? [])].map((mount) => ({
      ...mount,
      recursive: mount.readOnly && mount.recursive,
      propagation: PROPAGATION[mount.propagation],
    })),
    devices: [...volumes, ...(grants?.nodes ?? []), ...(plain?.nodes ?? [])],
    cdiDevices: plain ? [] : grants?.cdi.names.map((name) => ({ name })),
  };
}

/** A runtime ignores fields that it does not know, and the container would run without what they ask for. */
function unsupported({ mounts, strictGroups }: ContainerConfig, { features }: Machine['profile']): string | undefined {
  if (mounts.some(({ image }) => image)) return 'image volumes';
  if (!features.recursiveReadOnly && mounts.some(({ readOnly, recursive }) => readOnly && recursive))
    return 'recursive read-only mounts';
  return strictGroups && !features.strictGroups ? 'strict supplemental groups' : undefined;
}

/** Both runtimes know an image by the bare digits of its id. */
export const imageSpecOf = (id: string): { image: string } => ({ image: id.replace(/^sha256:/, '') });

/** `key` names the container's folder in that of its sandbox. */
export function containerRequest(
  config: ContainerConfig,
  sandbox: SandboxFacts,
  key: string,
  machine: Machine,
): object {
  const { pod, sandboxId, name, attempt, image, imageId, annotations, stdin, stdinOnce, tty, resources } = config;
  const missing = unsupported(config, machine.profile);
  if (missing !== undefined)
    throw new RuntimeError('ERR_CREATE_CONTAINER', `${missing} are not supported with ${machine.profile.name} by CRI`);
  const folder = join(sandbox.folder, key);
  const facts: ContainerFacts = { pod, sandboxId, name, attempt, image, imageId, annotations, stdin, tty, folder };
  return {
    sandboxId,
    sandbox: sandboxRequest(sandbox, machine),
    config: {
      metadata: { name, attempt },
      image: { ...imageSpecOf(imageId), userSpecifiedImage: image },
      command: config.command,
      args: config.args,
      workingDir: config.workingDir,
      env: [
        ...unsetNames(config).map((key) => ({ key, value: '' })),
        ...config.env.map(([key, value]) => ({ key, value })),
      ],
      ...mountsAndDevices(config, machine),
      labels: { ...config.labels, ...labelsOf(pod, machine.scope), 'io.kubernetes.container.name': name },
      annotations: { ...config.devices?.annotations, [FACTS_ANNOTATION]: JSON.stringify(facts) },
      logPath: join(key, LOG_FILE),
      stdin,
      stdinOnce,
      tty,
      linux: {
        resources: {
          ...resourcesOf(resources, machine),
          oomScoreAdj: Math.max(resources.oomScoreAdj, machine.host.lowestOomScore),
        },
        security: securityOf(config, sandbox.config, join(machine.logs, folder)),
      },
    },
  };
}

export const imageReaderLabels = ({ sandboxId, name }: ContainerConfig): Record<string, string> => ({
  'skein.dev/reads-image-of': `${sandboxId}/${name}`,
});

/** A container of the same image that only runs `pause`. The pod's other containers can neither see nor change it. */
export function imageReaderRequest(
  config: ContainerConfig,
  sandbox: SandboxFacts,
  pause: Pick<Mount, 'hostPath' | 'containerPath'>,
  machine: Machine,
): object {
  return {
    sandboxId: config.sandboxId,
    sandbox: sandboxRequest(sandbox, machine),
    config: {
      // No container of a pod has a dot in its name.
      metadata: { name: `${config.name}.image`, attempt: 0 },
      image: imageSpecOf(config.imageId),
      command: [pause.containerPath],
      workingDir: '/',
      mounts: [{ ...pause, readOnly: true, relabel: true }],
      labels: imageReaderLabels(config),
      linux: {
        resources: { oomScoreAdj: Math.max(0, machine.host.lowestOomScore) },
        security: {
          ...userOf('0:0'),
          readOnlyRootfs: true,
          noNewPrivileges: true,
          capabilities: { drop: ['ALL'] },
          namespaces: { ...namespacesOf(sandbox.config), pid: NAMESPACE_MODE.container },
          seccomp: { type: PROFILE.runtimeDefault },
        },
      },
    },
  };
}
