/** Downloads images into containerd's content store. What is there already is not requested again. */
import { setMaxListeners } from 'node:events';
import { concurrently } from '../../../../base/concurrently.js';
import type { Clock } from '../../../../base/clock.js';
import type { Descriptor } from '../api.js';
import { isNotFound } from '../client.js';
import { digestOf, type Content } from '../content.js';
import { choose, isIndex, mediaTypeOf, parseIndex, parseManifest, type Manifest, type Platform } from '../manifests.js';
import { fullName, isValidReference, type Reference } from '../references.js';
import { RegistryClient, type Credentials } from './client.js';
import { endpointsOf } from './endpoints.js';
import { TlsContexts } from './tls-contexts.js';
import { PullError, Transport, type Network } from './transport.js';

export interface RegistrySettings extends Network {
  /** Folders in the layout of `/etc/containerd/certs.d`. */
  readonly directories: readonly string[];
}

export interface Downloaded {
  /** What the reference resolves to: an index or a manifest. */
  readonly target: Descriptor;
  readonly manifest: Manifest;
  /** The manifest as the registry has it. It is not stored yet. */
  readonly text: Uint8Array;
}

/** Blobs of one image that are fetched at once. */
const PARALLEL = 3;

export class Downloader {
  /** Downloads by registry and digest, so that a slow registry does not block pulls from others. They never reject. */
  private readonly inFlight = new Map<string, Promise<unknown>>();

  private readonly tls: TlsContexts;

  constructor(
    private readonly deps: { readonly clock: Clock; readonly content: Content },
    private readonly settings: RegistrySettings,
    private readonly platform: Platform,
  ) {
    this.tls = new TlsContexts(settings.environment);
  }

  async download(reference: Reference, credentials: Credentials | undefined, lease: string): Promise<Downloaded> {
    if (!isValidReference(reference)) throw new PullError('invalid reference format');
    const { clock } = this.deps;
    const abort = new AbortController();
    const { signal } = abort;
    setMaxListeners(0, signal);
    const endpoints = await endpointsOf(reference.registry, this.settings.directories);
    const transport = new Transport(clock, this.settings, this.tls, signal);
    const registry = new RegistryClient({ clock, transport, signal }, endpoints, reference, credentials);
    try {
      const image = await this.resolve(registry, reference, lease);
      const { config, layers } = image.manifest;
      const todo = [...new Map([config, ...layers].map((blob) => [blob.digest, blob])).values()];
      await concurrently(todo, PARALLEL, async (blob) => {
        if (!signal.aborted) await this.fetchBlob(registry, reference, blob, lease);
      });
      return image;
    } finally {
      abort.abort();
    }
  }

  private async resolve(registry: RegistryClient, reference: Reference, lease: string): Promise<Downloaded> {
    const { content } = this.deps;
    const stored = (digest: string) =>
      content.document(digest).catch((error: unknown) => {
        if (isNotFound(error)) return undefined;
        throw error;
      });
    const root = await registry.manifest(reference.version, stored);
    const target = { mediaType: mediaTypeOf(root), digest: digestOf(root), size: root.length };
    if (!isIndex(target)) return { target, manifest: parseManifest(root), text: root };
    const chosen = choose(parseIndex(root), this.platform);
    if (!chosen) {
      const { os, architecture } = this.platform;
      throw new PullError(
        `${fullName(reference)}: no matching manifest for ${os}/${architecture} in the manifest list entries`,
      );
    }
    const text = await registry.manifest(chosen.digest, stored);
    await content.writeDocument(root, { lease, labels: { 'containerd.io/gc.ref.content.m.0': chosen.digest } });
    return { target, manifest: parseManifest(text), text };
  }

  /**
   * Waits for another pull that is fetching the same blob; the write then finds it stored and only adds it to this
   * pull's lease.
   */
  private async fetchBlob(
    registry: RegistryClient,
    reference: Reference,
    blob: Descriptor,
    lease: string,
  ): Promise<void> {
    const key = `${reference.registry} ${blob.digest}`;
    for (let other = this.inFlight.get(key); other; other = this.inFlight.get(key)) await other;
    const writing = this.deps.content.write(registry.blob(blob), { expected: blob.digest, lease });
    const release = () => this.inFlight.delete(key);
    this.inFlight.set(key, writing.then(release, release));
    await writing;
  }
}
