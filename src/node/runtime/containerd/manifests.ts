/**
 * Indexes, manifests and configurations of images, in the OCI and the Docker format. Whoever built an image wrote them:
 * they are validated when read.
 */
import { createHash } from 'node:crypto';
import { imageSettingsOf, type ImageSettings } from '../../../api/skein/image-settings.js';
import { isRecord } from '../../../base/is-record.js';
import { compareText } from '../../../base/text-order.js';
import { InvalidImageError, MAX_DOCUMENT_BYTES, type Content } from './content.js';
import type { Descriptor } from './api.js';

export const MEDIA = {
  ociIndex: 'application/vnd.oci.image.index.v1+json',
  ociManifest: 'application/vnd.oci.image.manifest.v1+json',
  dockerIndex: 'application/vnd.docker.distribution.manifest.list.v2+json',
  dockerManifest: 'application/vnd.docker.distribution.manifest.v2+json',
  dockerConfig: 'application/vnd.docker.container.image.v1+json',
  dockerLayer: 'application/vnd.docker.image.rootfs.diff.tar',
} as const;

export interface Platform {
  readonly os: string;
  readonly architecture: string;
  readonly variant?: string;
}

interface Listed extends Descriptor {
  readonly platform?: Platform;
}

export interface Index {
  readonly manifests: readonly Listed[];
}

export interface Manifest {
  readonly config: Descriptor;
  readonly layers: readonly Descriptor[];
}

/** The fields of an image's configuration that are used here. */
export interface ImageConfig extends Platform {
  readonly config?: {
    readonly User?: string;
    readonly Env?: readonly string[] | null;
    readonly Entrypoint?: readonly string[] | null;
    readonly Cmd?: readonly string[] | null;
    readonly WorkingDir?: string;
    readonly StopSignal?: string;
    readonly Volumes?: Readonly<Record<string, unknown>> | null;
  } | null;
  readonly settings?: ImageSettings;
  readonly rootfs?: { readonly diff_ids?: readonly string[] };
}

export const isIndex = ({ mediaType }: Pick<Descriptor, 'mediaType'>): boolean =>
  mediaType === MEDIA.ociIndex || mediaType === MEDIA.dockerIndex;

/** overlayfs stacks 500 directories. */
const MAX_LAYERS = 499;

export const isDigest = (value: unknown): value is string =>
  typeof value === 'string' && /^sha256:[0-9a-f]{64}$/.test(value);

function invalid(reason: string): never {
  throw new InvalidImageError(reason);
}

function objectIn(text: Uint8Array, what: string): Record<string, unknown> {
  let value: unknown;
  try {
    value = JSON.parse(Buffer.from(text).toString());
  } catch {
    // Reported below, without the parser's quotation of the text.
  }
  return isRecord(value) ? value : invalid(`its ${what} is not a JSON object`);
}

const textIn = (value: unknown, field: string): string =>
  typeof value === 'string' ? value : value === undefined || value === null ? '' : invalid(`${field} is not a string`);

const listIn = (value: unknown, field: string): unknown[] =>
  Array.isArray(value) ? value : value === undefined || value === null ? [] : invalid(`${field} is not a list`);

function descriptorIn(value: unknown, field: string): Descriptor {
  const { mediaType, digest, size } = isRecord(value) ? value : invalid(`${field} is missing`);
  if (!isDigest(digest)) invalid(`${field} has no SHA-256 digest`);
  if (typeof size !== 'number' || !Number.isSafeInteger(size) || size < 0) invalid(`${field} has no valid size`);
  return { mediaType: textIn(mediaType, `${field}.mediaType`), digest, size };
}

/** Cut short, since they are quoted in Events. */
const platformIn = ({ os, architecture, variant }: Record<string, unknown>): Platform => ({
  os: textIn(os, 'os').slice(0, 32),
  architecture: textIn(architecture, 'architecture').slice(0, 32),
  variant: textIn(variant, 'variant').slice(0, 32),
});

/** The type depends on the document alone: one digest must not be an index here and a manifest elsewhere. */
export function mediaTypeOf(text: Uint8Array): string {
  const { mediaType, manifests, layers, schemaVersion } = objectIn(text, 'manifest');
  if (schemaVersion === 1) invalid('Docker image manifests of schema 1 are not supported');
  if (manifests && layers) invalid('it is both an index and a manifest');
  if (manifests) return mediaType === MEDIA.dockerIndex ? mediaType : MEDIA.ociIndex;
  return mediaType === MEDIA.dockerManifest ? mediaType : MEDIA.ociManifest;
}

/** Entries that cannot be fetched are left out. */
export function parseIndex(text: Uint8Array): Index {
  const entries = listIn(objectIn(text, 'index')['manifests'], 'manifests').filter(isRecord);
  return {
    manifests: entries
      .filter(({ digest }) => isDigest(digest))
      .map((entry) => ({
        ...descriptorIn(entry, 'a manifest'),
        ...(isRecord(entry['platform']) ? { platform: platformIn(entry['platform']) } : {}),
      })),
  };
}

export function parseManifest(text: Uint8Array): Manifest {
  const document = objectIn(text, 'manifest');
  const config = descriptorIn(document['config'], 'config');
  const layers = listIn(document['layers'], 'layers');
  if (config.size > MAX_DOCUMENT_BYTES) invalid('its configuration is larger than 8 MiB');
  if (layers.length > MAX_LAYERS) invalid(`it has more than ${MAX_LAYERS} layers`);
  return { config, layers: layers.map((layer) => descriptorIn(layer, 'a layer')) };
}

/** Keeps only what is used: the result stays in memory. */
export function parseConfig(text: Uint8Array): ImageConfig {
  const document = objectIn(text, 'configuration');
  const section = (name: string) => (isRecord(document[name]) ? document[name] : {});
  const config = section('config');
  const one = (field: string) => textIn(config[field], field);
  const many = (field: string) => listIn(config[field], field).map((value) => textIn(value, field));
  const diffIds = listIn(section('rootfs')['diff_ids'], 'diff_ids');
  if (!diffIds.every(isDigest) || diffIds.length > MAX_LAYERS) invalid('its diff_ids are not valid');
  return {
    ...platformIn(document),
    config: {
      User: one('User'),
      Env: many('Env'),
      Entrypoint: many('Entrypoint'),
      Cmd: many('Cmd'),
      WorkingDir: one('WorkingDir'),
      StopSignal: one('StopSignal') || 'SIGTERM',
      Volumes: isRecord(config['Volumes']) ? config['Volumes'] : {},
    },
    settings: imageSettingsOf(config),
    rootfs: { diff_ids: diffIds },
  };
}

/** The variants that every CPU of an architecture runs. */
const BASELINE: Readonly<Record<string, readonly string[]>> = { amd64: ['', 'v1'], arm64: ['', 'v8', '8', 'v8.0'] };

/**
 * The manifest for a platform: the baseline variant, or the lowest if the image has no baseline. Undefined when there
 * is none.
 */
export function choose({ manifests }: Index, { os, architecture }: Platform): Listed | undefined {
  const fitting = manifests.filter(({ platform }) => platform?.os === os && platform.architecture === architecture);
  const variantOf = ({ platform }: Listed) => platform?.variant ?? '';
  return (
    fitting.find((entry) => BASELINE[architecture]?.includes(variantOf(entry))) ??
    fitting.toSorted((a, b) => compareText(variantOf(a), variantOf(b)))[0]
  );
}

/** Translates Node.js' name for this machine's CPU architecture to the name that images use. */
export function ownPlatform(arch: string = process.arch): Platform {
  return { os: 'linux', architecture: arch === 'x64' ? 'amd64' : arch };
}

/** What names the file system of the first layers in containerd, each with all below it. */
export function chainIds(diffIds: readonly string[]): string[] {
  const chain: string[] = [];
  for (const diff of diffIds) {
    const below = chain.at(-1);
    chain.push(below === undefined ? diff : `sha256:${createHash('sha256').update(`${below} ${diff}`).digest('hex')}`);
  }
  return chain;
}

export interface WholeImage {
  /** The manifest of this machine's platform, or of the only one there is. */
  readonly manifest: Manifest;
  readonly manifestDigest: string;
  readonly config: ImageConfig;
}

/** Undefined when what is needed of it is not here. */
export async function readImage(
  content: Content,
  target: Descriptor,
  platform: Platform,
): Promise<WholeImage | undefined> {
  let chosen: Descriptor | undefined = target;
  if (isIndex(target)) {
    const index = parseIndex(await content.document(target.digest));
    chosen = choose(index, platform) ?? index.manifests[0];
  }
  if (!chosen) return undefined;
  const manifest = parseManifest(await content.document(chosen.digest));
  const config = parseConfig(await content.document(manifest.config.digest));
  return { manifest, manifestDigest: chosen.digest, config };
}
