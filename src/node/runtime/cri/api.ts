/** The part of the Container Runtime Interface (k8s.io/cri-api, `runtime.v1`) that is used here. */
import { MessageTable, type MessageFields } from '../../../api/protobuf/message-table.js';

const MESSAGES = {
  Empty: {},
  Id: { id: [1, 'string'] },
  IdVerbose: { id: [1, 'string'], verbose: [2, 'bool'] },
  Int: { value: [1, 'int64'] },
  Url: { url: [1, 'string'] },

  Version: { name: [2, 'string'], version: [3, 'string'] },
  Verbose: { verbose: [1, 'bool'] },
  Condition: { type: [1, 'string'], status: [2, 'bool'], reason: [3, 'string'], message: [4, 'string'] },
  Conditions: { conditions: [1, 'Condition*'] },
  HandlerFeatures: { recursiveReadOnly: [1, 'bool'] },
  Handler: { name: [1, 'string'], features: [2, 'HandlerFeatures'] },
  Features: { strictGroups: [1, 'bool'] },
  Status: { status: [1, 'Conditions'], info: [2, 'map'], handlers: [3, 'Handler*'], features: [4, 'Features'] },
  LinuxRuntimeConfig: { cgroupDriver: [1, 'int32'] },
  RuntimeConfig: { linux: [1, 'LinuxRuntimeConfig'] },

  Namespaces: { network: [1, 'int32'], pid: [2, 'int32'], ipc: [3, 'int32'], targetId: [4, 'string'] },
  SeLinux: { user: [1, 'string'], role: [2, 'string'], type: [3, 'string'], level: [4, 'string'] },
  Profile: { type: [1, 'int32'], localhostRef: [2, 'string'] },
  Resources: {
    cpuPeriodUs: [1, 'int64'],
    cpuQuotaUs: [2, 'int64'],
    cpuShares: [3, 'int64'],
    memoryLimitBytes: [4, 'int64'],
    oomScoreAdj: [5, 'int64'],
    unified: [9, 'map'],
    memorySwapLimitBytes: [10, 'int64'],
  },
  SandboxMetadata: { name: [1, 'string'], uid: [2, 'string'], namespace: [3, 'string'], attempt: [4, 'uint32'] },
  Dns: { servers: [1, 'string*'], searches: [2, 'string*'], options: [3, 'string*'] },
  SandboxSecurity: {
    namespaces: [1, 'Namespaces'],
    seLinux: [2, 'SeLinux'],
    privileged: [6, 'bool'],
    seccomp: [9, 'Profile'],
  },
  SandboxLinux: {
    cgroupParent: [1, 'string'],
    security: [2, 'SandboxSecurity'],
    sysctls: [3, 'map'],
    resources: [5, 'Resources'],
  },
  SandboxConfig: {
    metadata: [1, 'SandboxMetadata'],
    hostname: [2, 'string'],
    logDirectory: [3, 'string'],
    dns: [4, 'Dns'],
    labels: [6, 'map'],
    annotations: [7, 'map'],
    linux: [8, 'SandboxLinux'],
  },
  RunSandbox: { config: [1, 'SandboxConfig'], handler: [2, 'string'] },
  SandboxFilter: { labels: [3, 'map'] },
  ListSandboxes: { filter: [1, 'SandboxFilter'] },
  ListedSandbox: { id: [1, 'string'], metadata: [2, 'SandboxMetadata'], state: [3, 'int32'] },
  Sandboxes: { items: [1, 'ListedSandbox*'] },
  Ip: { ip: [1, 'string'] },
  SandboxNetwork: { ip: [1, 'string'], additionalIps: [2, 'Ip*'] },
  Sandbox: {
    id: [1, 'string'],
    state: [3, 'int32'],
    createdAt: [4, 'int64'],
    network: [5, 'SandboxNetwork'],
    annotations: [8, 'map'],
  },
  SandboxStatus: { status: [1, 'Sandbox'], info: [2, 'map'] },

  ContainerMetadata: { name: [1, 'string'], attempt: [2, 'uint32'] },
  ImageSpec: { image: [1, 'string'], userSpecifiedImage: [18, 'string'] },
  Variable: { key: [1, 'string'], value: [2, 'string'] },
  Mount: {
    containerPath: [1, 'string'],
    hostPath: [2, 'string'],
    readOnly: [3, 'bool'],
    relabel: [4, 'bool'],
    propagation: [5, 'int32'],
    recursive: [8, 'bool'],
  },
  Device: { containerPath: [1, 'string'], hostPath: [2, 'string'], permissions: [3, 'string'] },
  CdiDevice: { name: [1, 'string'] },
  Capabilities: { add: [1, 'string*'], drop: [2, 'string*'] },
  ContainerSecurity: {
    capabilities: [1, 'Capabilities'],
    privileged: [2, 'bool'],
    namespaces: [3, 'Namespaces'],
    seLinux: [4, 'SeLinux'],
    uid: [5, 'Int'],
    username: [6, 'string'],
    readOnlyRootfs: [7, 'bool'],
    groups: [8, 'int64*'],
    noNewPrivileges: [11, 'bool'],
    gid: [12, 'Int'],
    maskedPaths: [13, 'string*'],
    readOnlyPaths: [14, 'string*'],
    seccomp: [15, 'Profile'],
    appArmor: [16, 'Profile'],
    groupsPolicy: [17, 'int32'],
  },
  ContainerLinux: { resources: [1, 'Resources'], security: [2, 'ContainerSecurity'] },
  ContainerConfig: {
    metadata: [1, 'ContainerMetadata'],
    image: [2, 'ImageSpec'],
    command: [3, 'string*'],
    args: [4, 'string*'],
    workingDir: [5, 'string'],
    env: [6, 'Variable*'],
    mounts: [7, 'Mount*'],
    devices: [8, 'Device*'],
    labels: [9, 'map'],
    annotations: [10, 'map'],
    logPath: [11, 'string'],
    stdin: [12, 'bool'],
    stdinOnce: [13, 'bool'],
    tty: [14, 'bool'],
    linux: [15, 'ContainerLinux'],
    cdiDevices: [17, 'CdiDevice*'],
  },
  CreateContainer: { sandboxId: [1, 'string'], config: [2, 'ContainerConfig'], sandbox: [3, 'SandboxConfig'] },
  StopContainer: { id: [1, 'string'], timeoutSeconds: [2, 'int64'] },
  UpdateContainer: { id: [1, 'string'], resources: [2, 'Resources'] },
  ContainerFilter: { labels: [4, 'map'] },
  ListContainers: { filter: [1, 'ContainerFilter'] },
  ListedContainer: { id: [1, 'string'], sandboxId: [2, 'string'], state: [6, 'int32'], labels: [8, 'map'] },
  Containers: { items: [1, 'ListedContainer*'] },
  LinuxUser: { uid: [1, 'int64'], gid: [2, 'int64'], additionalGids: [3, 'int64*'] },
  User: { linux: [1, 'LinuxUser'] },
  Container: {
    id: [1, 'string'],
    state: [3, 'int32'],
    createdAt: [4, 'int64'],
    startedAt: [5, 'int64'],
    finishedAt: [6, 'int64'],
    exitCode: [7, 'int32'],
    reason: [10, 'string'],
    message: [11, 'string'],
    annotations: [13, 'map'],
    user: [18, 'User'],
  },
  ContainerStatus: { status: [1, 'Container'], info: [2, 'map'] },

  ExecSync: { id: [1, 'string'], command: [2, 'string*'], timeoutSeconds: [3, 'int64'] },
  ExecResult: { stdout: [1, 'bytes'], stderr: [2, 'bytes'], exitCode: [3, 'int32'] },
  Exec: {
    id: [1, 'string'],
    command: [2, 'string*'],
    tty: [3, 'bool'],
    stdin: [4, 'bool'],
    stdout: [5, 'bool'],
    stderr: [6, 'bool'],
  },
  Attach: { id: [1, 'string'], stdin: [2, 'bool'], tty: [3, 'bool'], stdout: [4, 'bool'], stderr: [5, 'bool'] },

  ListStats: { filter: [1, 'Id'] },
  Cpu: { nanoseconds: [2, 'Int'] },
  Memory: { workingSetBytes: [2, 'Int'] },
  Mountpoint: { path: [1, 'string'] },
  FileSystem: { mountpoint: [2, 'Mountpoint'], usedBytes: [3, 'Int'], usedInodes: [4, 'Int'] },
  ContainerStats: { cpu: [2, 'Cpu'], memory: [3, 'Memory'], writableLayer: [4, 'FileSystem'] },
  Stats: { items: [1, 'ContainerStats*'] },

  ImageRequest: { image: [1, 'ImageSpec'], verbose: [2, 'bool'] },
  Image: {
    id: [1, 'string'],
    tags: [2, 'string*'],
    digests: [3, 'string*'],
    size: [4, 'uint64'],
    uid: [5, 'Int'],
    username: [6, 'string'],
  },
  ImageStatus: { image: [1, 'Image'], info: [2, 'map'] },
  Images: { items: [1, 'Image*'] },
  Auth: { username: [1, 'string'], password: [2, 'string'] },
  PullImage: { image: [1, 'ImageSpec'], auth: [2, 'Auth'] },
  FileSystems: { items: [1, 'FileSystem*'] },
} as const satisfies Record<string, MessageFields>;

type MessageName = keyof typeof MESSAGES;
export const messages = new MessageTable(MESSAGES);

type Texts = Readonly<Record<string, string>>;
type Int = { readonly value: number } | null;
type List<T> = { readonly items: readonly T[] };

export interface Status {
  readonly status: {
    readonly conditions: readonly { type: string; status: boolean; reason: string; message: string }[];
  } | null;
  readonly info: Texts;
  readonly handlers: readonly { readonly name: string; readonly features: { recursiveReadOnly: boolean } | null }[];
  readonly features: { readonly strictGroups: boolean } | null;
}

export interface ListedSandbox {
  readonly id: string;
  readonly metadata: { readonly uid: string; readonly attempt: number };
  readonly state: number;
}

export interface ListedContainer {
  readonly id: string;
  readonly sandboxId: string;
  readonly state: number;
  readonly labels: Texts;
}

/** Times are nanoseconds since the epoch. `info` is runtime-specific, and present only if requested with `verbose`. */
export interface SandboxStatus {
  readonly status: {
    readonly id: string;
    readonly state: number;
    readonly createdAt: number;
    readonly network: { readonly ip: string; readonly additionalIps: readonly { readonly ip: string }[] } | null;
    readonly annotations: Texts;
  };
  readonly info: Texts;
}

export interface ContainerStatus {
  readonly status: {
    readonly id: string;
    readonly state: number;
    readonly createdAt: number;
    readonly startedAt: number;
    readonly finishedAt: number;
    readonly exitCode: number;
    readonly reason: string;
    readonly message: string;
    readonly annotations: Texts;
    readonly user: { readonly linux: { uid: number; gid: number; additionalGids: number[] } | null } | null;
  };
  readonly info: Texts;
}

interface FileSystem {
  readonly mountpoint: { readonly path: string } | null;
  readonly usedBytes: Int;
  readonly usedInodes: Int;
}

export interface ContainerStats {
  readonly cpu: { readonly nanoseconds: Int } | null;
  readonly memory: { readonly workingSetBytes: Int } | null;
  readonly writableLayer: FileSystem | null;
}

export interface CriImage {
  readonly id: string;
  readonly tags: readonly string[];
  readonly digests: readonly string[];
  readonly size: number;
  readonly uid: Int;
  readonly username: string;
}

export interface Method<Response> {
  readonly path: string;
  readonly request: MessageName;
  readonly decode: (bytes: Uint8Array) => Response;
}

const methodOf =
  (service: string) =>
  <Response = object>(name: string, request: MessageName, response: MessageName = 'Empty'): Method<Response> => ({
    path: `/runtime.v1.${service}/${name}`,
    request,
    decode: (bytes) => messages.decode<Response>(response, bytes),
  });
const runtime = methodOf('RuntimeService');
const images = methodOf('ImageService');

export const CRI = {
  version: runtime<{ name: string; version: string }>('Version', 'Empty', 'Version'),
  status: runtime<Status>('Status', 'Verbose', 'Status'),
  runtimeConfig: runtime<{ linux: { cgroupDriver: number } | null }>('RuntimeConfig', 'Empty', 'RuntimeConfig'),
  runSandbox: runtime<{ id: string }>('RunPodSandbox', 'RunSandbox', 'Id'),
  stopSandbox: runtime('StopPodSandbox', 'Id'),
  removeSandbox: runtime('RemovePodSandbox', 'Id'),
  listSandboxes: runtime<List<ListedSandbox>>('ListPodSandbox', 'ListSandboxes', 'Sandboxes'),
  sandboxStatus: runtime<SandboxStatus>('PodSandboxStatus', 'IdVerbose', 'SandboxStatus'),
  createContainer: runtime<{ id: string }>('CreateContainer', 'CreateContainer', 'Id'),
  startContainer: runtime('StartContainer', 'Id'),
  updateContainer: runtime('UpdateContainerResources', 'UpdateContainer'),
  stopContainer: runtime('StopContainer', 'StopContainer'),
  removeContainer: runtime('RemoveContainer', 'Id'),
  listContainers: runtime<List<ListedContainer>>('ListContainers', 'ListContainers', 'Containers'),
  containerStatus: runtime<ContainerStatus>('ContainerStatus', 'IdVerbose', 'ContainerStatus'),
  reopenLog: runtime('ReopenContainerLog', 'Id'),
  execSync: runtime<{ stdout: Uint8Array; stderr: Uint8Array; exitCode: number }>('ExecSync', 'ExecSync', 'ExecResult'),
  exec: runtime<{ url: string }>('Exec', 'Exec', 'Url'),
  attach: runtime<{ url: string }>('Attach', 'Attach', 'Url'),
  listStats: runtime<List<ContainerStats>>('ListContainerStats', 'ListStats', 'Stats'),
  listImages: images<List<CriImage>>('ListImages', 'Empty', 'Images'),
  imageStatus: images<{ image: CriImage | null; info: Readonly<Record<string, string>> }>(
    'ImageStatus',
    'ImageRequest',
    'ImageStatus',
  ),
  pullImage: images('PullImage', 'PullImage'),
  removeImage: images('RemoveImage', 'ImageRequest'),
  imageFileSystems: images<List<FileSystem>>('ImageFsInfo', 'Empty', 'FileSystems'),
};

export const SANDBOX_READY = 0;
export const CONTAINER_STATES = ['created', 'running', 'exited', 'unknown'] as const;
export const SYSTEMD_DRIVER = 0;
export const NAMESPACE_MODE = { pod: 0, container: 1, node: 2, target: 3 } as const;
export const PROFILE = { runtimeDefault: 0, unconfined: 1, localhost: 2 } as const;
export const PROPAGATION = { private: 0, rslave: 1, rshared: 2 } as const;
export const GROUPS_POLICY = { merge: 0, strict: 1 } as const;
