/**
 * A node of a cluster on one machine: a container of this machine's Docker Engine, in which an engine of its own and an
 * agent run. Its programs are this machine's, mounted read-only, so that there is no image to fetch: the container's
 * own is an empty root directory. It may do what a machine may, as far as this one lets anybody: `--privileged` would
 * fail where that is not all.
 */
import { existsSync, lstatSync, readFileSync } from 'node:fs';
import { buffer } from 'node:stream/consumers';
import { pack } from 'tar-stream';
import type { ClusterDescription, ClusterNode, Mount, PortMapping } from './kind-config.js';
import { nativeScript } from '../../platform/host/native.js';

export const CLUSTER_LABEL = 'dev.skein.cluster';
export const ROLE_LABEL = 'dev.skein.role';
export const NODE_IMAGE = 'skein/node:1';
export const DATA_DIR = '/var/lib/skein';
export const API_PORT = 6443;
/** Where the nodes after the first wait for their token; native/shell/node-container.sh has the same path. */
export const TOKEN_FILE = '/var/lib/join-token';

const FOLDERS = [
  'dev',
  'etc',
  'home',
  'opt',
  'proc',
  'root',
  'run',
  'srv',
  'sys',
  'tmp',
  'usr',
  'var/lib',
  'var/log',
  'var/tmp',
];
const FILES: Readonly<Record<string, string>> = {
  'etc/passwd': 'root:x:0:0:root:/root:/bin/sh\nnobody:x:65534:65534:nobody:/nonexistent:/usr/sbin/nologin\n',
  'etc/group': 'root:x:0:\nnogroup:x:65534:\n',
  'etc/nsswitch.conf': 'hosts: files dns\n',
  'etc/os-release': 'PRETTY_NAME="skein node"\nID=skein\n',
};
/** Where programs and libraries are: links into /usr, or folders on older systems. */
const ROOTS = ['bin', 'sbin', 'lib', 'lib32', 'lib64', 'libx32'];
/** The host settings that the machine's programs need: the iptables variant and the trusted certificates. */
const SETTINGS = [
  '/etc/alternatives',
  '/etc/ssl',
  '/etc/pki',
  '/etc/ca-certificates',
  '/etc/docker/certs.d',
  '/etc/ld.so.conf.d',
  '/etc/ld.so.cache',
];

const isLink = (path: string) => lstatSync(path, { throwIfNoEntry: false })?.isSymbolicLink() === true;

/** The node image: folders, and links where this machine has links. */
export function nodeImage(): Promise<Buffer> {
  const archive = pack();
  const mtime = new Date(0);
  for (const name of FOLDERS) {
    archive.entry({ name, type: 'directory', mode: name.endsWith('tmp') ? 0o1777 : 0o755, mtime });
  }
  for (const [name, text] of Object.entries(FILES)) archive.entry({ name, mode: 0o644, mtime }, text);
  for (const name of ROOTS.filter((one) => isLink(`/${one}`))) {
    archive.entry({ name, type: 'symlink', linkname: `usr/${name}`, mtime });
  }
  archive.entry({ name: 'var/run', type: 'symlink', linkname: '/run', mtime });
  archive.finalize();
  return buffer(archive);
}

/** What of this machine a node sees besides its data. */
export function machineFolders(program: readonly string[]): string[] {
  const folders = ['/usr', ...ROOTS.map((name) => `/${name}`).filter((path) => existsSync(path) && !isLink(path))];
  const outside = program.filter((path) => !folders.some((folder) => path.startsWith(`${folder}/`)));
  return [...folders, ...SETTINGS.filter((path) => existsSync(path)), ...outside];
}

/** Linux's capabilities by their bits: those that every Docker Engine knows. */
const CAPABILITIES = (
  'CHOWN DAC_OVERRIDE DAC_READ_SEARCH FOWNER FSETID KILL SETGID SETUID SETPCAP LINUX_IMMUTABLE NET_BIND_SERVICE NET_BROADCAST ' +
  'NET_ADMIN NET_RAW IPC_LOCK IPC_OWNER SYS_MODULE SYS_RAWIO SYS_CHROOT SYS_PTRACE SYS_PACCT SYS_ADMIN SYS_BOOT SYS_NICE ' +
  'SYS_RESOURCE SYS_TIME SYS_TTY_CONFIG MKNOD LEASE AUDIT_WRITE AUDIT_CONTROL SETFCAP MAC_OVERRIDE MAC_ADMIN SYSLOG WAKE_ALARM ' +
  'BLOCK_SUSPEND AUDIT_READ'
).split(' ');

/** Returns the capabilities that no process can have on this machine, as when it is itself a container or a sandbox. */
export function withheldCapabilities(status = readFileSync('/proc/self/status', 'utf8')): string[] {
  const bound = BigInt(`0x${/^CapBnd:\s*([0-9a-f]+)$/m.exec(status)?.[1] ?? 'ffffffffffffffff'}`);
  return CAPABILITIES.filter((_, bit) => ((bound >> BigInt(bit)) & 1n) === 0n);
}

export interface NodeProgram {
  /** Node.js and the program's main file. */
  readonly command: readonly [node: string, main: string];
  /** Folders and files that these need. */
  readonly folders: readonly string[];
  /** Capabilities that cannot be had: see {@link withheldCapabilities}. */
  readonly withheld: readonly string[];
}

const UNCONFINED = ['seccomp=unconfined', 'apparmor=unconfined', 'systempaths=unconfined', 'label=disable'];

/** Pure: the arguments of `docker` that start a node. */
export function nodeArguments(
  cluster: ClusterDescription,
  node: ClusterNode,
  { command, folders, withheld }: NodeProgram,
  apiPort: number | undefined,
): string[] {
  const settings: Record<string, string | undefined> = {
    SKEIN_NAME: node.name,
    SKEIN_DATA_DIR: DATA_DIR,
    SKEIN_DOCKER_HOST: 'unix:///run/docker.sock',
    SKEIN_TLS_NAMES: ['localhost', '127.0.0.1', cluster.apiAddress].join(','),
    // The nodes' network never leaves this machine.
    SKEIN_POD_NETWORK: 'auto',
    SKEIN_CLUSTER_CIDR: cluster.podSubnet,
    SKEIN_SERVICE_CIDR: cluster.serviceSubnet,
    WAITS: apiPort === undefined ? '1' : undefined,
    PATH: '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin',
  };
  const ports = [
    ...(apiPort === undefined
      ? []
      : [{ listenAddress: cluster.apiAddress, hostPort: apiPort, containerPort: API_PORT, protocol: 'tcp' }]),
    ...node.ports,
  ] as readonly PortMapping[];
  return [
    ['run', '--detach', '--restart=unless-stopped', '--pull=never'],
    ['--cap-add=ALL', ...withheld.map((name) => `--cap-drop=${name}`)],
    UNCONFINED.flatMap((option) => ['--security-opt', option]),
    ['--device-cgroup-rule', 'a *:* rwm', '--cgroupns=private'],
    ['--name', node.name, '--hostname', node.name],
    ['--label', `${CLUSTER_LABEL}=${cluster.name}`, '--label', `${ROLE_LABEL}=${node.role}`],
    // Images and containers of the inner engine need a real file system below them.
    ['--volume', '/var', '--tmpfs', '/run:exec', '--tmpfs', '/tmp:exec'],
    folders.flatMap((path) => ['--volume', `${path}:${path}:ro`]),
    node.mounts.flatMap((mount) => ['--volume', mountText(mount)]),
    ports.flatMap((mapping) => ['--publish', portText(mapping)]),
    Object.entries(settings).flatMap(([key, value]) => (value === undefined ? [] : ['--env', `${key}=${value}`])),
    [NODE_IMAGE, '/bin/sh', '-c', nativeScript('shell/node-container.sh'), 'node', ...command, 'agent'],
  ].flat();
}

const PROPAGATION = { None: [], HostToContainer: ['rslave'], Bidirectional: ['rshared'] } as const;

function mountText({ hostPath, containerPath, readOnly, selinuxRelabel, propagation }: Mount): string {
  const options = [...(readOnly ? ['ro'] : []), ...(selinuxRelabel ? ['Z'] : []), ...PROPAGATION[propagation]];
  return [hostPath, containerPath, ...(options.length > 0 ? [options.join(',')] : [])].join(':');
}

const portText = ({ listenAddress, hostPort, containerPort, protocol }: PortMapping) =>
  `${listenAddress}:${hostPort > 0 ? hostPort : ''}:${containerPort}/${protocol}`;
