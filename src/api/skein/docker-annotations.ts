/**
 * Annotations that ask for behaviour which Docker has and Kubernetes lacks. `skein up` writes them; see
 * docs/reference/compose.md.
 */
import type { ContainerStatus, Pod, SecurityContext } from '../types/core-v1.js';
import type { ObjectMeta } from '../types/meta-v1.js';

/**
 * `true` on a Service: its cluster IP forwards every port and protocol, also to pods that are not ready while none is.
 */
export const ALL_PORTS = 'skein.dev/all-ports';
/** On a Service: further names for it in its namespace. On a pod: further names for itself in `/etc/hosts`. */
export const DNS_ALIASES = 'skein.dev/dns-aliases';
/** On a pod: names for its node's address in its `/etc/hosts`, separated by commas. */
export const NODE_ALIASES = 'skein.dev/node-aliases';
/** On a pod: `USER[:GROUP]` in place of the image's user; unlike `runAsUser` it may be a name. */
export const IMAGE_USER = 'skein.dev/image-user';
/** On a pod: further groups by their names in the image's `/etc/group`, separated by commas. */
export const IMAGE_GROUPS = 'skein.dev/image-groups';
export const MAX_IMAGE_GROUPS = 64;
export const isGroupName = (text: string): boolean => /^[A-Za-z_][\w.$-]{0,63}$/.test(text);
/**
 * On a pod: volumes that, while empty, get the image's files and owner at their mount path. `NAME:PATH` means one
 * mount.
 */
export const FILLED_VOLUMES = 'skein.dev/fill-from-image';
/** On a pod: projected volumes that are written once, as plain files which the pod may change. */
export const COPIED_VOLUMES = 'skein.dev/copy-once';
/**
 * `true` on a Service: its external addresses lead to the pods of the node that a client asks, which see the client's
 * address. A node without any forwards as usual. While no pod is ready, the others get the traffic.
 */
export const PUBLISHED_PORTS = 'skein.dev/published-ports';
/**
 * `true` on a load balancer with {@link PUBLISHED_PORTS}: a node with one of its pods also serves it at 127.0.0.1. Like
 * a host port, it needs the Pod Security level `privileged`.
 */
export const LOCALHOST_PORTS = 'skein.dev/localhost-ports';
/**
 * `on-failure` on a pod: a container that exits with 0 stays stopped until the machine or Docker Engine starts again.
 * The pod does not end.
 */
export const RESTART = 'skein.dev/restart';
/** On a pod with {@link RESTART}: a container that fails again after this many restarts stays stopped too. */
export const MAX_RESTARTS = 'skein.dev/max-restarts';
/**
 * On a pod: a TCP startup probe passes when any of these ports accepts connections, and after
 * {@link AWAIT_PORTS_SECONDS} anyway.
 */
export const AWAITED_PORTS = 'skein.dev/await-ports';
/** On a pod: variables of the image that its containers do not get, separated by commas. */
export const UNSET_VARIABLES = 'skein.dev/unset-variables';
/** On a pod: the signal that asks a container to stop, in place of the image's. */
export const STOP_SIGNAL = 'skein.dev/stop-signal';
/** On a pod: the seconds that it gets to stop, in place of its own. A deletion that names other seconds keeps those. */
export const STOP_SECONDS = 'skein.dev/stop-seconds';
/** On a pod: resource limits as `nofile=SOFT:HARD`, separated by commas; -1 is no limit. */
export const ULIMITS = 'skein.dev/ulimits';
/** On a pod: how many processes and threads a container may have. */
export const PIDS_LIMIT = 'skein.dev/pids-limit';
/** The largest number that the kernel takes. */
export const MAX_PIDS_LIMIT = 2 ** 22;
/** On a pod: mount options of its `emptyDir` volumes in memory, as `VOLUME:OPTION`, separated by commas. */
export const TMPFS_OPTIONS = 'skein.dev/tmpfs-options';
export const isTmpfsOption = (text: string): boolean =>
  /^(noexec|nosuid|nodev|mode=[0-7]{3,4}|[ug]id=\d{1,9}|nr_inodes=[1-9]\d{0,5}k?)$/.test(text);
/** On a pod of a project: where its containers get the read-only Docker API, as paths separated by commas. */
export const DOCKER_SOCKET = 'skein.dev/docker-socket';
/** On a pod of a project: the {@link KERNEL_DEVICES} that its containers get, separated by commas. */
export const DEVICES = 'skein.dev/kernel-devices';
/**
 * On a pod: the owners of new directories in claims, and of files in volumes that are copied once, as JSON such as
 * `{"VOLUME/PATH": "UID:GID"}`.
 */
export const OWNERS = 'skein.dev/directory-owners';

/**
 * `true` on a pod: an attach gets a container's output from its first byte. The start waits for the attach, for at most
 * {@link AWAIT_ATTACH_SECONDS}, if the runtime can attach that early. Otherwise the output comes from the log.
 */
export const AWAIT_ATTACH = 'skein.dev/await-attach';
export const AWAIT_ATTACH_SECONDS = 30;

/** Each of these may end in `.CONTAINER`, and is then for that container alone. */
export const PER_CONTAINER = [
  IMAGE_USER,
  IMAGE_GROUPS,
  RESTART,
  MAX_RESTARTS,
  AWAITED_PORTS,
  UNSET_VARIABLES,
  STOP_SIGNAL,
  ULIMITS,
  PIDS_LIMIT,
  DOCKER_SOCKET,
  DEVICES,
];

export const containerAnnotation = ({ annotations }: ObjectMeta, key: string, container: string): string | undefined =>
  annotations?.[`${key}.${container}`] ?? annotations?.[key];

/** Undefined for no limit, and for a value that is not a whole number. */
export function maxRestartsOf(metadata: ObjectMeta, container: string): number | undefined {
  const text = containerAnnotation(metadata, MAX_RESTARTS, container) ?? '';
  return /^\d{1,10}$/.test(text) ? Number(text) : undefined;
}

/** Whether the container has exited with 0 or used up its restarts, and the kubelet does not restart it. */
export function hasStopped({ metadata }: Pod, { name, state, restartCount }: ContainerStatus): boolean {
  if (!state?.terminated || containerAnnotation(metadata, RESTART, name) === undefined) return false;
  // A container is also shown as terminated for the moment before its restart.
  return state.terminated.exitCode === 0 || restartCount >= (maxRestartsOf(metadata, name) ?? Infinity);
}

export const AWAIT_PORTS_SECONDS = 30;
export const MAX_AWAITED_PORTS = 16;

/**
 * In a volume that is copied once, `FILE.skein-part-1` and so on are appended to `FILE`: an object holds only 1 MiB.
 */
export const FILE_PART = '.skein-part-';
/** In a volume that is copied once, a file of this name is not written: it stands for its directory, with that mode. */
export const DIRECTORY_MARK = '.skein-directory';

const SIGNALS =
  'HUP INT QUIT ILL TRAP ABRT BUS FPE KILL USR1 SEGV USR2 PIPE ALRM TERM STKFLT CHLD CONT STOP TSTP TTIN TTOU URG XCPU XFSZ VTALRM PROF WINCH IO PWR SYS';
/** The numbering of the C library, which reserves the first two real-time signals. */
const RTMIN = 34;
const RTMAX = 64;

/** Linux's number of `SIGQUIT`, `quit`, `3` or `SIGRTMIN+3`; undefined for anything else. */
export function signalNumberOf(text: string): number | undefined {
  const name = text.toUpperCase().replace(/^SIG/, '');
  const [, end, offset = 0] = /^RT(MIN|MAX)([+-]\d{1,2})?$/.exec(name) ?? [];
  const number = end
    ? (end === 'MIN' ? RTMIN : RTMAX) + Number(offset)
    : /^\d{1,2}$/.test(name)
      ? Number(name)
      : SIGNALS.split(' ').indexOf(name) + 1;
  return number >= (end ? RTMIN : 1) && number <= RTMAX ? number : undefined;
}

export const ULIMIT_NAMES =
  'as core cpu data fsize locks memlock msgqueue nice nofile nproc rss rtprio rttime sigpending stack'.split(' ');

/** These limits let a process take the CPU from all others, so a container needs the capability SYS_NICE for them. */
export const mayHaveUlimit = (name: string, context: SecurityContext | undefined): boolean =>
  (name !== 'nice' && name !== 'rtprio') ||
  context?.privileged === true ||
  (context?.capabilities?.add ?? []).some((one) => /^((CAP_)?SYS_NICE|ALL)$/i.test(one));

/** Devices that every machine has. A container gets one only with its capability, so Pod Security decides who may. */
export const KERNEL_DEVICES: ReadonlyMap<string, string> = new Map([
  ['/dev/net/tun', 'NET_ADMIN'],
  ['/dev/fuse', 'SYS_ADMIN'],
]);

export function mayHaveDevice(path: string, addedCapabilities: readonly string[]): boolean {
  const needed = KERNEL_DEVICES.get(path);
  return needed !== undefined && addedCapabilities.some((one) => [needed, `CAP_${needed}`, 'ALL'].includes(one));
}

export const MAX_DNS_ALIASES = 64;

/** The items of a comma-separated annotation. */
export const annotatedList = ({ annotations }: ObjectMeta, key: string): string[] =>
  annotations?.[key]?.split(',').map((item) => item.trim()) ?? [];

/** A DNS name whose labels may have underscores, in lower case. */
export const isDnsAlias = (name: string): boolean =>
  name.length <= 128 && name.split('.').every((label) => /^[a-z0-9_-]{1,63}$/.test(label));

export const dnsAliasesOf = (metadata: ObjectMeta): string[] =>
  annotatedList(metadata, DNS_ALIASES).filter(isDnsAlias).slice(0, MAX_DNS_ALIASES);
