/**
 * The node's images: those that the runtime has pulled, and those of the {@link ImageStore}. A name in the store wins
 * over the runtime's, until an image of that name is pulled. Names always go to the runtime in full, so CRI-O's
 * short-name rules do not apply.
 */
import type { Readable } from 'node:stream';
import { imageSettingsOf, type ImageSettings } from '../../../api/skein/image-settings.js';
import { errorText } from '../../../base/log.js';
import { isDigest, ownPlatform } from '../containerd/manifests.js';
import { fullName, parseReference, savedTags, shortName } from '../containerd/references.js';
import { RuntimeError, type Image } from '../runtime.js';
import { CRI, type CriImage } from './api.js';
import { unlessGone, type CriClient } from './client.js';
import { ImageEndpoint, IMPORTED_REPOSITORY, PAUSE_REPOSITORY } from './image-endpoint.js';
import { ImageStore, type ImageIndex, type StoredImage } from './image-store.js';
import { imageSpecOf } from './requests.js';

/** CRI-O leaves the algorithm out. */
const idOf = ({ id }: CriImage): string => (id.includes(':') ? id : `sha256:${id}`);
const nameOf = (reference: string): string => fullName(parseReference(reference));

function isFromEndpoint(name: string, repository: string): boolean {
  const parsed = parseReference(name);
  return parsed.registry.startsWith('127.0.0.1:') && parsed.repository === repository;
}

/** Whether the image is in the runtime only because an agent served it. */
export const isPauseImage = ({ tags }: Image): boolean => tags.some((tag) => isFromEndpoint(tag, PAUSE_REPOSITORY));

function isForeign({ platform }: StoredImage): boolean {
  const { os, architecture } = ownPlatform();
  return platform !== `${os}/${architecture}`;
}

type Pulled = CriImage & { readonly settings?: ImageSettings | undefined };

/** containerd and CRI-O put the image's configuration into the verbose status, without Docker's health check. */
function settingsIn(info: string | undefined): ImageSettings | undefined {
  try {
    const { imageSpec } = JSON.parse(info ?? '') as { imageSpec?: { config?: unknown } | null };
    return imageSpec ? imageSettingsOf(imageSpec.config) : undefined;
  } catch {
    return undefined;
  }
}

function imageOf(id: string, pulled: Pulled | undefined, { images, names }: ImageIndex): Image {
  const stored = images.get(id);
  const all = [
    ...[...(pulled?.tags ?? []), ...(pulled?.digests ?? [])].filter(
      (name) => !names.has(name) && !isFromEndpoint(name, IMPORTED_REPOSITORY),
    ),
    ...[...names].flatMap(([name, named]) => (named === id ? [name] : [])),
  ].map(shortName);
  const common = {
    id,
    tags: all.filter((name) => !name.includes('@')),
    digests: all.filter((name) => name.includes('@')),
  };
  if (!stored) {
    const user = pulled?.uid ? String(pulled.uid.value) : (pulled?.username ?? '');
    return { ...common, sizeBytes: pulled?.size ?? 0, user, settings: pulled?.settings, cannotBeSaved: true };
  }
  const sizeBytes = stored.manifest.layers.reduce((sum, { size }) => sum + size, 0);
  const { user, platform, settings } = stored;
  return { ...common, sizeBytes, user, platform, settings, foreign: isForeign(stored) };
}

export class CriImages {
  readonly endpoint: ImageEndpoint;
  private readonly store: ImageStore;
  private readonly handovers = new Map<string, Promise<void>>();

  constructor(
    private readonly client: CriClient,
    directory: string,
  ) {
    this.store = new ImageStore(directory);
    this.endpoint = new ImageEndpoint(this.store);
  }

  async status(reference: string): Promise<Image | undefined> {
    const index = await this.store.index();
    const name = isDigest(reference) ? undefined : nameOf(reference);
    // By that name a pod could use an image that a peer got with another pod's credentials.
    if (name !== undefined && isFromEndpoint(name, IMPORTED_REPOSITORY)) return undefined;
    const id = name === undefined ? reference : index.names.get(name);
    const byId = id === undefined ? undefined : await this.inRuntime(imageSpecOf(id));
    if (id !== undefined && (byId || index.images.has(id))) return imageOf(id, byId, index);
    const byName = name === undefined ? undefined : await this.inRuntime({ image: name });
    return byName && imageOf(idOf(byName), byName, index);
  }

  async list(): Promise<readonly Image[]> {
    const [index, { items }] = await Promise.all([this.store.index(), this.client.call(CRI.listImages, {})]);
    const pulled = new Map(items.map((image) => [idOf(image), image]));
    return [...new Set([...pulled.keys(), ...index.images.keys()])].map((id) => imageOf(id, pulled.get(id), index));
  }

  async pull(reference: string, auth: object | undefined): Promise<Image> {
    const name = nameOf(reference);
    await this.pullInto(name, auth);
    await this.store.name(name, undefined);
    const image = await this.status(reference);
    if (!image) throw new RuntimeError('ERR_IMAGE_PULL', `image "${reference}" is absent after its pull`);
    return image;
  }

  /** Sees to it that the runtime has the image, and resolves with its id. */
  async provide(reference: string): Promise<string> {
    const { id } = await this.need(reference);
    const stored = (await this.store.index()).images.get(id);
    if (!stored) return id;
    const handover = this.handovers.get(id) ?? this.handOver(stored).finally(() => this.handovers.delete(id));
    this.handovers.set(id, handover);
    await handover;
    return id;
  }

  /** Without a listening endpoint, the runtime gets the images when they are first used. */
  async load(archive: Readable): Promise<readonly string[]> {
    const { images: before } = await this.store.index();
    const known = new Set(before.keys());
    const loaded = await this.store.load(archive);
    for (const { image } of this.endpoint.address === undefined ? [] : loaded) {
      if (isForeign(image)) continue;
      await this.provide(image.id).catch(async (error: unknown) => {
        for (const one of loaded) if (!known.has(one.image.id)) await this.store.remove(one.image.id);
        throw error;
      });
    }
    return loaded.flatMap(({ image, names }) => (names.length > 0 ? names : [image.id]));
  }

  async save(reference: string): Promise<Readable> {
    const { id } = await this.need(reference);
    const stored = (await this.store.index()).images.get(id);
    if (!stored) {
      const text = `a CRI runtime cannot export the image "${reference}": share it with \`skein image push\``;
      throw new RuntimeError('ERR_RUNTIME', text);
    }
    return this.store.save(stored, savedTags(reference));
  }

  async name(id: string, reference: string): Promise<void> {
    await this.store.name(nameOf(reference), (await this.need(id)).id);
  }

  async remove(reference: string): Promise<void> {
    const image = await this.status(reference);
    if (!image) return;
    await this.client.call(CRI.removeImage, { image: imageSpecOf(image.id) }).catch(unlessGone);
    await this.store.remove(image.id);
  }

  async directory(): Promise<string | undefined> {
    return (await this.client.call(CRI.imageFileSystems, {})).items[0]?.mountpoint?.path;
  }

  private async need(reference: string): Promise<Image> {
    const image = await this.status(reference);
    if (!image) throw new RuntimeError('ERR_IMAGE_MISSING', `No such image: ${reference}`);
    return image;
  }

  private async inRuntime(image: object): Promise<Pulled | undefined> {
    const status = await this.client.call(CRI.imageStatus, { image, verbose: true }).catch(unlessGone);
    return status?.image ? { ...status.image, settings: settingsIn(status.info['info']) } : undefined;
  }

  private async pullInto(image: string, auth: object | undefined): Promise<void> {
    // CRI reports no progress. As with Kubernetes, it is the runtime that ends a pull that has stalled.
    await this.client.call(CRI.pullImage, { image: { image }, auth }, { code: 'ERR_IMAGE_PULL', timeoutMs: 0 });
  }

  private async handOver({ id, manifestDigest }: StoredImage): Promise<void> {
    if (await this.inRuntime(imageSpecOf(id))) return;
    const { address, credentials } = this.endpoint;
    if (address === undefined) throw new RuntimeError('ERR_RUNTIME', 'the runtime has not been started');
    await this.pullInto(`${address}/${IMPORTED_REPOSITORY}@${manifestDigest}`, credentials).catch((cause: unknown) => {
      const advice = `CRI-O must list ${address} as an insecure registry; \`skein image push\` is the other way`;
      const text = `the runtime could not pull the imported image from the agent (${advice}): ${errorText(cause)}`;
      throw new RuntimeError('ERR_IMAGE_PULL', text, { cause });
    });
  }
}
