/** Gives another namespace the images that a project has in the cluster's registry. Their digests stay. */
import { parseManifest } from '../../../api/registry/manifest.js';
import { parseClusterImage } from '../../../api/registry/names.js';
import { REGISTRY_ROOT } from '../../../api/registry/paths.js';
import type { HttpConnection } from '../../../client/http-connection.js';

async function copyManifest(connection: HttpConnection, from: string, to: string, reference: string): Promise<void> {
  const answer = await connection.stream({ path: `${from}/manifests/${reference}`, accept: '*/*' });
  const body = Buffer.concat((await answer.toArray()) as Buffer[]);
  const { mediaType, blobs, manifests } = parseManifest(body, answer.headers['content-type'] ?? '');
  for (const { digest } of manifests) await copyManifest(connection, from, to, digest);
  for (const { digest } of blobs) {
    const blob = await connection.stream({ path: `${from}/blobs/${digest}`, accept: '*/*' });
    const upload = { query: { digest }, contentType: 'application/octet-stream', body: blob, timeoutMs: 0 };
    await connection.request({ method: 'POST', path: `${to}/blobs/uploads/`, ...upload });
  }
  const path = `${to}/manifests/${reference}`;
  await connection.request({ method: 'PUT', path, contentType: mediaType, body, timeoutMs: 0 });
}

export async function copyImages(connection: HttpConnection, images: readonly string[], from: string, to: string) {
  for (const image of new Set(images)) {
    const { repository, reference = '' } = parseClusterImage(image) ?? {};
    if (repository?.namespace !== from) continue;
    const moved = to + repository.path.slice(from.length);
    await copyManifest(connection, REGISTRY_ROOT + repository.path, REGISTRY_ROOT + moved, reference);
  }
}
