/** Pure: what a sandbox or a container of ours is in the words of the OCI runtime specification. */
import { ulimitsOf } from '../open-files.js';
import { podCgroupOf } from '../pod-cgroups.js';
import type { CgroupLimits, ContainerConfig, Mount, ProcessUser, SandboxConfig, Ulimit } from '../runtime.js';
import type { ImageConfig } from './manifests.js';
import { defaultProfile, readProfile, type SeccompProfile } from './seccomp.js';
import { idMappings, IDS_PER_POD } from './user-namespaces.js';
import { MIN_MEMORY_BYTES } from '../memory-limit.js';

/** What a node allows its containers. */
export interface Host {
  /** Scores below it are raised to it. */
  readonly lowestOomScore: number;
  /** systemd keeps the control groups. */
  readonly bySystemd: boolean;
  /** Only cgroup v2 is mounted. */
  readonly cgroupV2: boolean;
  /** The memory controller is enabled; Raspberry Pi OS boots without it. */
  readonly memoryCgroup: boolean;
  readonly swapLimit: boolean;
  readonly userNamespaces?: boolean;
  readonly recursiveReadOnly?: boolean;
  /** RLIMIT_NOFILE; absent: containerd's own. */
  readonly openFiles?: number | undefined;
  /** AppArmor has a profile for crun itself. */
  readonly crunIsConfined?: boolean;
  /** The kernel's profile for containers without one of their own; absent where it has none. */
  readonly appArmor?: string | undefined;
  /**
   * A bit for each that the machine has to give: root of a virtual machine or a container may lack some, and nothing
   * starts that asks for those.
   */
  readonly capabilities: bigint;
}

export interface Namespace {
  readonly type: 'network' | 'ipc' | 'uts' | 'pid' | 'mount' | 'cgroup' | 'user';
  readonly path?: string;
}

/** Where a container runs: in namespaces of its own, or in those of a process. */
export interface Place {
  readonly hostname: string;
  readonly hostNetwork: boolean;
  readonly hostPid: boolean;
  readonly hostIpc: boolean;
  readonly sysctls: Readonly<Record<string, string>>;
  /** The process whose network, IPC and host name it joins. */
  readonly joins?: number | undefined;
  /** The process whose processes it sees. */
  readonly joinsPid?: number | undefined;
  /** The host's ID for root of the pod's user namespace; absent without one. */
  readonly firstId?: number | undefined;
  /** The uid of its pod, if that has a cgroup. */
  readonly podCgroup?: string | undefined;
  /** What its pod's containers have as shared memory; absent where each has its own. */
  readonly sharedMemory?: string | undefined;
  /** Files that become `/etc/resolv.conf` and `/etc/hostname`. */
  readonly files: readonly (readonly [target: string, path: string])[];
}

export interface Device {
  readonly path: string;
  readonly type: 'c' | 'b';
  readonly major: number;
  readonly minor: number;
  readonly fileMode: number;
  readonly uid: number;
  readonly gid: number;
  readonly readOnly?: boolean;
}

export interface Program {
  readonly args: readonly string[];
  readonly user: ProcessUser;
  readonly devices: readonly Device[];
  /** Directories for the image's `VOLUME`s. */
  readonly volumes?: readonly Mount[];
  /** Where one of {@link hostMounts} is staged, by its index; undefined if it is not. */
  readonly stagedAt?: (index: number) => string | undefined;
}

const DEFAULT_PATH = 'PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin';
/** What Docker and Kubernetes leave to root in a container. */
const CAPABILITIES = [
  'CHOWN DAC_OVERRIDE FSETID FOWNER MKNOD NET_RAW SETGID SETUID SETFCAP SETPCAP NET_BIND_SERVICE SYS_CHROOT KILL AUDIT_WRITE',
].flatMap((names) => names.split(' ').map((name) => `CAP_${name}`));
/** All Linux capabilities, in the kernel's order. */
const ALL_CAPABILITIES = [
  'CHOWN DAC_OVERRIDE DAC_READ_SEARCH FOWNER FSETID KILL SETGID SETUID SETPCAP LINUX_IMMUTABLE NET_BIND_SERVICE NET_BROADCAST NET_ADMIN',
  'NET_RAW IPC_LOCK IPC_OWNER SYS_MODULE SYS_RAWIO SYS_CHROOT SYS_PTRACE SYS_PACCT SYS_ADMIN SYS_BOOT SYS_NICE SYS_RESOURCE SYS_TIME',
  'SYS_TTY_CONFIG MKNOD LEASE AUDIT_WRITE AUDIT_CONTROL SETFCAP MAC_OVERRIDE MAC_ADMIN SYSLOG WAKE_ALARM BLOCK_SUSPEND AUDIT_READ',
  'PERFMON BPF CHECKPOINT_RESTORE',
].flatMap((names) => names.split(' ').map((name) => `CAP_${name}`));

export const MASKED = [
  '/proc/acpi',
  '/proc/asound',
  '/proc/kcore',
  '/proc/keys',
  '/proc/latency_stats',
  '/proc/timer_list',
  '/proc/timer_stats',
  '/proc/sched_debug',
  '/proc/scsi',
  '/sys/firmware',
  '/sys/devices/virtual/powercap',
];
export const READ_ONLY = ['/proc/bus', '/proc/fs', '/proc/irq', '/proc/sys', '/proc/sysrq-trigger'];
/** Any user of a container may listen on any port and ping. */
export const NETWORK_SYSCTLS = {
  'net.ipv4.ip_unprivileged_port_start': '0',
  'net.ipv4.ping_group_range': '0 2147483647',
};
const SANDBOX_OOM_SCORE = -998;

const capabilityOf = (name: string): string => `CAP_${name.toUpperCase().replace(/^CAP_/, '')}`;

export function capabilitiesOf(
  { privileged, addCapabilities, dropCapabilities }: ContainerConfig,
  available: Host['capabilities'],
): string[] {
  const all = ALL_CAPABILITIES.filter((_, bit) => (available >> BigInt(bit)) & 1n);
  if (privileged) return all;
  const [add, drop] = [addCapabilities.map(capabilityOf), dropCapabilities.map(capabilityOf)];
  const begun = add.includes('CAP_ALL') ? all : drop.includes('CAP_ALL') ? [] : CAPABILITIES;
  const kept = drop.includes('CAP_ALL') ? begun.filter((name) => add.includes('CAP_ALL') && all.includes(name)) : begun;
  return [...new Set([...kept.filter((name) => !drop.includes(name)), ...add.filter((name) => name !== 'CAP_ALL')])];
}

function securityOf(config: ContainerConfig, capabilities: readonly string[]): SeccompProfile | undefined {
  if (config.privileged || config.seccomp === 'unconfined') return undefined;
  return config.seccomp === undefined ? defaultProfile(capabilities) : readProfile(config.seccomp, capabilities);
}

/** Kubernetes' words: a command leaves the image's arguments out. */
export function argumentsOf(
  { command, args }: Pick<ContainerConfig, 'command' | 'args'>,
  { config }: ImageConfig,
): string[] {
  return [...(command ?? config?.Entrypoint ?? []), ...(args ?? (command ? [] : (config?.Cmd ?? [])))];
}

function environment(config: ContainerConfig, image: ImageConfig, hostname: string): string[] {
  const values = new Map<string, string>([['HOSTNAME', hostname]]);
  if (config.tty) values.set('TERM', 'xterm');
  for (const text of [DEFAULT_PATH, ...(image.config?.Env ?? [])]) {
    const [name = ''] = text.split('=', 1);
    values.set(name, text.slice(name.length + 1));
  }
  for (const name of config.unsetEnv ?? []) values.delete(name);
  for (const [name, value] of config.env) values.set(name, value);
  return Array.from(values, ([name, value]) => `${name}=${value}`);
}

function namespaces(place: Place, cgroupV2: boolean): Namespace[] {
  const { joins, joinsPid, hostNetwork, hostPid, hostIpc } = place;
  const of = (pid: number, type: string) => `/proc/${pid}/ns/${type}`;
  const own = (type: 'network' | 'ipc' | 'uts' | 'user', file: string): Namespace[] => [
    joins === undefined ? { type } : { type, path: of(joins, file) },
  ];
  return [
    ...(place.firstId === undefined ? [] : own('user', 'user')),
    { type: 'mount' },
    ...(cgroupV2 ? [{ type: 'cgroup' } as const] : []),
    ...own('uts', 'uts'),
    ...(hostNetwork ? [] : own('network', 'net')),
    ...(hostIpc ? [] : own('ipc', 'ipc')),
    ...(hostPid
      ? []
      : [joinsPid === undefined ? ({ type: 'pid' } as const) : { type: 'pid' as const, path: of(joinsPid, 'pid') }]),
  ];
}

function baseMounts({ hostIpc, sharedMemory }: Place, privileged: boolean): object[] {
  const shm = hostIpc ? '/dev/shm' : sharedMemory;
  const mode = privileged ? 'rw' : 'ro';
  const secure = ['nosuid', 'noexec', 'nodev'];
  return [
    { destination: '/proc', type: 'proc', source: 'proc', options: secure },
    {
      destination: '/dev',
      type: 'tmpfs',
      source: 'tmpfs',
      options: ['nosuid', 'strictatime', 'mode=755', 'size=65536k'],
    },
    {
      destination: '/dev/pts',
      type: 'devpts',
      source: 'devpts',
      options: ['nosuid', 'noexec', 'newinstance', 'ptmxmode=0666', 'mode=0620', 'gid=5'],
    },
    { destination: '/dev/mqueue', type: 'mqueue', source: 'mqueue', options: secure },
    { destination: '/sys', type: 'sysfs', source: 'sysfs', options: [...secure, mode] },
    { destination: '/sys/fs/cgroup', type: 'cgroup', source: 'cgroup', options: [...secure, 'relatime', mode] },
    shm === undefined
      ? { destination: '/dev/shm', type: 'tmpfs', source: 'shm', options: [...secure, 'mode=1777', 'size=65536k'] }
      : { destination: '/dev/shm', type: 'bind', source: shm, options: ['rbind', 'rprivate'] },
  ];
}

/** Given `rw`, runc 1.2 and later clear the flags of the source, such as `noexec`, `nosuid` and `ro`. */
const bindMount = ({ hostPath, containerPath, readOnly, recursive, propagation }: Mount) => ({
  destination: containerPath,
  type: 'bind',
  source: hostPath,
  options: ['rbind', `r${propagation.replace(/^r/, '')}`, ...(readOnly ? [recursive ? 'rro' : 'ro'] : [])],
});

/** What is mounted from the host besides the base mounts and the image's `VOLUME`s, in order. */
export function hostMounts(config: ContainerConfig, place: Place): Mount[] {
  const wanted = config.mounts.filter(({ isDevice }) => !isDevice);
  const files = place.files
    .filter(([target]) => !wanted.some(({ containerPath }) => containerPath === target))
    .map(([containerPath, hostPath]): Mount => ({
      hostPath,
      containerPath,
      readOnly: config.readOnlyRootfs,
      propagation: 'private',
    }));
  // A nested mount comes after its parent.
  const depth = ({ containerPath }: Mount) => containerPath.split('/').filter(Boolean).length;
  return [...wanted, ...files].toSorted((a, b) => depth(a) - depth(b));
}

/**
 * A staged mount is read-only already where it has to be, and in a user namespace it could not be mounted again with
 * other flags.
 */
const stagedMount = ({ containerPath, propagation }: Mount, source: string) => ({
  destination: containerPath,
  type: 'bind',
  source,
  options: ['rbind', `r${propagation.replace(/^r/, '')}`],
});

/** What is shared with the host needs a root that hears of it. */
const rootPropagation = (mounts: readonly Mount[]): object => {
  const wanted = (['rshared', 'rslave'] as const).find((kind) =>
    mounts.some(({ propagation }) => propagation === kind),
  );
  return wanted ? { rootfsPropagation: wanted } : {};
};

/** Pods together weigh as much as the services of the machine. */
function groupOf({ bySystemd }: Host, id: string, { podCgroup }: Place): string {
  const shared = bySystemd ? 'kubepods.slice' : 'kubepods';
  const parent = podCgroup === undefined ? shared : podCgroupOf(podCgroup, bySystemd);
  return bySystemd ? `${parent}:skein:${id}` : `${parent}/${id}`;
}

/** The same fields when a container is created and when it is updated. */
export function limitsOf({ cpuShares, cpuQuotaUs, cpuPeriodUs, memoryLimitBytes }: CgroupLimits, host: Host): object {
  const memory = memoryLimitBytes === 0 || !host.memoryCgroup ? 0 : Math.max(MIN_MEMORY_BYTES, memoryLimitBytes);
  return {
    cpu: { shares: cpuShares, ...(cpuQuotaUs > 0 ? { quota: cpuQuotaUs, period: cpuPeriodUs } : {}) },
    // No swap beyond the limit.
    ...(memory > 0 ? { memory: { limit: memory, ...(host.swapLimit ? { swap: memory } : {}) } } : {}),
  };
}

function resourcesOf(config: ContainerConfig, devices: readonly Device[], host: Host): object {
  const { resources, privileged, pidsLimit } = config;
  return {
    devices: [
      { allow: privileged, access: 'rwm' },
      ...(privileged ? [] : devices).map(({ type, major, minor, readOnly }) => ({
        allow: true,
        type,
        major,
        minor,
        access: readOnly ? 'r' : 'rwm',
      })),
    ],
    ...limitsOf(resources, host),
    ...(pidsLimit === undefined ? {} : { pids: { limit: pidsLimit } }),
    // When one process is killed for lack of memory, the whole container is.
    ...(host.cgroupV2 && host.memoryCgroup ? { unified: { 'memory.oom.group': '1' } } : {}),
  };
}

export function containerSpecification(
  id: string,
  config: ContainerConfig,
  image: ImageConfig,
  place: Place,
  { args, user, devices, volumes = [], stagedAt }: Program,
  host: Host,
): object {
  const { privileged } = config;
  const rlimits = ulimitsOf(config.ulimits, host.openFiles).map(rlimitOf);
  const capabilities = capabilitiesOf(config, host.capabilities);
  const seccomp = securityOf(config, capabilities);
  const appArmor = privileged ? 'unconfined' : (config.appArmor ?? host.appArmor);
  const ownNetwork = place.joins === undefined && !place.hostNetwork;
  const mounts = hostMounts(config, place).map((mount, index) => {
    const source = stagedAt?.(index);
    return source === undefined ? bindMount(mount) : stagedMount(mount, source);
  });
  return {
    ociVersion: '1.0.2',
    root: { path: 'rootfs', readonly: config.readOnlyRootfs },
    ...(place.joins === undefined ? { hostname: place.hostname } : {}),
    process: {
      terminal: config.tty,
      user,
      args,
      env: environment(config, image, place.hostname),
      cwd: config.workingDir ?? (image.config?.WorkingDir || '/'),
      // These are set for every user: the kernel clears them at exec for all but root, but under no_new_privs a file's
      // capabilities need them.
      capabilities: { bounding: capabilities, effective: capabilities, permitted: capabilities },
      ...(rlimits.length > 0 ? { rlimits } : {}),
      noNewPrivileges: config.noNewPrivileges,
      oomScoreAdj: Math.max(config.resources.oomScoreAdj, host.lowestOomScore),
      ...(appArmor === undefined || appArmor === 'unconfined' ? {} : { apparmorProfile: appArmor }),
    },
    // The image's volumes come first, so that none hides a volume of the pod, even through a symbolic link.
    mounts: [...baseMounts(place, privileged), ...volumes.map(bindMount), ...mounts],
    linux: {
      cgroupsPath: groupOf(host, id, place),
      ...idMappings(place.firstId),
      namespaces: namespaces(place, host.cgroupV2 && !privileged),
      resources: resourcesOf(config, devices, host),
      devices: devices.map(({ path, type, major, minor, fileMode, uid, gid }) => ({
        path,
        type,
        major,
        minor,
        fileMode,
        uid,
        gid,
      })),
      sysctl: { ...(ownNetwork ? NETWORK_SYSCTLS : {}), ...(place.joins === undefined ? place.sysctls : {}) },
      ...(privileged || config.unmaskedProc ? {} : { maskedPaths: MASKED, readonlyPaths: READ_ONLY }),
      ...(seccomp ? { seccomp } : {}),
      ...rootPropagation(config.mounts),
    },
  };
}

/** A program that only waits, and holds what the pod's containers share. */
export function sandboxSpecification(
  id: string,
  config: SandboxConfig,
  root: string,
  host: Host,
  firstId?: number,
): object {
  const place: Place = { ...config, files: [], firstId, podCgroup: config.limits && config.uid };
  // The range must be of groups that the namespace has.
  const ping = firstId === undefined ? {} : { 'net.ipv4.ping_group_range': `0 ${IDS_PER_POD - 1}` };
  return {
    ociVersion: '1.0.2',
    root: { path: root, readonly: true },
    hostname: config.hostname,
    process: {
      user: { uid: 0, gid: 0 },
      args: ['/pause'],
      env: [DEFAULT_PATH],
      cwd: '/',
      capabilities: {},
      noNewPrivileges: true,
      oomScoreAdj: Math.max(SANDBOX_OOM_SCORE, host.lowestOomScore),
    },
    mounts: baseMounts(place, false),
    linux: {
      cgroupsPath: groupOf(host, id, place),
      ...idMappings(firstId),
      namespaces: namespaces(place, host.cgroupV2),
      resources: { devices: [{ allow: false, access: 'rwm' }], cpu: { shares: 2 } },
      sysctl: { ...(config.hostNetwork ? {} : { ...NETWORK_SYSCTLS, ...ping }), ...config.sysctls },
      maskedPaths: MASKED,
      readonlyPaths: READ_ONLY,
    },
  };
}

/** Only this value will do: glibc gives each thread a stack of any other soft limit. */
const RLIM_INFINITY = 2n ** 64n - 1n;

/** Also takes the rounded number that `JSON.parse` makes of RLIM_INFINITY. */
export const rlimitValue = (value: number): number | bigint => (value < 0 || value >= 2 ** 63 ? RLIM_INFINITY : value);

function rlimitOf({ name, soft, hard }: Ulimit) {
  return { type: `RLIMIT_${name.toUpperCase()}`, soft: rlimitValue(soft), hard: rlimitValue(hard) };
}
