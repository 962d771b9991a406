/** Pushes an image to the cluster's registry; only the blobs that its namespace lacks are sent. */
import { spawn } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { createReadStream } from 'node:fs';
import { rm } from 'node:fs/promises';
import type { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { bytesText } from '../../base/bytes-text.js';
import { makeLargeTemporary } from '../../base/directories.js';
import { systemText } from '../../base/system-text.js';
import { ApiError } from '../../api/errors.js';
import { OCI_MANIFEST } from '../../api/registry/manifest.js';
import { CLUSTER_REGISTRY, type Repository } from '../../api/registry/names.js';
import { REGISTRY_ROOT } from '../../api/registry/paths.js';
import type { Pushed } from '../../api/skein/builds.js';
import type { HttpConnection } from '../../client/http-connection.js';
import { DeployError } from '../deploy/environment.js';
import { NoRoomError, prepareImage, type ArchiveOptions, type PreparedImage } from './archive.js';

export interface PushTarget {
  readonly repository: Repository;
  readonly tag: string;
  /** A deployment has built the image, so the registry may delete it when nothing uses it any more. */
  readonly isBuilt?: boolean;
  /** May refuse the image by throwing, before anything is sent. */
  readonly check?: (architecture: string | undefined) => void;
  /** Gets a line before each step that may take long. */
  readonly log?: (text: string) => void;
}

/** An image of the user's Docker, or an archive. */
export type PushSource = { readonly docker: string } | ({ readonly archive: Readable } & ArchiveOptions);

export type { Pushed };

/** A smaller blob is sent without a word. */
const QUIET_BYTES = 8 * 2 ** 20;

async function prepareFromDocker(name: string, directory: string, env: NodeJS.ProcessEnv): Promise<PreparedImage> {
  const docker = spawn('docker', ['save', '--', name], { env, stdio: ['ignore', 'pipe', 'pipe'] });
  await once(docker, 'spawn').catch((cause: unknown) => {
    throw new DeployError(`cannot run docker: ${systemText(cause)}; without it, give --archive`, { cause });
  });
  let errors = '';
  docker.stderr.setEncoding('utf8').on('data', (text: string) => (errors = (errors + text).slice(-2000)));
  const [prepared, closed] = await Promise.allSettled([prepareImage(docker.stdout, directory), once(docker, 'close')]);
  // A lack of room also ends docker, whose message would hide the cause.
  if (prepared.status === 'rejected' && prepared.reason instanceof NoRoomError) throw prepared.reason;
  if (closed.status === 'fulfilled' && closed.value[0] !== 0 && errors !== '')
    throw new DeployError(`docker save: ${errors.trim()}`);
  if (prepared.status === 'rejected') throw prepared.reason;
  return prepared.value;
}

/** Where the registry serves an image that a deployment has built. */
export const manifestPathOf = (image: string): string =>
  REGISTRY_ROOT + image.slice(CLUSTER_REGISTRY.length + 1).replace(':latest@', '/manifests/');

/** Resolves with the image, pinned by its digest. */
async function putManifest(
  connection: HttpConnection,
  manifest: PreparedImage['manifest'],
  { repository, tag, isBuilt }: PushTarget,
): Promise<string> {
  // The peer copies the blobs to a second machine before it answers.
  await connection.request({
    method: 'PUT',
    path: `${REGISTRY_ROOT}${repository.path}/manifests/${tag}`,
    ...(isBuilt && { query: { built: 'true' } }),
    contentType: OCI_MANIFEST,
    body: manifest,
    timeoutMs: 0,
  });
  return `${CLUSTER_REGISTRY}/${repository.path}:${tag}@sha256:${createHash('sha256').update(manifest).digest('hex')}`;
}

async function send(
  connection: HttpConnection,
  { manifest, blobs, architecture }: PreparedImage,
  target: PushTarget,
): Promise<Pushed> {
  const { repository, log } = target;
  const base = REGISTRY_ROOT + repository.path;
  const isPresent = (digest: string) =>
    connection.request({ method: 'HEAD', path: `${base}/blobs/${digest}` }).then(
      () => true,
      (error: unknown) => {
        // An answer to HEAD has no text: the upload's will say why.
        if (error instanceof ApiError && (error.code === 404 || error.code === 403)) return false;
        throw error;
      },
    );
  let sentBlobs = 0;
  let sentBytes = 0;
  for (const { digest, size, path } of blobs) {
    if (await isPresent(digest)) continue;
    if (size > QUIET_BYTES) log?.(`Storing a layer of ${bytesText(size)}\n`);
    const upload = {
      query: { digest },
      contentType: 'application/octet-stream',
      body: createReadStream(path),
      timeoutMs: 0,
    };
    await connection.request({ method: 'POST', path: `${base}/blobs/uploads/`, ...upload });
    sentBlobs++;
    sentBytes += size;
  }
  const image = await putManifest(connection, manifest, target);
  return { image, architecture, blobs: blobs.length, sentBlobs, sentBytes };
}

/** Gives an image that a deployment has built to another service of its namespace, which has its blobs already. */
export async function shareImage(connection: HttpConnection, image: string, repository: Repository): Promise<string> {
  const manifest = await buffer(await connection.stream({ path: manifestPathOf(image) }));
  return putManifest(connection, manifest, { repository, tag: 'latest', isBuilt: true });
}

export async function pushImage(
  connection: HttpConnection,
  source: PushSource,
  target: PushTarget,
  { env, scratch }: { readonly env: NodeJS.ProcessEnv; readonly scratch?: string },
): Promise<Pushed> {
  await connection.request({ path: REGISTRY_ROOT }).catch((cause: unknown) => {
    if (cause instanceof ApiError && cause.code === 404)
      throw new DeployError('this peer has no registry: upgrade it first', { cause });
    throw cause;
  });
  const directory = await makeLargeTemporary('skein-push-', scratch);
  try {
    target.log?.('Compressing the image\n');
    const image = await ('docker' in source
      ? prepareFromDocker(source.docker, directory, env)
      : prepareImage(source.archive, directory, source));
    target.check?.(image.architecture);
    return await send(connection, image, target);
  } finally {
    await rm(directory, { recursive: true, force: true });
  }
}
