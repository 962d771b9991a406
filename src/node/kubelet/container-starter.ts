/** Creates sandboxes and containers; an error becomes a {@link Failure} with a retry time, and an event. */
import { readFile } from 'node:fs/promises';
import type { Stored } from '../../api/object.js';
import { AWAIT_ATTACH, AWAIT_ATTACH_SECONDS } from '../../api/skein/docker-annotations.js';
import { waitAtMost } from '../../base/at-most.js';
import { backoffMs } from '../../base/backoff.js';
import type { Clock } from '../../base/clock.js';
import { errorText, type Logger } from '../../base/log.js';
import { IMAGE_INSPECTED, imageReportText, INSPECT_IMAGE } from '../../api/skein/image-settings.js';
import { SECRETS } from '../../api/resource.js';
import type { EphemeralContainer, Pod, Secret } from '../../api/types/core-v1.js';
import { maySleep } from '../../api/skein/sleep.js';
import type { Client } from '../../client/client.js';
import type { EventType } from '../../client/event-recorder.js';
import { mayRunForeign } from '../../platform/host/emulators.js';
import type { ImageManager, PullPolicy } from '../images/image-manager.js';
import { RuntimeError, type Image, type Runtime, type Sandbox } from '../runtime/runtime.js';
import type { DownwardFacts } from '../../volumes/mounts/downward.js';
import type { ObjectSource } from '../../volumes/mounts/object-source.js';
import { VolumeBusyError } from '../../volumes/mounts/payloads.js';
import type { MountedVolume, PodFiles } from '../../volumes/mounts/pod-volumes.js';
import { containerConfig } from './container-config.js';
import { NOTE } from './container-notes.js';
import { needsPodCgroup, podCgroupLimits } from './container-resources.js';
import { ContainerConfigError } from './environment.js';
import type { Notes } from './hidden-words.js';
import { hookFailureText, runHook } from './hooks.js';
import type { Action } from './plan.js';
import { unsupportedFeature } from './node-features.js';
import { sysctlName, type NodeSecurity } from './node-security.js';
import { DeviceError, HANDLER_NOTE, handlerOf, type PodDevices } from './pod-devices.js';
import { identityOf, instancesOf, newestSandbox, podContainers } from './pod-model.js';
import {
  dnsOf,
  domainOf,
  hostnameOf,
  hostsFile,
  kernelHostnameOf,
  nameSettingsProblem,
  type ClusterDns,
  type DnsSettings,
} from './pod-network-files.js';
import { registryAuths } from './registry-auth.js';
import { isLone } from './security.js';
import { podIps } from './status.js';
import type { SyncSlots } from './sync-slots.js';
import { VolumeError } from '../../volumes/volume-error.js';
import type { PodState } from './pod-state.js';
import { runToResume, type LastRun } from './sleep-record.js';
import { pullSecretPlaces } from '../../api/skein/registry-logins.js';

/** What a pod needs to know about the machine and the cluster. */
export interface NodeContext {
  readonly nodeName: string;
  /** IPv4 first. */
  readonly hostIps: readonly string[];
  readonly clusterDns: ClusterDns;
  /** The machine's own resolver settings. */
  readonly hostDns: DnsSettings;
  readonly memoryCapacityBytes: number;
  readonly allocatable: Readonly<Record<string, string | number>>;
  /** Without it, the node has no AppArmor and allows safe sysctls only. */
  readonly security?: NodeSecurity;
  /** Every pod with a sandbox gets a cgroup, so that its containers share one limit of processes. */
  readonly groupsPods?: boolean | undefined;
  readonly bootId?: string;
  /** Where seccomp profiles of this machine lie; the first that has one wins. */
  readonly seccompDirectories?: readonly string[];
}

export interface StarterDeps {
  readonly runtime: Runtime;
  readonly images: Pick<ImageManager, 'ensure' | 'portableId'>;
  readonly clock: Clock;
  readonly log: Logger;
  readonly volumes: PodFiles;
  readonly objects: ObjectSource;
  readonly client: Pick<Client, 'get'>;
  readonly devices?: PodDevices | undefined;
  readonly event: (pod: Pod, type: EventType, reason: string, message: string, container?: string) => void;
  readonly node: NodeContext;
  readonly slots: Pick<SyncSlots, 'waitFor'>;
  readonly again: (uid: string) => void;
  readonly probeSource?: (uid: string) => string | undefined;
}

type Start = Extract<Action, { type: 'start' }>;

/** The retry delay after failures unrelated to the image: 1 s, doubling up to 30 s. */
const RETRY = { baseMs: 1_000, maxMs: 30_000 };
/** What a volume waits for, as the certificate of a new namespace, is often there a moment later. */
const MOUNT_RETRY = { baseMs: 200, maxMs: 30_000 };
/**
 * An attempt to get a volume from another machine already waits, so a longer retry delay would be late when the volume
 * becomes free.
 */
const AWAITED_RETRY = { baseMs: 1_000, maxMs: 1_000 };
const INSPECTION_RETRY = { baseMs: 3_600_000, maxMs: 3_600_000 };
/**
 * A pod's first container takes the volumes as they were made for its sandbox, unless that was longer ago, in
 * milliseconds.
 */
const VOLUMES_FRESH_MS = 2_000;

export class ContainerStarter {
  private readonly starting = new Set<string>();
  private readonly tries = new WeakMap<PodState, Map<string, number>>();
  private readonly mounted = new WeakMap<
    PodState,
    { readonly volumes: ReadonlyMap<string, MountedVolume>; readonly atMs: number }
  >();

  constructor(private readonly deps: StarterDeps) {}

  /** True while the postStart hook of the container runs: it is not started yet. */
  isStarting(containerId: string): boolean {
    return this.starting.has(containerId);
  }

  /** The new sandbox; undefined when it could not be made. */
  async runSandbox(state: PodState, attempt: number, replaces?: string): Promise<Sandbox | undefined> {
    const { pod } = state;
    const { runtime, node } = this.deps;
    if (attempt > 0 && replaces === undefined && newestSandbox(state.observed)) {
      const text = 'Pod sandbox changed, it will be killed and re-created.';
      this.deps.event(pod, 'Normal', 'SandboxChanged', text);
    }
    try {
      const volumes = await this.refresh(state);
      this.mounted.set(state, { volumes, atMs: this.deps.clock.monotonicMs() });
    } catch (error) {
      this.failed(
        state,
        '',
        'FailedMount',
        errorText(error instanceof VolumeError ? error.message : error),
        isAwaited(error) ? AWAITED_RETRY : MOUNT_RETRY,
      );
      this.deps.event(pod, 'Warning', 'FailedMount', error instanceof Error ? error.message : String(error));
      return undefined;
    }
    if (!(await this.prepareDevices(state))) return undefined;
    try {
      const handler = await handlerOf(this.deps.client, pod);
      const userNamespace = pod.spec?.hostUsers === false;
      // A sleeping pod keeps its network device: the kernel drops held packets when a device on their way goes.
      const lone = handler === undefined && !userNamespace && isLone(pod) && !maySleep(pod);
      const isGrouped =
        node.groupsPods === true && podContainers(pod).length > 1 && !lone && runtime.features().podLimits;
      const limits = needsPodCgroup(pod) || isGrouped ? podCgroupLimits(pod) : undefined;
      const sandbox = await runtime.runSandbox({
        ...identityOf(pod),
        attempt,
        ...(replaces !== undefined && { replaces }),
        hostname: kernelHostnameOf(pod, node.nodeName, node.clusterDns.domain),
        hostNetwork: pod.spec?.hostNetwork ?? false,
        hostPid: pod.spec?.hostPID ?? false,
        hostIpc: pod.spec?.hostIPC ?? false,
        shareProcessNamespace: pod.spec?.shareProcessNamespace ?? false,
        privileged: podContainers(pod).some(({ spec }) => spec.securityContext?.privileged === true),
        seLinux: pod.spec?.securityContext?.seLinuxOptions,
        lone,
        userNamespace,
        limits,
        handler,
        sysctls: Object.fromEntries(
          (pod.spec?.securityContext?.sysctls ?? []).map(({ name, value }) => [sysctlName(name), value]),
        ),
        dns: dnsOf(pod, node.clusterDns, node.hostDns),
        annotations: {
          ...(handler === undefined ? {} : { [HANDLER_NOTE]: handler }),
          ...(limits ? { [NOTE.podLimits]: JSON.stringify(limits) } : {}),
        },
      });
      this.worked(state, '');
      const ignored = nameSettingsProblem(pod);
      if (ignored) this.deps.event(pod, 'Warning', 'DNSConfigForming', ignored);
      return sandbox;
    } catch (error) {
      const text = `Failed to create pod sandbox: rpc error: code = Unknown desc = ${errorText(error)}`;
      this.failed(state, '', 'FailedCreatePodSandBox', text);
      this.deps.event(pod, 'Warning', 'FailedCreatePodSandBox', text);
      return undefined;
    }
  }

  async start(state: PodState, start: Start): Promise<void> {
    const { spec } = start;
    const run = runToResume(state.sleep, state.observed, spec);
    const image =
      (run && (await this.imageOf(run))) ?? (await this.image(state, spec, spec.image ?? '', spec.imagePullPolicy));
    const imageVolumes = image && (await this.imageVolumes(state, spec, run));
    if (!image || !imageVolumes || state.ending.signal.aborted) return;
    if (state.pod.metadata.annotations?.[INSPECT_IMAGE] === 'true') {
      const { foreign, platform } = image;
      const asked = { reference: spec.image ?? '', policy: spec.imagePullPolicy ?? 'IfNotPresent' };
      const report = imageReportText({
        id: await this.deps.slots.waitFor(this.deps.images.portableId(image, asked)),
        settings: image.settings,
        keepsVolumes: this.deps.runtime.ownVolumes && true,
        wrongPlatform: foreign && platform && !(await mayRunForeign(platform)) ? platform : undefined,
      });
      return this.failed(state, spec.name, IMAGE_INSPECTED, report, INSPECTION_RETRY);
    }
    let id: string;
    let notes: Notes;
    try {
      ({ id, notes } = await this.create(state, start, image, imageVolumes));
    } catch (error) {
      const config = error instanceof ContainerConfigError || error instanceof VolumeError;
      const reason = config ? 'CreateContainerConfigError' : 'CreateContainerError';
      this.failed(state, spec.name, reason, errorText(error), isAwaited(error) ? AWAITED_RETRY : RETRY);
      this.deps.event(state.pod, 'Warning', 'Failed', `Error: ${errorText(error)}`, spec.name);
      return;
    }
    this.deps.event(state.pod, 'Normal', 'Created', `Created container: ${spec.name}`, spec.name);
    const failed = this.awaitsAttach(state) ? await this.hold(state, id, spec.name) : undefined;
    if (failed?.signal.aborted) return;
    try {
      if (spec.lifecycle?.postStart) this.starting.add(id);
      await this.deps.runtime.startContainer(id);
      this.worked(state, spec.name);
      this.deps.event(state.pod, 'Normal', 'Started', `Started container ${spec.name}`, spec.name);
    } catch (error) {
      failed?.abort();
      this.starting.delete(id);
      this.failed(state, spec.name, 'RunContainerError', errorText(error));
      this.deps.event(state.pod, 'Warning', 'Failed', `Error: ${errorText(error)}`, spec.name);
      return;
    }
    await this.postStart(state, start, id, notes);
  }

  /** The volumes again: what came from API objects may have changed. Failures are tried again with the next refresh. */
  async refresh(state: PodState): Promise<ReadonlyMap<string, MountedVolume>> {
    return this.deps.slots.waitFor(this.deps.volumes.mount(state.pod, this.facts(state)));
  }

  private awaitsAttach({ pod }: PodState): boolean {
    return pod.metadata.annotations?.[AWAIT_ATTACH] === 'true' && this.deps.runtime.attachBeforeStart !== undefined;
  }

  /** Waits for a client to attach. Aborting the result ends that attach; it is aborted if the pod has begun to end. */
  private async hold(state: PodState, id: string, name: string): Promise<AbortController> {
    const attached = Promise.withResolvers<void>();
    const failed = new AbortController();
    state.held = { id, name, release: () => attached.resolve(), failed: failed.signal };
    const released = unlessEnded(attached.promise, state.ending.signal);
    await this.deps.slots.waitFor(waitAtMost(this.deps.clock, AWAIT_ATTACH_SECONDS * 1000, released));
    state.held = undefined;
    attached.resolve();
    if (state.ending.signal.aborted) failed.abort();
    return failed;
  }

  private async prepareDevices(state: PodState): Promise<boolean> {
    const { devices, slots } = this.deps;
    try {
      if (devices) await slots.waitFor(devices.prepare(state.pod));
      return true;
    } catch (error) {
      if (!(error instanceof DeviceError)) throw error;
      this.failed(state, '', error.reason, error.message);
      this.deps.event(state.pod, 'Warning', error.reason, error.message);
      return false;
    }
  }

  private async volumesOf(state: PodState): Promise<ReadonlyMap<string, MountedVolume>> {
    const mounted = this.mounted.get(state);
    this.mounted.delete(state);
    const isFresh = mounted && this.deps.clock.monotonicMs() - mounted.atMs < VOLUMES_FRESH_MS;
    return isFresh ? mounted.volumes : this.refresh(state);
  }

  private facts(state: PodState): DownwardFacts {
    const { nodeName, hostIps, allocatable } = this.deps.node;
    const { pod, observed } = state;
    return { nodeName, hostIps, allocatable, podIps: podIps({ pod, observed, hostIps }) };
  }

  /** A wake is no update, wherever the tag points now. Undefined if the image has been removed from this node. */
  private async imageOf({ imageId, publicImageId: shown }: LastRun): Promise<Image | undefined> {
    const image = await this.deps.runtime.imageStatus(imageId);
    return image && { ...image, digests: shown.includes('@') ? [shown] : [] };
  }

  /** The images that the container mounts, by the names of their volumes; undefined when one is not to be had now. */
  private async imageVolumes(
    state: PodState,
    spec: Start['spec'],
    run: LastRun | undefined,
  ): Promise<Map<string, Image> | undefined> {
    const images = new Map<string, Image>();
    const mounted = new Set(spec.volumeMounts?.map(({ name }) => name));
    for (const { name, image: source } of state.pod.spec?.volumes ?? []) {
      if (!source || !mounted.has(name)) continue;
      const id = run?.volumeImageIds.split(' ')[images.size];
      const kept = id ? await this.deps.runtime.imageStatus(id) : undefined;
      const image = kept ?? (await this.image(state, spec, source.reference ?? '', source.pullPolicy));
      if (!image) return undefined;
      images.set(name, image);
    }
    return images;
  }

  private async image(
    state: PodState,
    spec: Start['spec'],
    reference: string,
    policy: PullPolicy | undefined,
  ): Promise<Image | undefined> {
    const { pod } = state;
    const latest = !reference.includes('@') && /^[^:]*$|:latest$/.test(reference.split('/').at(-1) ?? '');
    // Machines that have each built a tag have different images, and `skein up` pins one of them.
    const avoidsRegistry = policy === 'Never' && reference.includes('@');
    const ensured = this.deps.images.ensure({
      reference,
      policy: avoidsRegistry ? 'IfNotPresent' : (policy ?? (latest ? 'Always' : 'IfNotPresent')),
      avoidsRegistry,
      owner: state.uid,
      namespace: pod.metadata.namespace,
      auths: registryAuths(await this.pullSecrets(pod), reference),
      event: (type, reason, message) => this.deps.event(pod, type, reason, message, spec.name),
    });
    const result = await this.deps.slots.waitFor(unlessEnded(ensured, state.ending.signal));
    if (!result) return undefined;
    if (result.ok) return result.image;
    const { reason, message, retryAfterMs } = result;
    this.deps.event(pod, 'Warning', 'Failed', `Error: ${reason}`, spec.name);
    // ErrImagePull is shown briefly, then the back-off that follows it: both come from the image manager.
    const soon = reason === 'ErrImagePull' || retryAfterMs === 0 ? RETRY.baseMs * 5 : retryAfterMs;
    const sinceMs = this.deps.clock.nowMs();
    state.failures.set(spec.name, { reason, message, sinceMs, retryAtMs: sinceMs + soon, image: spec.image });
    return undefined;
  }

  private async pullSecrets(pod: Stored<Pod>): Promise<Secret[]> {
    const secrets: Secret[] = [];
    const names = pod.spec?.imagePullSecrets?.map(({ name }) => name);
    for (const { namespace, name } of pullSecretPlaces(pod.metadata.namespace, names)) {
      try {
        const secret = await this.deps.objects.secret(namespace, name);
        if (secret) secrets.push(secret);
      } catch (error) {
        this.deps.log.debug('pull secret not read', { resource: SECRETS.resource, name, error: errorText(error) });
      }
    }
    return secrets;
  }

  private async create(
    state: PodState,
    start: Start,
    image: Image,
    imageVolumes: ReadonlyMap<string, Image>,
  ): Promise<{ id: string; notes: Notes }> {
    const { pod } = state;
    // Ephemeral containers come after admission, and the node may have had another runtime then.
    const unsupported = unsupportedFeature(withOnly(pod, start.spec), this.deps.runtime);
    if (unsupported) throw new ContainerConfigError(unsupported.message.replace('Pod was rejected: ', ''));
    const volumes = await this.volumesOf(state);
    const processesOf = this.targetOf(state, start);
    const config = {
      ...(await containerConfig({
        pod,
        start,
        image,
        volumes,
        imageVolumes,
        recursiveReadOnly: this.deps.runtime.features().recursiveReadOnly,
        objects: this.deps.objects,
        facts: this.facts(state),
        files: this.deps.volumes,
        hostsPath: await this.hosts(state),
        memoryCapacityBytes: this.deps.node.memoryCapacityBytes,
        bootId: this.deps.node.bootId,
        seccompDirectories: this.deps.node.seccompDirectories ?? [],
      })),
      processesOf,
      handler: state.observed.sandboxes.find(({ id }) => id === start.sandboxId)?.annotations[HANDLER_NOTE],
    };
    const warn = (message: string) => this.deps.event(pod, 'Warning', 'RuntimeWarning', message, config.name);
    const { runtime, devices, slots } = this.deps;
    const whole = devices ? await slots.waitFor(devices.configure(pod, config)) : config;
    return { id: await runtime.createContainer(whole, warn), notes: config.annotations };
  }

  /** The container that an ephemeral container targets (`kubectl debug --target`). */
  private targetOf(state: PodState, { spec }: Start): string | undefined {
    const { targetContainerName } = spec as EphemeralContainer;
    if (!targetContainerName) return undefined;
    const [target] = instancesOf(state.observed, targetContainerName);
    if (!target) throw new ContainerConfigError(`unable to find target container ${targetContainerName}`);
    return target.id;
  }

  private async hosts(state: PodState): Promise<string> {
    const { pod } = state;
    const { nodeName, clusterDns } = this.deps.node;
    const nodeHosts = pod.spec?.hostNetwork ? await readFile('/etc/hosts', 'utf8').catch(() => '') : '';
    const hostname = hostnameOf(pod, nodeName);
    const ips = newestSandbox(state.observed)?.ips ?? [];
    const text = hostsFile(pod, ips, hostname, domainOf(pod, clusterDns.domain), nodeHosts, this.deps.node.hostIps[0]);
    return this.deps.volumes.write(state.uid, 'etc-hosts', text, 0o644);
  }

  private async postStart(state: PodState, { spec }: Start, id: string, notes: Notes): Promise<void> {
    const handler = spec.lifecycle?.postStart;
    if (!handler) return;
    const hook = runHook(handler, {
      runtime: this.deps.runtime,
      clock: this.deps.clock,
      pod: state.pod,
      spec,
      containerId: id,
      notes,
      podIp: newestSandbox(state.observed)?.ips[0] ?? this.deps.node.hostIps[0] ?? '',
      source: this.deps.probeSource?.(state.uid),
      timeoutMs: undefined,
    });
    const failure = await this.deps.slots.waitFor(unlessEnded(hook, state.ending.signal));
    this.starting.delete(id);
    if (failure === undefined) return;
    this.deps.event(
      state.pod,
      'Warning',
      'FailedPostStartHook',
      hookFailureText('PostStartHook', state.pod, failure),
      spec.name,
    );
    this.deps.log.debug('postStart hook failed', { container: spec.name, error: failure });
    state.condemned.set(id, 'FailedPostStartHook');
  }

  private failed(state: PodState, name: string, reason: string, message: string, retry = RETRY): void {
    const tries = this.tries.get(state) ?? new Map<string, number>();
    this.tries.set(state, tries);
    const count = (tries.get(name) ?? 0) + 1;
    tries.set(name, count);
    const sinceMs = this.deps.clock.nowMs();
    const image = podContainers(state.pod).find(({ spec }) => spec.name === name)?.spec.image;
    state.failures.set(name, { reason, message, sinceMs, retryAtMs: sinceMs + backoffMs(count, retry), image });
  }

  private worked(state: PodState, name: string): void {
    state.failures.delete(name);
    this.tries.get(state)?.delete(name);
  }
}

const withOnly = (pod: Pod, container: Start['spec']): Pod => ({
  ...pod,
  spec: { ...pod.spec, containers: [container], initContainers: [], ephemeralContainers: [] },
});

const isAwaited = (error: unknown) =>
  (error instanceof VolumeError && error.cause instanceof VolumeBusyError) ||
  (error instanceof RuntimeError && error.code === 'ERR_FENCED');

/** The work's result, or undefined as soon as the pod ends. */
function unlessEnded<T>(work: Promise<T>, signal: AbortSignal): Promise<T | undefined> {
  if (signal.aborted) return Promise.resolve(undefined);
  return new Promise((resolve, reject) => {
    const stop = () => resolve(undefined);
    signal.addEventListener('abort', stop, { once: true });
    work.then(resolve, reject).finally(() => signal.removeEventListener('abort', stop));
  });
}
