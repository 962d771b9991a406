/** Answers the OCI distribution API. Requests have been authorized by their routes. */
import type { OutgoingHttpHeaders } from 'node:http';
import type { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { badRequest } from '../../../api/errors.js';
import { dns1123Label } from '../../../api/names.js';
import { RegistryError } from '../../../api/registry/errors.js';
import { MAX_MANIFEST_BYTES, type Descriptor } from '../../../api/registry/manifest.js';
import { isDigest } from '../../../api/registry/names.js';
import { parseRegistryPath, REGISTRY_ROOT, type RegistryPath } from '../../../api/registry/paths.js';
import { blobsOf } from '../../../api/registry/records.js';
import { bodyOf } from '../../../control/apiserver/http/exchange.js';
import { sendJson } from '../../../control/apiserver/http/response.js';
import type { RouteCall } from '../../../control/apiserver/http/routes.js';
import { headersOf, type Content, type RegistryReader } from '../blobs/reader.js';
import { publish, type PublisherDeps, type Push } from './publisher.js';
import type { RegistryHandlers } from './routes.js';

/** Requests with a body hold no seat of the API's fair queuing, and each may keep a manifest in memory. */
const MAX_WRITES_PER_NAMESPACE = 64;
const JSON_TYPE = { 'Content-Type': 'application/json' };
const ONE_COPY = '299 - "only one machine has this image so far; it is copied as soon as another can take it"';

const reply = ({ response }: RouteCall, status: number, headers: OutgoingHttpHeaders = {}, body = '') =>
  void response.writeHead(status, { ...headers, 'Content-Length': Buffer.byteLength(body) }).end(body);

const sum = (sizes: Iterable<number>) => [...sizes].reduce((total, size) => total + size, 0);

export class DistributionApi implements RegistryHandlers {
  /** Requests in progress other than reads, by namespace. */
  private readonly writes = new Map<string, number>();

  constructor(
    private readonly deps: PublisherDeps & { readonly reader: RegistryReader },
    private readonly maxNamespaceBytes: number,
  ) {}

  async serve(call: RouteCall): Promise<void> {
    const { url, response } = call;
    response.setHeader('Docker-Distribution-Api-Version', 'registry/2.0');
    try {
      if (url.pathname === REGISTRY_ROOT) return reply(call, 200, JSON_TYPE, '{}');
      const path = parseRegistryPath(url.pathname);
      if (!path) throw new RegistryError('NAME_UNKNOWN', "an image's name is NAMESPACE/NAME, in lower case");
      const isRead = call.request.method === 'GET' || call.request.method === 'HEAD';
      await (isRead ? this.dispatch(call, path) : this.write(call, path));
    } catch (error) {
      if (!(error instanceof RegistryError) || response.headersSent) throw error;
      reply(call, error.status, JSON_TYPE, call.request.method === 'HEAD' ? '' : error.body);
    }
  }

  /** For `skein image list`. */
  async list({ request, response, rest: namespace }: RouteCall): Promise<void> {
    if (dns1123Label(namespace).length > 0) throw badRequest('the path must end in a namespace');
    const records = await this.deps.catalog.records(namespace);
    const tags = new Map<string, string[]>();
    for (const record of records) {
      const key = `${record.repository.path}@${record.digest}`;
      if (record.kind === 'tag') tags.set(key, [...(tags.get(key) ?? []), record.tag]);
    }
    const items = records
      .filter(({ kind }) => kind === 'manifest')
      .map((record) => ({
        repository: record.repository.path,
        digest: record.digest,
        tags: (tags.get(`${record.repository.path}@${record.digest}`) ?? []).toSorted(),
        sizeBytes: sum(blobsOf([record]).values()),
      }));
    await sendJson(request, response, 200, { items });
  }

  /** Adds a blob as an upload does, but from a source other than a request. */
  async addBlob(namespace: string, { digest, size }: Descriptor, content: Readable): Promise<void> {
    const { uploads, catalog } = this.deps;
    const owner = await catalog.uidOf(namespace);
    const checkQuota = await this.quotaOf(namespace, owner);
    const id = await uploads.begin(owner);
    try {
      await uploads.use(owner, id, async (blob) => {
        await blob.append(content, (written) => {
          if (written > size) throw new RegistryError('SIZE_INVALID', `${digest} is larger than ${size} bytes`);
          checkQuota();
        });
        await uploads.end(owner, id, digest);
      });
    } finally {
      await uploads.end(owner, id);
    }
  }

  addManifest(push: Push): Promise<unknown> {
    return publish(this.deps, push);
  }

  private async write(call: RouteCall, path: RegistryPath): Promise<void> {
    const { namespace } = path.repository;
    const running = this.writes.get(namespace) ?? 0;
    if (running >= MAX_WRITES_PER_NAMESPACE)
      throw new RegistryError('TOOMANYREQUESTS', `the namespace ${namespace} has too many pushes in progress`);
    this.writes.set(namespace, running + 1);
    try {
      await this.dispatch(call, path);
    } finally {
      const left = (this.writes.get(namespace) ?? 1) - 1;
      if (left > 0) this.writes.set(namespace, left);
      else this.writes.delete(namespace);
    }
  }

  private async dispatch(call: RouteCall, path: RegistryPath): Promise<void> {
    const { reader, catalog } = this.deps;
    const { repository, reference, endpoint } = path;
    const method = call.request.method === 'HEAD' ? 'GET' : call.request.method;
    if (endpoint === 'uploads') return this.upload(call, path);
    switch (`${method} ${endpoint}`) {
      case 'GET manifests':
        return this.send(call, await reader.manifest(repository, reference));
      case 'GET blobs':
        return this.send(call, await reader.blob(repository, reference));
      case 'GET tags':
        return this.listTags(call, path);
      case 'PUT manifests':
        return this.putManifest(call, path);
      case 'DELETE manifests':
        await catalog.remove(repository, reference);
        return reply(call, 202);
      default:
        throw new RegistryError('UNSUPPORTED', `${method} is not supported for ${endpoint}`);
    }
  }

  private async send({ request, response, advance }: RouteCall, content: Content): Promise<void> {
    if (request.method === 'HEAD') return void response.writeHead(200, headersOf(content)).end('');
    const body = await content.open();
    response.writeHead(200, headersOf(content));
    const sent = pipeline(body, bodyOf(response));
    body.on('data', (chunk: Buffer) => advance?.(chunk.length));
    await sent;
  }

  private async listTags(call: RouteCall, { repository }: RegistryPath): Promise<void> {
    const last = call.url.searchParams.get('last') ?? '';
    const count = Number(call.url.searchParams.get('n') ?? Infinity);
    const all = (await this.deps.catalog.records(repository.namespace))
      .flatMap((record) => (record.kind === 'tag' && record.repository.path === repository.path ? [record.tag] : []))
      .filter((tag) => tag > last)
      .toSorted();
    const tags = all.slice(0, Math.max(0, count));
    const hasMore = tags.length > 0 && tags.length < all.length;
    const next = {
      Link: `<${REGISTRY_ROOT}${repository.path}/tags/list?n=${tags.length}&last=${tags.at(-1)}>; rel="next"`,
    };
    reply(call, 200, { ...JSON_TYPE, ...(hasMore ? next : {}) }, JSON.stringify({ name: repository.path, tags }));
  }

  private async putManifest(call: RouteCall, { repository, reference }: RegistryPath): Promise<void> {
    const chunks: Buffer[] = [];
    let size = 0;
    for await (const chunk of call.upload as AsyncIterable<Buffer>) {
      size += chunk.length;
      if (size > MAX_MANIFEST_BYTES)
        throw new RegistryError('SIZE_INVALID', `a manifest may have ${MAX_MANIFEST_BYTES} bytes`);
      chunks.push(chunk);
    }
    const push = {
      repository,
      reference,
      bytes: Buffer.concat(chunks),
      contentType: call.request.headers['content-type'] ?? '',
      isBuilt: call.url.searchParams.get('built') === 'true',
    };
    const { digest, isRedundant } = await publish(this.deps, push);
    const headers = {
      Location: `${REGISTRY_ROOT}${repository.path}/manifests/${digest}`,
      'Docker-Content-Digest': digest,
    };
    reply(call, 201, { ...headers, ...(isRedundant ? {} : { Warning: ONE_COPY }) });
  }

  /**
   * POST begins an upload, PATCH appends, and a request with `digest` ends it. Cross-repository mounts begin an
   * ordinary upload.
   */
  private async upload(call: RouteCall, { repository: { namespace, path }, reference }: RegistryPath): Promise<void> {
    const { uploads, catalog } = this.deps;
    const { method = '' } = call.request;
    const digest =
      method === 'POST' || method === 'PUT' ? (call.url.searchParams.get('digest') ?? undefined) : undefined;
    if ((method === 'PUT' || digest !== undefined) && !isDigest(digest))
      throw new RegistryError('DIGEST_INVALID', 'the parameter digest must be a sha256 digest');
    const owner = await catalog.uidOf(namespace);
    const id = method === 'POST' ? await uploads.begin(owner) : reference;
    const size = await uploads.use(owner, id, async (blob) => {
      const start = Number(/^(?:bytes[ =])?(\d+)-/.exec(call.request.headers['content-range'] ?? '')?.[1] ?? blob.size);
      if (start !== blob.size)
        throw new RegistryError('BLOB_UPLOAD_INVALID', `the next chunk begins at byte ${blob.size}`);
      if (method === 'PATCH' || digest !== undefined)
        await blob.append(call.upload, await this.quotaOf(namespace, owner));
      if (method === 'DELETE' || digest !== undefined) await uploads.end(owner, id, digest);
      return blob.size;
    });
    const blobs = `${REGISTRY_ROOT}${path}/blobs/`;
    if (digest !== undefined) return reply(call, 201, { Location: blobs + digest, 'Docker-Content-Digest': digest });
    const progress = {
      Location: `${blobs}uploads/${id}`,
      'Docker-Upload-UUID': id,
      Range: `0-${Math.max(0, size - 1)}`,
    };
    reply(call, method === 'POST' || method === 'PATCH' ? 202 : 204, progress);
  }

  /** The result throws once the namespace's images and unfinished pushes exceed its limit. */
  private async quotaOf(namespace: string, owner: string): Promise<() => void> {
    const stored = sum(blobsOf(await this.deps.catalog.records(namespace)).values());
    return () => {
      if (stored + this.deps.uploads.pendingBytes(owner) <= this.maxNamespaceBytes) return;
      throw new RegistryError(
        'DENIED',
        `the images of ${namespace} would exceed registryGigabytes: delete some, or raise the setting`,
      );
    };
  }
}
