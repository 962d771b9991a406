/**
 * Sees to it that a container's image is on this node, with the kubelet's rules: pull policies, the reasons and texts
 * that `kubectl` shows, and a back-off per pod and image that starts at 10 s and ends at 5 min.
 *
 * One transfer at a time per image; others that want it wait for the same one. With policy IfNotPresent a peer that has
 * the image is asked before its registry is. `ensure` does not wait for a back-off: it reports it, and the caller,
 * which reconciles, comes again.
 */
import type { Readable } from 'node:stream';
import { backoffMs } from '../../base/backoff.js';
import type { Clock } from '../../base/clock.js';
import { errorText, type Logger } from '../../base/log.js';
import { RuntimeError, type Image, type Runtime } from '../runtime/runtime.js';
import type { ManagedImages } from './managed-images.js';
import type { PeerImages } from './peer-images.js';
import { findImage, hasDigest } from './pinned-images.js';
import { allows, fingerprintsOf, type Allowed, type Credentials } from './pull-records.js';
import { PullSlots } from './pull-slots.js';
import { normalizeReference, parseReference, registryName, withDefaultTag } from './reference.js';
import { CLUSTER_REGISTRY } from '../../api/registry/names.js';
import { SELF_IMAGE } from '../../api/skein/self-image.js';
import type { ClusterImages, LocatedImage } from './cluster-images.js';

export type PullPolicy = 'Always' | 'IfNotPresent' | 'Never';

/** The `reason` of the waiting container. */
export type ImageFailure =
  'ErrImagePull' | 'ImagePullBackOff' | 'ErrImageNeverPull' | 'InvalidImageName' | 'ImageInspectError';

export type EnsuredImage =
  | { readonly ok: true; readonly image: Image }
  | {
      readonly ok: false;
      readonly reason: ImageFailure;
      readonly message: string;
      /** Milliseconds until another try can do anything; 0 when a retry may help at once. */
      readonly retryAfterMs: number;
    };

export interface ImageRequest {
  /** The image reference as written in the pod. */
  readonly reference: string;
  readonly policy: PullPolicy;
  /** The requester (the pod's uid): back-offs are per owner. */
  readonly owner: string;
  /** The pod's namespace: slow pulls of one namespace do not hold up the others. */
  readonly namespace?: string;
  /** Credentials for its registry, in the order to try them. */
  readonly auths?: readonly Credentials[];
  /** Only peers are asked for the image. */
  readonly avoidsRegistry?: boolean;
  /** Records an Event on the pod. */
  readonly event: (type: 'Normal' | 'Warning', reason: string, message: string) => void;
}

export interface ImageManagerDependencies {
  readonly runtime: Pick<Runtime, 'imageStatus' | 'listImages' | 'pullImage' | 'loadImage' | 'nameImage'>;
  readonly clock: Clock;
  readonly log: Logger;
  /** Absent: only registries. */
  readonly peers?: PeerImages;
  /** Absent: the cluster's own registry cannot be used. */
  readonly cluster?: ClusterImages;
  /** Told of each image that was not on this machine before. */
  readonly managed?: Pick<ManagedImages, 'add' | 'originOf' | 'pulls'>;
}

export interface ImageManagerOptions {
  /** Transfers at the same time; 3 by default. */
  readonly maxParallelPulls?: number;
  /** Back-off after failures, in milliseconds; 10 s doubling to 5 min by default. */
  readonly backoff?: { readonly baseMs: number; readonly maxMs: number };
}

interface Brought {
  readonly image: Image;
  readonly allowed: Allowed;
  /** A peer has sent it by a registry's digest, so it can be pulled again. */
  readonly hasRegistry?: boolean;
}

interface Failure {
  count: number;
  lastError: string;
  retryAtMs: number;
}

/** Remembered failures at most; beyond it the one that failed longest ago is dropped. */
const MAX_FAILURES = 1000;

export class ImageManager {
  private readonly failures = new Map<string, Failure>();
  private readonly transfers = new Map<string, { readonly image: Promise<Image>; readonly namespaces: Set<string> }>();
  private readonly backoff: { readonly baseMs: number; readonly maxMs: number };
  private readonly slots: PullSlots;
  private makingSelf: Promise<Image> | undefined;

  constructor(
    private readonly deps: ImageManagerDependencies,
    options: ImageManagerOptions = {},
  ) {
    this.backoff = options.backoff ?? { baseMs: 10_000, maxMs: 300_000 };
    this.slots = new PullSlots(deps.clock, options.maxParallelPulls ?? 3);
  }

  /** Never rejects: every outcome is a value, so that it can become the container's status. */
  async ensure(request: ImageRequest): Promise<EnsuredImage> {
    const { reference: written, policy } = request;
    const parsed = parseReference(written);
    if (!parsed.ok) return this.invalidName(request, parsed.reason);
    const { cluster } = this.deps;
    const { domain, path } = parsed.reference;
    if (cluster?.isEndpoint(domain)) return this.invalidName(request, `${domain} is reserved: use ${CLUSTER_REGISTRY}`);
    if (cluster && domain === CLUSTER_REGISTRY) return this.backedOff(request) ?? this.fromCluster(request, cluster);
    if (domain === 'docker.io' && path === SELF_IMAGE) return this.backedOff(request) ?? this.ofSelf(request);
    const reference = withDefaultTag(written);
    let present: Image | undefined;
    try {
      present = (await findImage(this.deps.runtime, reference))?.image;
    } catch (error) {
      // Engines of different ages draw the line of what is a name differently.
      const [why] = /invalid reference format.*/.exec(errorText(error)) ?? [];
      if (why !== undefined) return this.invalidName(request, why);
      const message = `Failed to inspect image "${written}": ${errorText(error)}`;
      request.event('Warning', 'InspectFailed', message);
      return { ok: false, reason: 'ImageInspectError', message, retryAfterMs: 0 };
    }
    // Another pod's credentials brought it: this one has to show the registry its own.
    if (present && !allows(await this.allowed(present.id, reference), request.auths)) present = undefined;
    if (present && (policy === 'Never' || (policy === 'IfNotPresent' && !present.foreign))) {
      request.event('Normal', 'Pulled', `Container image "${written}" already present on machine`);
      return { ok: true, image: present };
    }
    if (policy === 'Never') {
      const message = `Container image "${written}" is not present with pull policy of Never`;
      request.event('Warning', 'ErrImageNeverPull', message);
      return { ok: false, reason: 'ErrImageNeverPull', message, retryAfterMs: this.backoff.baseMs };
    }
    const result = this.backedOff(request) ?? (await this.transfer(request, reference));
    if (result.ok || !present || policy === 'Always') return result;
    // The image may still run, under an emulator.
    const text = `Container image "${written}" is for ${present.platform}, and none for this node is available`;
    request.event('Warning', 'ForeignImage', text);
    return { ok: true, image: present };
  }

  /** Reads a `docker save` archive into this node's runtime; peers get the images from here when they need them. */
  async importArchive(archive: Readable): Promise<readonly string[]> {
    const { runtime, managed } = this.deps;
    const before = managed ? new Set((await runtime.listImages()).map(({ id }) => id)) : undefined;
    const names = await runtime.loadImage(archive);
    for (const name of before ? names : []) {
      const image = await runtime.imageStatus(name);
      if (image && !before?.has(image.id)) await managed?.add(image.id, 'archive');
      if (image) await managed?.pulls.forget(image.id);
    }
    return names;
  }

  /**
   * The id by which other machines get this very image: the digest in the reference's registry, which a peer may know
   * if this node got the image from one, or else the engine's id.
   */
  async portableId(image: Image, { reference, policy }: Pick<ImageRequest, 'reference' | 'policy'>): Promise<string> {
    // A machine that may not fetch the image can have it from an archive, without a registry's digest.
    if (policy === 'Never') return image.id;
    const own = registryName(image.digests, reference);
    const [tagged = ''] = reference.split('@');
    for (const name of own === undefined ? new Set([reference, tagged]) : []) {
      const source = await this.deps.peers?.find(normalizeReference(name));
      const known = source?.id === image.id ? registryName(source.digests ?? [], reference) : undefined;
      if (known !== undefined) return normalizeReference(known);
    }
    return own === undefined ? image.id : normalizeReference(own);
  }

  /** Whose credentials let a pod use the image that is here by that reference. */
  async allowed(id: string, reference: string): Promise<Allowed> {
    return this.deps.managed?.pulls.allowed(id, reference);
  }

  /** Drops the back-offs of a pod that is gone. */
  forget(owner: string): void {
    for (const key of this.failures.keys()) if (key.startsWith(`${owner}_`)) this.failures.delete(key);
  }

  /**
   * The tag is resolved at every start, whatever the pull policy: that is a local read, and it checks the pod's
   * namespace.
   */
  private async fromCluster(request: ImageRequest, cluster: ClusterImages): Promise<EnsuredImage> {
    let located: LocatedImage;
    let present: Image | undefined;
    try {
      located = await cluster.locate(request.reference, request.namespace ?? '');
      present = await this.deps.runtime.imageStatus(located.reference);
    } catch (error) {
      return this.failed(request, error);
    }
    if (present) request.event('Normal', 'Pulled', `Container image "${request.reference}" already present on machine`);
    const pull = { ...request, policy: 'Always', auths: [located.credentials] } as const;
    const result = present ? ({ ok: true, image: present } as const) : await this.transfer(pull, located.reference);
    return result.ok ? { ok: true, image: { ...result.image, digests: [located.publicReference] } } : result;
  }

  /** No tag or pull policy makes a node fetch this image: it always is the node's own release. */
  private async ofSelf(request: ImageRequest): Promise<EnsuredImage> {
    try {
      return {
        ok: true,
        image: await (this.makingSelf ??= this.makeSelf().finally(() => (this.makingSelf = undefined))),
      };
    } catch (error) {
      return this.failed(request, error);
    }
  }

  private async makeSelf(): Promise<Image> {
    const { runtime } = this.deps;
    const { selfArchive, selfReference } = await import('./self-image.js');
    const reference = await selfReference();
    if (!(await runtime.imageStatus(reference))) await runtime.loadImage(await selfArchive(reference));
    const image = await runtime.imageStatus(reference);
    if (!image) throw new RuntimeError('ERR_IMAGE_MISSING', `the runtime has not loaded ${reference}`);
    // This lets the collector remove it.
    await this.deps.managed?.add(image.id, 'registry');
    return image;
  }

  private invalidName({ reference, event }: ImageRequest, why: string): EnsuredImage {
    const message = `Failed to apply default image tag "${reference}": couldn't parse image name "${reference}": ${why}`;
    event('Warning', 'InspectFailed', message);
    return { ok: false, reason: 'InvalidImageName', message, retryAfterMs: this.backoff.baseMs };
  }

  private backedOff(request: ImageRequest): EnsuredImage | undefined {
    const failure = this.failures.get(keyOf(request));
    const waitMs = failure ? failure.retryAtMs - this.deps.clock.monotonicMs() : 0;
    if (!failure || waitMs <= 0) return undefined;
    const text = `Back-off pulling image "${request.reference}"`;
    request.event('Normal', 'BackOff', text);
    const message = `${text}: ErrImagePull: ${failure.lastError}`;
    return { ok: false, reason: 'ImagePullBackOff', message, retryAfterMs: waitMs };
  }

  private async transfer(request: ImageRequest, reference: string): Promise<EnsuredImage> {
    const { clock } = this.deps;
    const startMs = clock.monotonicMs();
    request.event('Normal', 'Pulling', `Pulling image "${request.reference}"`);
    try {
      const image = await this.shared(request, reference);
      this.failures.delete(keyOf(request));
      const tookMs = Math.round(clock.monotonicMs() - startMs);
      const size = `Image size: ${image.sizeBytes} bytes.`;
      const text = `Successfully pulled image "${request.reference}" in ${durationText(tookMs)} (${durationText(tookMs)} including waiting). ${size}`;
      request.event('Normal', 'Pulled', text);
      return { ok: true, image };
    } catch (error) {
      return this.failed(request, error);
    }
  }

  private failed(request: ImageRequest, error: unknown): EnsuredImage {
    const lastError = `rpc error: code = Unknown desc = ${errorText(error)}`;
    request.event('Warning', 'Failed', `Failed to pull image "${request.reference}": ${lastError}`);
    const retryAfterMs = this.noteFailure(keyOf(request), lastError);
    return { ok: false, reason: 'ErrImagePull', message: lastError, retryAfterMs };
  }

  /**
   * There is one transfer per image and credentials: one pod's private image must not be pulled with another's secret.
   */
  private shared(request: ImageRequest, reference: string): Promise<Image> {
    const key = JSON.stringify([normalizeReference(reference), request.policy, request.auths, request.avoidsRegistry]);
    const { namespace = '' } = request;
    const running = this.transfers.get(key);
    running?.namespaces.add(namespace);
    if (running) return running.image;
    const namespaces = new Set([namespace]);
    const image = this.slots
      .run(namespaces, () => this.fetch(request, reference))
      .finally(() => this.transfers.delete(key));
    this.transfers.set(key, { image, namespaces });
    return image;
  }

  private async fetch(request: ImageRequest, reference: string): Promise<Image> {
    const { runtime, managed } = this.deps;
    const before = managed ? (await findImage(runtime, reference))?.image : undefined;
    const isPrivate = managed !== undefined && (request.auths?.length ?? 0) > 0;
    const here = new Set(isPrivate ? (await runtime.listImages()).map(({ id }) => id) : []);
    const bring = async () => {
      const sent = request.policy === 'IfNotPresent' ? await this.fromPeer(request, reference) : undefined;
      if (!sent && request.avoidsRegistry) throw new RuntimeError('ERR_IMAGE_PULL', 'no peer has the image');
      const { image, allowed } = sent ?? (await this.fromRegistryOrTag(request, reference));
      await managed?.pulls.add(image.id, reference, allowed, !here.has(image.id) && image.id !== before?.id);
      return { image, sent: sent !== undefined && !sent.hasRegistry };
    };
    const { image, sent } = await (isPrivate && !before ? managed.pulls.guard(reference, bring) : bring());
    // What the machine's owner had put here stays theirs, and what a registry has once sent stays known as pulled.
    const known = await managed?.originOf(image.id);
    if (known === undefined ? image.id !== before?.id : !sent)
      await managed?.add(image.id, sent ? 'archive' : 'registry');
    return image;
  }

  /**
   * No registry knows an engine's id, so the tag is tried too, unless that would move it on this machine. Its image
   * counts only if it is the pinned one.
   */
  private async fromRegistryOrTag(request: ImageRequest, reference: string): Promise<Brought> {
    try {
      return await this.fromRegistry(request, reference);
    } catch (error) {
      const [name = '', digest] = reference.split('@');
      const hasTag = withDefaultTag(name) === name;
      if (digest === undefined || !hasTag || (await this.deps.runtime.imageStatus(name))) throw error;
      const image = await this.fetch({ ...request, policy: 'Always' }, name).catch(() => undefined);
      if (!image || !hasDigest(image, digest)) throw error;
      return { image, allowed: await this.allowed(image.id, name) };
    }
  }

  /** Tries each matching credential until one works. */
  private async fromRegistry({ auths = [] }: ImageRequest, reference: string): Promise<Brought> {
    const pull = async (auth: Credentials | undefined) => ({
      image: await this.deps.runtime.pullImage(reference, auth && { username: auth.username, password: auth.password }),
      allowed: auth && fingerprintsOf(auth),
    });
    if (auths.length <= 1) return pull(auths[0]);
    const failures = new Set<string>();
    for (const auth of auths) {
      try {
        return await pull(auth);
      } catch (error) {
        failures.add(errorText(error));
      }
    }
    const texts = [...failures].join(', ');
    throw new RuntimeError('ERR_IMAGE_PULL', failures.size === 1 ? texts : `[${texts}]`);
  }

  /**
   * Pulls the image from a peer; undefined when none has it for these credentials, or the transfer failed: then the
   * registry is used.
   */
  private async fromPeer({ auths }: ImageRequest, reference: string): Promise<Brought | undefined> {
    const { peers, runtime, log } = this.deps;
    if (!peers) return undefined;
    try {
      const source = await peers.find(normalizeReference(reference));
      if (!source || !allows(source.allowed, auths)) return undefined;
      const digest = reference.split('@')[1];
      const hasRegistry = digest !== undefined && source.digests?.some((one) => one.endsWith(`@${digest}`)) === true;
      const brought = (image: Image | undefined) =>
        !image || image.foreign ? undefined : { image, allowed: source.allowed, hasRegistry };
      let id = source.id;
      if (!(await runtime.imageStatus(id))) {
        const names = await runtime.loadImage(await peers.open(source));
        const image = await runtime.imageStatus(reference);
        if (image) return brought(image);
        // Another kind of engine may call it differently.
        if (!(await runtime.imageStatus(id))) id = names[0] ?? id;
      }
      // An archive does not bring a digest's name, and the same image may be here by another one.
      await runtime.nameImage(id, reference);
      return brought(await runtime.imageStatus(reference));
    } catch (error) {
      log.warn('failed to fetch an image from a peer', { reference, error: errorText(error) });
      return undefined;
    }
  }

  private noteFailure(key: string, lastError: string): number {
    const count = (this.failures.get(key)?.count ?? 0) + 1;
    const delayMs = backoffMs(count, this.backoff);
    // Re-inserted at the end: the map's first entry is the one not seen for the longest time.
    this.failures.delete(key);
    this.failures.set(key, { count, lastError, retryAtMs: this.deps.clock.monotonicMs() + delayMs });
    const oldest = this.failures.keys().next().value;
    if (this.failures.size > MAX_FAILURES && oldest !== undefined) this.failures.delete(oldest);
    return delayMs;
  }
}

function keyOf(request: ImageRequest): string {
  return `${request.owner}_${request.reference}`;
}

/** Formats a duration, rounded to milliseconds, as Go does. */
function durationText(ms: number): string {
  if (ms < 1000) return `${ms}ms`;
  const minutes = Math.floor(ms / 60_000);
  const seconds = Number(((ms % 60_000) / 1000).toFixed(3));
  return minutes > 0 ? `${minutes}m${seconds}s` : `${seconds}s`;
}
