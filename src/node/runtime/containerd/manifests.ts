/** What images say of themselves: indexes of several platforms, manifests, configurations (OCI image specification, and Docker's older words). */
import { createHash } from 'node:crypto';
import { compareText } from '../../../base/text-order.js';
import type { Content } from './content.js';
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

/** Of a configuration, what is used here. */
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
  readonly rootfs?: { readonly diff_ids?: readonly string[] };
}

export const isIndex = ({ mediaType }: Pick<Descriptor, 'mediaType'>): boolean =>
  mediaType === MEDIA.ociIndex || mediaType === MEDIA.dockerIndex;

/** The one for a platform: of several variants the highest, as they come. Undefined when there is none. */
export function choose({ manifests }: Index, { os, architecture }: Platform): Listed | undefined {
  const fitting = manifests.filter(({ platform }) => platform?.os === os && platform.architecture === architecture);
  return fitting.toSorted((a, b) => compareText(b.platform?.variant, a.platform?.variant))[0];
}

/** Node.js' word for this machine's processor in images' words. */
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
  /** Of this machine's platform, or of the only one there is. */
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
    const index = await content.document<Index>(target);
    chosen = choose(index, platform) ?? index.manifests[0];
  }
  if (!chosen) return undefined;
  const manifest = await content.document<Manifest>(chosen);
  const config = await content.document<ImageConfig>(manifest.config);
  return { manifest, manifestDigest: chosen.digest, config };
}
