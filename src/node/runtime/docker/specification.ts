/** Pure: what a sandbox or a container of ours is in the words of `POST /containers/create` (API 1.41 and later). */
import { ulimitsOf } from '../open-files.js';
import { podCgroupOf } from '../pod-cgroups.js';
import {
  unsetNames,
  RuntimeError,
  type CgroupLimits,
  type ContainerConfig,
  type Mount,
  type SandboxConfig,
  type SeLinuxLabel,
} from '../runtime.js';
import { engineDevices } from './devices.js';
import type { EngineFeatures } from './features.js';
import { containerLabels, LABEL, sandboxLabels } from './labels.js';
import { START_TARGET } from './gated-starts.js';
import { MIN_MEMORY_BYTES } from '../memory-limit.js';

export interface LogLimits {
  /** Size of one log file before it is rotated, as Docker writes it; the kubelet's default is `10m`. */
  readonly maxSize: string;
  /** Rotated files kept; the kubelet's default is 5. */
  readonly maxFiles: number;
}

/** How the containers of a pod join what its sandbox has. */
export interface SandboxJoin {
  readonly id: string;
  readonly hostPid: boolean;
  readonly hostIpc: boolean;
  readonly sharePid: boolean;
  /** It has no IPC namespace that could be joined. */
  readonly ownIpc?: boolean;
  /** Not in the user namespace that the engine has for containers. */
  readonly hostUsers: boolean;
  readonly cgroupParent?: string | undefined;
  /** File that becomes `/etc/resolv.conf`. */
  readonly resolvConfPath: string | undefined;
}

/** What a container needs that holds its pod's namespaces itself, see single-container-pods.ts. */
export interface OwnNamespaces {
  readonly hostname: string;
  readonly hostNetwork: boolean;
  readonly hostPid: boolean;
  readonly hostIpc: boolean;
  readonly sysctls: Readonly<Record<string, string>>;
  readonly resolvConfPath: string | undefined;
  /** How it begins, and the directory that it needs for that; absent with the host's network. */
  readonly start?: { readonly directory: string; readonly command: readonly string[] };
}

export type ContainerPlace = SandboxJoin | OwnNamespaces;

const NO_SECCOMP = 'seccomp=unconfined';

/** The sandbox's own out-of-memory score: the kernel takes everything else first (the kubelet's `PodInfraOOMAdj`). */
const SANDBOX_OOM_SCORE = -998;

/**
 * `bare`: a network namespace that the engine knows nothing of. One that it manages, even an empty one, costs it as
 * much as a container: it runs itself once more inside of it.
 */
export type SandboxNetworkMode = 'bare' | 'host' | 'bridge';

interface Setting {
  readonly scope: string;
  /** Scores below it are raised to it. */
  readonly lowestOomScore: number;
  readonly features: EngineFeatures;
  /** The cgroup in which the `cgroupfs` driver puts containers, if it is known. */
  readonly engineCgroup?: string | undefined;
}

export interface SandboxSetting extends Setting {
  readonly image: string;
  readonly mode: SandboxNetworkMode;
  readonly resolvConfPath: string | undefined;
}

export interface ContainerSetting extends Setting {
  readonly log: LogLimits;
  /** RLIMIT_NOFILE; absent: the engine's default. */
  readonly openFiles?: number | undefined;
}

/** The engine refuses these to containers in a user namespace of their own. */
const needsHostUsers = ({ hostNetwork, hostPid, hostIpc, privileged }: SandboxConfig) =>
  hostNetwork || hostPid || hostIpc || privileged === true;

export function sandboxSpecification(config: SandboxConfig, setting: SandboxSetting): object {
  const bare = setting.mode === 'bare';
  return {
    Image: setting.image,
    Hostname: config.hostname,
    Entrypoint: ['/pause'],
    ...(bare ? { NetworkDisabled: true } : {}),
    Labels: sandboxLabels(config, setting.scope, setting.resolvConfPath),
    HostConfig: {
      NetworkMode: bare ? 'none' : setting.mode,
      IpcMode: config.hostIpc ? 'host' : 'shareable',
      PidMode: config.hostPid ? 'host' : '',
      ...userNamespace(setting.features, needsHostUsers(config)),
      ...runtimeOf(config),
      Sysctls: config.sysctls,
      OomScoreAdj: Math.max(SANDBOX_OOM_SCORE, setting.lowestOomScore),
      CpuShares: 2,
      ...(config.limits ? podGroupOf(config.uid, setting) : groupOf(setting)),
      ReadonlyRootfs: true,
      SecurityOpt: ['no-new-privileges', NO_SECCOMP, ...seLinuxOptions(config.seLinux)],
      LogConfig: { Type: 'none' },
      RestartPolicy: { Name: 'no' },
    },
  };
}

/**
 * Pods share the CPU with each other, and together they have as much of it as the services of the machine. By itself
 * systemd puts each container beside those, where one without requests weighs a hundredth of a service.
 */
function groupOf({ features, engineCgroup }: Setting): object {
  if (features.bySystemd) return { CgroupParent: 'kubepods.slice' };
  return engineCgroup === undefined ? {} : { CgroupParent: `${engineCgroup}/kubepods` };
}

const podGroupOf = (uid: string, { features: { bySystemd }, engineCgroup = '' }: Setting) => ({
  CgroupParent: (bySystemd ? '' : `${engineCgroup}/`) + podCgroupOf(uid, bySystemd),
});

/** The same fields when a container is created and when it is updated. */
export function limitsOf({ cpuShares, cpuQuotaUs, cpuPeriodUs, memoryLimitBytes }: CgroupLimits): object {
  const memory = memoryLimitBytes === 0 ? 0 : Math.max(MIN_MEMORY_BYTES, memoryLimitBytes);
  return {
    CpuShares: cpuShares,
    CpuQuota: cpuQuotaUs,
    CpuPeriod: cpuQuotaUs > 0 ? cpuPeriodUs : 0,
    Memory: memory,
    // No swap beyond the limit.
    MemorySwap: memory,
  };
}

const runtimeOf = ({ handler }: Pick<SandboxConfig, 'handler'>) => (handler === undefined ? {} : { Runtime: handler });

const userNamespace = ({ remapsUsers }: EngineFeatures, host: boolean) =>
  remapsUsers && host ? { UsernsMode: 'host' } : {};

/** On cgroup v2, Docker's default is a private one, while Kubernetes gives privileged containers the host's. */
const cgroupNamespace = ({ privileged, defaultCgroupNamespace }: ContainerConfig, { cgroupV2 }: EngineFeatures) =>
  cgroupV2 && privileged && !defaultCgroupNamespace ? { CgroupnsMode: 'host' } : {};

const seLinuxOptions = (label: SeLinuxLabel = {}) =>
  Object.entries(label).flatMap(([part, value]) => (value ? [`label=${part}:${value}`] : []));

function securityOptions({ noNewPrivileges, seccomp, appArmor, seLinux }: ContainerConfig): string[] {
  return [
    ...(noNewPrivileges ? ['no-new-privileges'] : []),
    ...(seccomp === undefined ? [] : [`seccomp=${seccomp}`]),
    ...(appArmor === undefined ? [] : [`apparmor=${appArmor}`]),
    ...seLinuxOptions(seLinux),
  ];
}

export function containerSpecification(
  config: ContainerConfig,
  place: ContainerPlace,
  setting: ContainerSetting,
): object {
  const { resources } = config;
  const ulimits = ulimitsOf(config.ulimits, setting.openFiles).map(({ name, soft, hard }) => ({
    Name: name,
    Soft: soft,
    Hard: hard,
  }));
  const granted = engineDevices(config.devices, setting.features);
  const start = 'start' in place ? place.start : undefined;
  return {
    Image: config.imageId || config.image,
    ...('id' in place ? {} : { Hostname: place.hostname }),
    ...(start ? { NetworkDisabled: true } : {}),
    ...(start ? { Entrypoint: start.command, Cmd: [] } : programOf(config)),
    ...(config.workingDir === undefined ? {} : { WorkingDir: config.workingDir }),
    ...(config.user === undefined ? {} : { User: config.user }),
    Env: [...unsetNames(config), ...config.env.map(([name, value]) => `${name}=${value}`)],
    Labels: { ...containerLabels(config, setting.scope), ...(start ? { [LABEL.start]: start.directory } : {}) },
    ...(config.stopSignal === undefined ? {} : { StopSignal: String(config.stopSignal) }),
    OpenStdin: config.stdin,
    StdinOnce: config.stdinOnce,
    Tty: config.tty,
    // Probes are the kubelet's; a health check of the image would only cost.
    Healthcheck: { Test: ['NONE'] },
    HostConfig: {
      ...('id' in place ? joined(place, setting.features) : own(place)),
      PidMode: pidMode(config, place),
      ...mountsOf(
        [
          ...config.mounts.filter(({ isDevice }) => !isDevice),
          ...granted.mounts.filter((own) => !config.mounts.some((one) => one.containerPath === own.containerPath)),
          ...startMounts(start),
          ...resolvConfMounts(config, place),
        ],
        setting.features,
      ),
      Devices: [...config.mounts.filter(({ isDevice }) => isDevice).map(device), ...granted.devices],
      ...granted.hostConfig,
      ...runtimeOf(config),
      ...limitsOf(resources),
      ...('id' in place && place.cgroupParent ? { CgroupParent: place.cgroupParent } : groupOf(setting)),
      OomScoreAdj: Math.max(resources.oomScoreAdj, setting.lowestOomScore),
      ...(ulimits.length > 0 ? { Ulimits: ulimits } : {}),
      ...(config.pidsLimit === undefined ? {} : { PidsLimit: config.pidsLimit }),
      Privileged: config.privileged,
      ...cgroupNamespace(config, setting.features),
      ReadonlyRootfs: config.readOnlyRootfs,
      CapAdd: config.addCapabilities.map(capability),
      CapDrop: config.dropCapabilities.map(capability),
      GroupAdd: [...config.groups.map(String), ...(config.groupNames ?? [])],
      SecurityOpt: securityOptions(config),
      LogConfig: {
        Type: 'json-file',
        Config: { 'max-size': setting.log.maxSize, 'max-file': String(setting.log.maxFiles) },
      },
      RestartPolicy: { Name: 'no' },
    },
  };
}

function programOf({ command, args }: ContainerConfig): object {
  return {
    // An entrypoint of ours makes Docker drop the image's arguments, as Kubernetes wants it.
    ...(command === undefined ? {} : { Entrypoint: command }),
    ...(args === undefined ? {} : { Cmd: args }),
  };
}

const startMounts = (start: OwnNamespaces['start']): Mount[] =>
  start ? [{ hostPath: start.directory, containerPath: START_TARGET, readOnly: true, propagation: 'private' }] : [];

function joined({ id, hostIpc, ownIpc, hostUsers }: SandboxJoin, features: EngineFeatures): object {
  return {
    NetworkMode: `container:${id}`,
    IpcMode: hostIpc ? 'host' : ownIpc ? 'private' : `container:${id}`,
    ...userNamespace(features, hostUsers),
  };
}

function own({ hostNetwork, hostIpc, sysctls }: OwnNamespaces): object {
  return {
    NetworkMode: hostNetwork ? 'host' : 'none',
    IpcMode: hostIpc ? 'host' : 'shareable',
    Sysctls: sysctls,
  };
}

function pidMode({ processesOf }: ContainerConfig, place: ContainerPlace): string {
  if (processesOf !== undefined) return `container:${processesOf}`;
  if (place.hostPid) return 'host';
  return 'id' in place && place.sharePid ? `container:${place.id}` : '';
}

function capability(name: string): string {
  return name.toUpperCase().replace(/^CAP_/, '');
}

const device = ({ hostPath, containerPath, readOnly }: Mount) => ({
  PathOnHost: hostPath,
  PathInContainer: containerPath,
  CgroupPermissions: readOnly ? 'r' : 'rwm',
});

function resolvConfMounts({ mounts, readOnlyRootfs }: ContainerConfig, { resolvConfPath }: ContainerPlace): Mount[] {
  const containerPath = '/etc/resolv.conf';
  if (resolvConfPath === undefined || mounts.some((mount) => mount.containerPath === containerPath)) return [];
  return [{ hostPath: resolvConfPath, containerPath, readOnly: readOnlyRootfs, relabel: true, propagation: 'private' }];
}

function mountsOf(all: readonly Mount[], features: EngineFeatures): object {
  const labelled = features.seLinux ? all.filter(({ relabel }) => relabel) : [];
  const earlierOfImage = (mount: Mount) =>
    mount.image ? all.filter(({ image }) => image?.id === mount.image?.id).indexOf(mount) : 0;
  return {
    Mounts: all
      .filter((mount) => !labelled.includes(mount))
      .map((mount) => mountOf(mount, features, earlierOfImage(mount))),
    // Only this older form supports relabeling: the files get the label that the pod's containers share.
    ...(labelled.length > 0 ? { Binds: labelled.map(bindOf) } : {}),
  };
}

function mountOf(
  { hostPath, containerPath, readOnly, recursive, propagation, image }: Mount,
  features: EngineFeatures,
  earlierOfImage: number,
): object {
  if (image) {
    // The short id is used because some engines name a directory after the source and the target, and a file name has
    // 255 bytes at most. Docker 28 names it after the source alone, so each mount of an image takes one more digit.
    const source = image.id.replace('sha256:', '').slice(0, 12 + earlierOfImage);
    return {
      Type: 'image',
      Source: source,
      Target: containerPath,
      ReadOnly: true,
      ImageOptions: { Subpath: image.subPath },
    };
  }
  const options = {
    // Private is Docker's default, except for paths that contain its data (such as `/`), where it rejects that value.
    ...(propagation === 'private' ? {} : { Propagation: propagation }),
    // Newer engines make read-only what is mounted below, too, which Kubernetes leaves to `recursiveReadOnly`.
    ...(readOnly && !recursive && features.recursiveReadOnly ? { ReadOnlyNonRecursive: true } : {}),
  };
  return {
    Type: 'bind',
    Source: hostPath,
    Target: containerPath,
    ReadOnly: readOnly,
    ...(Object.keys(options).length > 0 ? { BindOptions: options } : {}),
  };
}

/** Colons separate the fields of this form, and there is no way to escape one. */
function bindOf({ hostPath, containerPath, readOnly, propagation }: Mount): string {
  const odd = [hostPath, containerPath].find((path) => path.includes(':'));
  if (odd !== undefined) {
    throw new RuntimeError(
      'ERR_CREATE_CONTAINER',
      `cannot mount ${JSON.stringify(odd)} with an SELinux label: it contains ":"`,
    );
  }
  const options = [readOnly ? 'ro' : 'rw', 'Z', ...(propagation === 'private' ? [] : [propagation])];
  return `${hostPath}:${containerPath}:${options.join(',')}`;
}
