/** The cluster's image registry as a worker reads it: through the distribution API of the peer in use, as its node. */
import type { IncomingMessage } from 'node:http';
import { ApiError } from '../../../api/errors.js';
import { RegistryError } from '../../../api/registry/errors.js';
import { isDigest, type Repository } from '../../../api/registry/names.js';
import { REGISTRY_ROOT } from '../../../api/registry/paths.js';
import type { HttpConnection } from '../../../client/http-connection.js';
import type { Content, RegistryReader } from '../../registry/blobs/reader.js';

export function remoteRegistry(connection: () => Pick<HttpConnection, 'stream'>): RegistryReader {
  async function read(repository: Repository, endpoint: 'manifests' | 'blobs', reference: string): Promise<Content> {
    async function ask(method: string, name: string): Promise<IncomingMessage> {
      try {
        const path = `${REGISTRY_ROOT}${repository.path}/${endpoint}/${name}`;
        return await connection().stream({ method, path, accept: '*/*' });
      } catch (error) {
        if (!(error instanceof ApiError)) throw error;
        const unknown = endpoint === 'blobs' ? 'BLOB_UNKNOWN' : 'MANIFEST_UNKNOWN';
        if (error.code === 404) throw new RegistryError(unknown, `${repository.path} has no ${name}`);
        throw new RegistryError(error.code === 403 ? 'DENIED' : 'UNAVAILABLE', error.message);
      }
    }
    const { headers } = (await ask('HEAD', reference)).resume();
    const digest = headers['docker-content-digest'];
    if (!isDigest(digest)) throw new RegistryError('UNAVAILABLE', 'the peer named no digest');
    const mediaType = headers['content-type'] ?? 'application/octet-stream';
    return { digest, mediaType, size: Number(headers['content-length']), open: () => ask('GET', digest) };
  }
  return {
    manifest: (repository, reference) => read(repository, 'manifests', reference),
    blob: (repository, digest) => read(repository, 'blobs', digest),
  };
}
