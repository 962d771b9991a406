/**
 * Copies images of the home's own registry into the standby's, under the same names. A link gets, and gives, only
 * images of a namespace that is protected over it. The standby's registry checks them as it checks any push: digests,
 * sizes and the namespace's limit.
 */
import { createHash } from 'node:crypto';
import { buffer } from 'node:stream/consumers';
import { pipeline } from 'node:stream/promises';
import { isRecord } from '../../../base/is-record.js';
import type { Service } from '../../../base/lifecycle.js';
import { errorText } from '../../../base/log.js';
import { ApiError, badRequest } from '../../../api/errors.js';
import { PROTECTIONS } from '../../../api/federation/protection.js';
import { RegistryError } from '../../../api/registry/errors.js';
import { MAX_MANIFEST_BYTES, parseManifest } from '../../../api/registry/manifest.js';
import { isDigest, isTag, parseRepository, type Repository } from '../../../api/registry/names.js';
import type { RegistryReader, OwnRegistry } from '../../registry/blobs/reader.js';
import type { Caller, Link } from '../links/link.js';
import type { FederationEnvironment } from '../part.js';
import { unlessAbsent } from '../volumes/records.js';

const MANIFEST = 'images.v1.manifest';
const BLOB = 'images.v1.blob';
/** An index of indexes of manifests. */
const MAX_DEPTH = 2;

function explained(error: unknown): never {
  throw error instanceof RegistryError ? new ApiError(404, 'NotFound', error.message) : error;
}

export function imageServer(
  { client, links, log }: Pick<FederationEnvironment, 'client' | 'links' | 'log'>,
  registry: () => Promise<RegistryReader>,
): Service {
  async function authorize({ link }: Caller, body: unknown) {
    const { repository: path, reference } = isRecord(body) ? body : {};
    const repository = typeof path === 'string' ? parseRepository(path) : undefined;
    if (!repository || typeof reference !== 'string' || !(isDigest(reference) || isTag(reference)))
      throw badRequest('an image must be named');
    const { namespace } = repository;
    const protection = link.offered.includes(namespace)
      ? await client.get(PROTECTIONS, '', namespace).catch(unlessAbsent)
      : undefined;
    if (protection?.spec.peer !== link.name)
      throw new ApiError(403, 'Forbidden', `the namespace ${namespace} is not protected by this cluster`);
    return { repository, reference };
  }

  const cancels: (() => void)[] = [];
  const listen = () => [
    links.onRequest(MANIFEST, async (caller, body) => {
      const { repository, reference } = await authorize(caller, body);
      const manifest = await (await registry()).manifest(repository, reference).catch(explained);
      const content = await buffer(await manifest.open().catch(explained));
      return { mediaType: manifest.mediaType, content: content.toString('base64') };
    }),
    links.onStream(BLOB, async (caller, body) => {
      const { repository, reference } = await authorize(caller, body);
      const blob = await (await registry()).blob(repository, reference).catch(explained);
      return (stream) => {
        blob
          .open()
          .then((content) => pipeline(content, stream.resume()))
          .catch((error: unknown) => {
            stream.destroy();
            log.debug('a blob was not sent to a linked cluster', { digest: reference, error: errorText(error) });
          });
      };
    }),
  ];
  return {
    name: 'image-server',
    start: () => Promise.resolve(void cancels.push(...listen())),
    stop: () => Promise.resolve(cancels.splice(0).forEach((cancel) => cancel())),
  };
}

const unlessUnknown = (error: unknown) => {
  if (!(error instanceof RegistryError)) throw error;
  return undefined;
};

/** Makes the tag or digest name here what it names at the home. Fetches only the blobs that the namespace lacks. */
export async function copyImage(
  from: { readonly link: Link; readonly registry: OwnRegistry; readonly signal: AbortSignal },
  repository: Repository,
  reference: string,
  depth = 0,
): Promise<void> {
  const { link, registry, signal } = from;
  const check = () => {
    signal.throwIfAborted();
    if (!link.accepted.includes(repository.namespace)) throw new Error('its namespace is not accepted from the link');
  };
  check();
  const present = await registry.manifest(repository, reference).catch(unlessUnknown);
  if (present && isDigest(reference)) return;
  const answer = await link.request(MANIFEST, { repository: repository.path, reference }, { signal });
  const { mediaType, content } = isRecord(answer) ? answer : {};
  const bytes = Buffer.from(typeof content === 'string' ? content : '', 'base64');
  if (typeof mediaType !== 'string' || bytes.length > MAX_MANIFEST_BYTES) throw new Error('its manifest is invalid');
  if (present?.digest === `sha256:${createHash('sha256').update(bytes).digest('hex')}`) return;
  const { blobs, manifests } = parseManifest(bytes, mediaType);
  if (manifests.length > 0 && depth >= MAX_DEPTH) throw new Error('its indexes are nested too deeply');
  for (const { digest } of manifests) await copyImage(from, repository, digest, depth + 1);
  for (const blob of blobs) {
    if (await registry.blob(repository, blob.digest).catch(unlessUnknown)) continue;
    check();
    const stream = await link.openStream(BLOB, { repository: repository.path, reference: blob.digest }, { signal });
    // The stream's reader sees the error.
    stream.on('error', () => undefined).end();
    await registry.addBlob(repository.namespace, blob, stream).finally(() => stream.destroy());
  }
  check();
  await registry.addManifest({ repository, reference, bytes, contentType: mediaType });
}
