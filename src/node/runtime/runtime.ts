/**
 * What the kubelet needs of a container engine: shaped after the CRI, reduced to what one node needs. Implemented by
 * `docker` (Docker Engine, or Podman's compatible socket), `containerd`, `cri`, `process` (plain supervised processes)
 * and `fake` (simulation, scale tests). One contract suite runs against all of them.
 *
 * The runtime is the truth about what runs: everything the kubelet must remember about a container travels in its
 * labels and annotations, so a restarted agent adopts what it finds.
 */
import type { Duplex, Readable } from 'node:stream';
import type { ImageSettings } from '../../api/skein/image-settings.js';
import type { DeviceGrants } from './device-grants.js';

/** Identity of a pod on this node; stored as labels on all of its containers. */
export interface PodIdentity {
  readonly namespace: string;
  readonly name: string;
  readonly uid: string;
}

/** Parts of an SELinux label; what is left out is the engine's choice. */
export interface SeLinuxLabel {
  readonly user?: string;
  readonly role?: string;
  readonly type?: string;
  readonly level?: string;
}

export interface SandboxConfig extends PodIdentity {
  /** Increases when the sandbox of a pod has to be recreated. */
  readonly attempt: number;
  /** A sandbox of the same pod in which nothing runs. It loses its addresses to this one, and must then be removed. */
  readonly replaces?: string | undefined;
  readonly hostname: string;
  /** Share the host's network instead of having one of its own. */
  readonly hostNetwork: boolean;
  readonly hostPid: boolean;
  readonly hostIpc: boolean;
  readonly shareProcessNamespace: boolean;
  /** A container of the pod is privileged. */
  readonly privileged?: boolean;
  readonly seLinux?: SeLinuxLabel | undefined;
  /**
   * The sandbox only ever has one container, apart from others that join it, so that container may hold the namespaces
   * itself.
   */
  readonly lone?: boolean;
  /**
   * The handler of the pod's RuntimeClass; absent for the runtime's default. A runtime that does not have it refuses
   * the sandbox.
   */
  readonly handler?: string | undefined;
  /**
   * The sandbox's containers share their own user namespace. This excludes `lone`, and needs
   * {@link RuntimeFeatures.userNamespaces}.
   */
  readonly userNamespace?: boolean;
  /** Limits of all its containers together, which then are in a cgroup of the pod. Not with `lone`. */
  readonly limits?: CgroupLimits | undefined;
  readonly sysctls: Readonly<Record<string, string>>;
  readonly dns: {
    readonly servers: readonly string[];
    readonly searches: readonly string[];
    readonly options: readonly string[];
  };
  readonly annotations: Readonly<Record<string, string>>;
}

export type SandboxState = 'ready' | 'notready';

export interface Sandbox extends PodIdentity {
  readonly id: string;
  readonly attempt: number;
  readonly state: SandboxState;
  readonly createdAtMs: number;
  /** Process id of the sandbox on this host: its network namespace is `/proc/<pid>/ns/net`. 0 when not running. */
  readonly pid: number;
  /** The pod's addresses as given by {@link PodNetwork}; empty for host network. */
  readonly ips: readonly string[];
  readonly hostNetwork: boolean;
  readonly annotations: Readonly<Record<string, string>>;
}

export interface Mount {
  readonly hostPath: string;
  readonly containerPath: string;
  readonly readOnly: boolean;
  /** Read-only also what is mounted below it. */
  readonly recursive?: boolean;
  /** Belongs to the pod alone: an SELinux host labels it for the pod. */
  readonly relabel?: boolean;
  readonly propagation: 'private' | 'rslave' | 'rshared';
  /** A device, which the container may use as such. */
  readonly isDevice?: boolean;
  /**
   * An empty volume is filled with the image's files at `containerPath` before the container starts. Not for plain
   * processes.
   */
  readonly fromImage?: boolean;
  /** An image on this node is mounted, read-only, instead of `hostPath`. Needs {@link RuntimeFeatures.imageVolumes}. */
  readonly image?: { readonly id: string; readonly subPath: string };
}

/** What can change while a container runs. */
export interface CgroupLimits {
  /** CPU shares relative to others (cgroup v1 scale: 1024 is one core). */
  readonly cpuShares: number;
  /** CPU time in microseconds per `cpuPeriodUs`; 0 for no limit. */
  readonly cpuQuotaUs: number;
  readonly cpuPeriodUs: number;
  /** Bytes; 0 for no limit. */
  readonly memoryLimitBytes: number;
}

export interface ContainerResources extends CgroupLimits {
  /** -1000 to 1000, as the kernel takes it. */
  readonly oomScoreAdj: number;
}

/** A resource limit of setrlimit(2), named as `nofile`; -1 is no limit. */
export interface Ulimit {
  readonly name: string;
  readonly soft: number;
  readonly hard: number;
}

export interface ContainerConfig {
  readonly pod: PodIdentity;
  readonly sandboxId: string;
  /**
   * The id of the container whose processes this one sees and can signal; if undefined, the sandbox's setting applies.
   */
  readonly processesOf?: string | undefined;
  /** The container's name in the pod. */
  readonly name: string;
  /** Restart count: 0 for the first run. */
  readonly attempt: number;
  readonly imageId: string;
  /** The image as written in the pod. */
  readonly image: string;
  /** Replaces the image's entrypoint when given. */
  readonly command: readonly string[] | undefined;
  readonly args: readonly string[] | undefined;
  readonly workingDir: string | undefined;
  readonly env: readonly (readonly [name: string, value: string])[];
  /** The image's variables that are left out, unless `env` has them. A CRI runtime can only make them empty. */
  readonly unsetEnv?: readonly string[];
  readonly mounts: readonly Mount[];
  readonly resources: ContainerResources;
  readonly user: string | undefined;
  readonly groups: readonly number[];
  /** Further groups, from the image's `/etc/group`. Docker and containerd only. */
  readonly groupNames?: readonly string[];
  /** The user's groups in the image's `/etc/group` are left out. Needs {@link RuntimeFeatures.strictGroups}. */
  readonly strictGroups?: boolean;
  /** Nothing in `/proc` and `/sys` is hidden. Only in a user namespace. */
  readonly unmaskedProc?: boolean;
  readonly privileged: boolean;
  /** On Docker, a privileged container gets the engine's default cgroup namespace instead of the host's. */
  readonly defaultCgroupNamespace?: boolean;
  readonly readOnlyRootfs: boolean;
  readonly addCapabilities: readonly string[];
  readonly dropCapabilities: readonly string[];
  readonly noNewPrivileges: boolean;
  /** Filter of system calls: `unconfined`, or a profile as JSON; the engine's own by default. */
  readonly seccomp?: string | undefined;
  /** `unconfined`, or a profile that the kernel has, by name; the engine's own by default. */
  readonly appArmor?: string | undefined;
  /** The pod asked for the runtime's default AppArmor profile: the container must not run without one. */
  readonly requiresAppArmor?: boolean;
  readonly seLinux?: SeLinuxLabel | undefined;
  /** The number of the stop signal, overriding the image's. Docker and containerd only, as are `ulimits`. */
  readonly stopSignal?: number;
  readonly ulimits?: readonly Ulimit[];
  /** Processes and threads. A runtime that cannot limit them refuses the container. */
  readonly pidsLimit?: number;
  readonly devices?: DeviceGrants | undefined;
  /** The handler of the container's sandbox. */
  readonly handler?: string | undefined;
  readonly stdin: boolean;
  readonly stdinOnce: boolean;
  readonly tty: boolean;
  readonly labels: Readonly<Record<string, string>>;
  readonly annotations: Readonly<Record<string, string>>;
}

export interface ProcessUser {
  readonly uid: number;
  readonly gid: number;
  readonly additionalGids: readonly number[];
}

/** What a runtime can do on this machine. */
export interface RuntimeFeatures {
  readonly userNamespaces: boolean;
  readonly recursiveReadOnly: boolean;
  readonly imageVolumes: boolean;
  readonly strictGroups: boolean;
  /** Limits of running containers can be changed. */
  readonly resize: boolean;
  /** {@link SandboxConfig.limits} */
  readonly podLimits: boolean;
  /** When the engine last started, if that ends all containers and the time is known. */
  readonly startedAtMs?: number | undefined;
  /** RuntimeClass handlers that are known to be there. */
  readonly handlers?: readonly string[];
}

export interface ContainerDiskUse {
  readonly writtenBytes: number;
  readonly logBytes: number;
  /** Absent where they were not counted. */
  readonly writtenInodes?: number | undefined;
  readonly logInodes?: number | undefined;
}

export type Warn = (message: string) => void;

export type ContainerState = 'created' | 'running' | 'exited' | 'unknown';

export interface Container {
  readonly id: string;
  readonly pod: PodIdentity;
  readonly sandboxId: string;
  readonly name: string;
  readonly attempt: number;
  readonly state: ContainerState;
  readonly image: string;
  readonly imageId: string;
  readonly createdAtMs: number;
  /** 0 before it started. */
  readonly startedAtMs: number;
  /** 0 before it finished. */
  readonly finishedAtMs: number;
  /** Meaningful when exited. */
  readonly exitCode: number;
  /** `Completed`, `Error`, `OOMKilled`, `ContainerCannotRun`, … */
  readonly reason: string;
  /** Human-readable detail of a failure, may be empty. */
  readonly message: string;
  readonly pid: number;
  /** The user that the container's first process started as; absent if unknown. */
  readonly user?: ProcessUser | undefined;
  readonly annotations: Readonly<Record<string, string>>;
}

export interface Image {
  /** `sha256:…` */
  readonly id: string;
  readonly tags: readonly string[];
  readonly digests: readonly string[];
  /**
   * The engine makes up a digest for every tag (Docker's containerd image store), so having one does not mean that a
   * registry has it.
   */
  readonly hasLocalDigests?: boolean;
  readonly sizeBytes: number;
  /** The image's configured user, may be empty. */
  readonly user: string;
  /** Absent if the runtime does not report them, and possibly in a list of images. */
  readonly settings?: ImageSettings | undefined;
  /** `linux/amd64`; absent where the runtime knows none. */
  readonly platform?: string;
  /** Made for other machines than this one. */
  readonly foreign?: boolean;
  /** {@link Runtime.saveImage} refuses it, so peers cannot get it from this node. */
  readonly cannotBeSaved?: boolean;
}

export interface LogOptions {
  readonly follow: boolean;
  readonly tailLines: number | undefined;
  /** Milliseconds since the epoch. */
  readonly sinceMs: number | undefined;
  readonly timestamps: boolean;
  readonly signal: AbortSignal;
}

/** One piece of a container's log: complete lines when the engine keeps lines. */
export interface LogChunk {
  readonly stream: 'stdout' | 'stderr';
  readonly data: Uint8Array;
}

/**
 * Takes a piece of output. Nothing more is read of the program until a promise that it returns is settled: so a slow
 * reader slows it.
 */
export type TakeOutput = (data: Uint8Array) => unknown;

export type OwnVolume = Pick<Mount, 'hostPath' | 'containerPath'>;

export interface ExecOptions {
  /** `USER[:GROUP]` in place of the container's, if {@link Runtime.execsAsUser}. */
  readonly user?: string;
  readonly command: readonly string[];
  readonly tty: boolean;
  readonly stdin: Readable | undefined;
  readonly onStdout: TakeOutput;
  readonly onStderr: TakeOutput;
  /** Terminal sizes as they come. */
  readonly resize?: AsyncIterable<{ readonly columns: number; readonly rows: number }>;
  /** Closes the streams. */
  readonly signal: AbortSignal;
  /** An abort also kills what the command has started; without it, that may go on. */
  readonly killOnAbort?: boolean;
  /** The time until the signal aborts, for a runtime that needs the timeout in advance to kill a command. */
  readonly abortsAfterMs?: number | undefined;
  /** Called immediately if the runtime can report whether the command is already running or has exited. */
  readonly observe?: (hasBegun: () => Promise<boolean>) => void;
}

/** Notifies the listener to re-read this pod's containers. It is level-triggered and may be spurious. */
export interface RuntimeEvent {
  readonly podUid: string;
}

/** Gives a sandbox its place in the pod network; implemented by `node/network`, passed to the runtime. */
export interface PodNetwork {
  /** The addresses that {@link attach} will give the sandbox. Idempotent. */
  reserve(sandboxId: string): Promise<readonly string[]>;
  /**
   * Connects the network namespace of process `pid` and returns the pod's addresses (IPv4 first). Idempotent. Another
   * process than before takes over the addresses.
   */
  attach(sandboxId: string, pid: number): Promise<readonly string[]>;
  /** Disconnects a sandbox, and reserves its addresses for one that has none yet. */
  handOver(fromSandboxId: string, toSandboxId: string): Promise<void>;
  /** Frees what {@link attach} and {@link reserve} took. Does nothing for an unknown sandbox. */
  detach(sandboxId: string): Promise<void>;
}

export interface Runtime {
  /** `docker`, `process`, `fake`, and what `kubectl get node -o wide` shows: `docker://20.10.24`. */
  readonly name: string;
  version(): Promise<string>;
  /** Throws {@link RuntimeError} `ERR_RUNTIME_UNREACHABLE` when the engine does not answer. */
  start(): Promise<void>;
  /** Known once it has started. */
  features(): RuntimeFeatures;
  /** Leaves everything running. */
  stop(): Promise<void>;
  /** Removes what the agent has put into the runtime's own directories. For after the last pod has gone. */
  vacate?(): Promise<void>;
  /** Calls `listener` after every change, until the returned function is called. */
  onEvent(listener: (event: RuntimeEvent) => void): () => void;

  /** Everything of ours on this node, also what no longer runs. One engine call whatever the number of pods. */
  list(): Promise<{ readonly sandboxes: readonly Sandbox[]; readonly containers: readonly Container[] }>;
  /** The same for one pod. */
  listPod(uid: string): Promise<{ readonly sandboxes: readonly Sandbox[]; readonly containers: readonly Container[] }>;

  /** Makes and starts the sandbox and attaches it to the network. A failure leaves nothing behind. */
  runSandbox(config: SandboxConfig): Promise<Sandbox>;
  /** Only for a sandbox that was made with limits. */
  updateSandbox(id: string, limits: CgroupLimits): Promise<void>;
  stopSandbox(id: string): Promise<void>;
  removeSandbox(id: string): Promise<void>;

  /**
   * `warn` is called for settings that this machine cannot enforce, such as a memory limit without the memory cgroup.
   */
  createContainer(config: ContainerConfig, warn?: Warn): Promise<string>;
  startContainer(id: string): Promise<void>;
  /** Changes the limits of a running container. A limit cannot be removed. */
  updateContainer(id: string, limits: CgroupLimits): Promise<void>;
  /** Asks it to stop and kills it after `graceSeconds`. Resolves when it is gone. */
  stopContainer(id: string, graceSeconds: number): Promise<void>;
  /** Sends its stop signal and never kills it. Resolves with whether it has ended within that time. */
  askToStop(id: string, seconds: number): Promise<boolean>;
  /** Sends a signal to its process, unless that has ended. */
  signalContainer?(id: string, signal: number): Promise<void>;
  removeContainer(id: string): Promise<void>;
  /** The directories that the runtime has made for the image's `VOLUME`s, and removes with the container. */
  ownVolumes?(id: string): Promise<OwnVolume[]>;

  logs(id: string, options: LogOptions): AsyncIterable<LogChunk>;
  /**
   * The file on this machine that the container's log is written to, put aside as `.1` and so on; absent where there is
   * none.
   */
  logFile?(id: string): Promise<string | undefined>;
  readonly execsAsUser?: boolean;
  /** Resolves with the exit code. */
  exec(id: string, options: ExecOptions): Promise<number>;
  attach(id: string, options: Omit<ExecOptions, 'command'>): Promise<void>;
  /** Attaches to a container that was created and not started. No output after `onAttached` is missed. */
  attachBeforeStart?(id: string, options: Omit<ExecOptions, 'command'>, onAttached: () => void): Promise<void>;
  /** A connection to a port inside the sandbox's network namespace. */
  portForward(sandboxId: string, port: number): Promise<Duplex>;
  /** CPU and memory use; undefined when it does not run. */
  stats(id: string): Promise<{ readonly cpuNanoseconds: number; readonly memoryBytes: number } | undefined>;
  /**
   * Returns what the container has written outside of volumes; undefined if it does not exist or the usage is unknown.
   * This call is expensive.
   */
  diskUse(id: string, countInodes?: boolean): Promise<ContainerDiskUse | undefined>;

  imageStatus(reference: string): Promise<Image | undefined>;
  listImages(): Promise<readonly Image[]>;
  /** Pulls from a registry. Throws {@link RuntimeError} `ERR_IMAGE_PULL` with the engine's text. */
  pullImage(reference: string, auth?: { readonly username: string; readonly password: string }): Promise<Image>;
  removeImage(id: string): Promise<void>;
  /** Where images are on this machine; undefined when they are not on it. */
  imageDirectory(): Promise<string | undefined>;
  /** Makes an image that is here known by another reference, also by one with a digest. */
  nameImage(id: string, reference: string): Promise<void>;
  /** Reads a `docker save` archive and returns the tags it brought, and the ids of images without any. */
  loadImage(archive: Readable): Promise<readonly string[]>;
  /** Writes a `docker save` archive. By an id or a digest, it has no tags: they would move where it is loaded. */
  saveImage(reference: string): Promise<Readable>;
}

export const unsetNames = ({ env, unsetEnv = [] }: ContainerConfig): string[] =>
  unsetEnv.filter((name) => !env.some(([other]) => other === name));

export type RuntimeErrorCode =
  | 'ERR_RUNTIME_UNREACHABLE'
  | 'ERR_IMAGE_PULL'
  | 'ERR_IMAGE_MISSING'
  | 'ERR_NOT_FOUND'
  | 'ERR_CREATE_CONTAINER'
  | 'ERR_RUN_CONTAINER'
  /** The container's namespace may not run on this node now. */
  | 'ERR_FENCED'
  | 'ERR_SANDBOX'
  | 'ERR_EXEC'
  | 'ERR_RUNTIME';

export class RuntimeError extends Error {
  constructor(
    readonly code: RuntimeErrorCode,
    message: string,
    options?: { cause?: unknown },
  ) {
    super(message, options);
    this.name = 'RuntimeError';
  }
}
