/** Three peers' blob stores, joined by real HTTP servers on loopback. */
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { mkdtemp, readdir, rm, writeFile } from 'node:fs/promises';
import type { Server } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { PassThrough, Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { DistributionApi } from '../../../../src/features/registry/server/handlers.js';
import { publish } from '../../../../src/features/registry/server/publisher.js';
import { Uploads } from '../../../../src/features/registry/server/uploads.js';
import { OCI_MANIFEST, type Descriptor } from '../../../../src/api/registry/manifest.js';
import { parseRegistryPath } from '../../../../src/api/registry/paths.js';
import { CONFIGMAPS, NAMESPACES } from '../../../../src/api/resource.js';
import { silentLogger as log } from '../../../../src/base/log.js';
import { seededRandom } from '../../../../src/base/random.js';
import type { RouteCall } from '../../../../src/control/apiserver/http/routes.js';
import { BlobStore } from '../../../../src/features/registry/blobs/blob-store.js';
import { Catalog } from '../../../../src/features/registry/blobs/catalog.js';
import { BLOB_GRACE_MS, BlobKeeper } from '../../../../src/features/registry/blobs/keeper.js';
import { rankHolders } from '../../../../src/features/registry/blobs/placement.js';
import { localReader } from '../../../../src/features/registry/blobs/reader.js';
import { blobHandlers, SharedBlobs } from '../../../../src/features/registry/blobs/shared-blobs.js';
import { ManualClock } from '../../../simulator/manual-clock.js';
import { MemoryClient } from '../../../simulator/memory-client.js';
import { clientAt, portOf, serveMethods } from '../../../support/node-calls.js';

const NAMES = ['a', 'b', 'c'];
const describeText = (content: string): Descriptor => ({
  digest: `sha256:${createHash('sha256').update(content).digest('hex')}`,
  size: content.length,
});
const streamOf = (content: string) => Readable.from([Buffer.from(content)]);
const LAYER = describeText('layer');

describe("the cluster's registry", () => {
  const random = seededRandom(1);
  let directory: string;
  let clock: ManualClock;
  let alive: string[];
  let peers: Map<string, { store: BlobStore; blobs: SharedBlobs; keeper: BlobKeeper; server: Server }>;
  const peer = (name = 'a') => peers.get(name) ?? assert.fail(name);
  const holders = async ({ digest }: Descriptor) => {
    const sizes = await Promise.all(alive.map((name) => peer(name).store.sizeOf(digest)));
    return alive.filter((_, at) => sizes[at] !== undefined);
  };
  const sweep = async (...referenced: Descriptor[]) => {
    for (const name of alive)
      await peer(name).keeper.sweep(new Map(referenced.map(({ digest, size }) => [digest, size])));
  };
  const calls = clientAt((name) => portOf(peer(name).server));

  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), 'skein-registry-'));
    [clock, alive, peers] = [new ManualClock(), NAMES, new Map()];
    for (const self of NAMES) {
      const store = new BlobStore(random, join(directory, self), 0);
      const blobs = new SharedBlobs(store, { self, others: () => alive.filter((name) => name !== self), calls }, log);
      const server = await serveMethods(blobHandlers(store));
      peers.set(self, { store, blobs, server, keeper: new BlobKeeper({ clock, log, self, store, blobs }) });
    }
  });
  afterEach(async () => {
    for (const { server } of peers.values()) server.close();
    await rm(directory, { recursive: true, force: true });
  });

  it('stores nothing that differs from its digest or size, or that a full disk has no room for', async () => {
    const put = (store: BlobStore, content: string) =>
      store.put(LAYER.digest, { size: LAYER.size, content: streamOf(content) });
    await assert.rejects(put(peer().store, 'other'), { code: 'DIGEST_INVALID' });
    await assert.rejects(put(peer().store, 'layer and more'), { code: 'SIZE_INVALID' });
    await assert.rejects(put(new BlobStore(random, join(directory, 'full'), Infinity), 'layer'), /nearly full/);
    await assert.rejects(peer().store.read('sha256:../../x'), { code: 'DIGEST_INVALID' });
    assert.deepEqual([await peer().store.list(), await readdir(join(directory, 'a/partial'))], [[], []]);
  });

  it('resumes an upload after a chunk that broke off', async () => {
    const blob = await peer().store.begin();
    await blob.append(streamOf('la'), () => undefined);
    async function* broken() {
      yield await Promise.resolve(Buffer.from('xx'));
      throw new Error('reset');
    }
    await assert.rejects(
      blob.append(broken(), () => undefined),
      /reset/,
    );
    await blob.append(streamOf('yer'), () => undefined);
    await blob.commit(LAYER.digest);
    assert.equal(await text((await peer('b').blobs.open(LAYER)).content), 'layer');
  });

  it('replaces the copy of a dead machine and a damaged one, and drops surplus and unreferenced ones after an hour', async () => {
    const [first = '', second = '', third = ''] = rankHolders(LAYER.digest, NAMES);
    await peer(first).store.put(LAYER.digest, { size: LAYER.size, content: streamOf('layer') });
    assert.ok(await peer(first).blobs.replicate(LAYER));
    assert.deepEqual(await holders(LAYER), [first, second].toSorted());
    alive = [second, third].toSorted();
    await sweep(LAYER);
    assert.deepEqual(await holders(LAYER), alive);

    alive = NAMES;
    await writeFile(join(directory, first, 'blobs', LAYER.digest.slice(7)), 'rot!!');
    await assert.rejects(text((await peer(first).blobs.open(LAYER)).content), /damaged/);
    await sweep(LAYER);
    assert.deepEqual(await holders(LAYER), NAMES);
    await clock.advance(BLOB_GRACE_MS);
    await sweep(LAYER);
    assert.deepEqual(await holders(LAYER), [first, second].toSorted());
    await sweep();
    assert.equal((await holders(LAYER)).length, 2);
    await clock.advance(BLOB_GRACE_MS);
    await sweep();
    assert.deepEqual(await holders(LAYER), []);
  });

  it("lets a namespace neither read nor refer to another's blobs", async () => {
    const client = new MemoryClient({ clock, random });
    for (const name of ['one', 'two']) await client.create(NAMESPACES, { metadata: { name } });
    const deps = {
      ...peer(),
      catalog: new Catalog(client),
      uploads: new Uploads({ clock, random, store: peer().store }),
    };
    const reader = localReader(deps.catalog, deps.blobs, (owner, digest) => deps.uploads.sizeOf(owner, digest));
    const repository = (namespace: string) => ({ namespace, path: `${namespace}/web` });
    const push = (namespace: string, manifest: object = { schemaVersion: 2, config: LAYER, layers: [] }) =>
      publish(deps, {
        repository: repository(namespace),
        reference: '1',
        bytes: Buffer.from(JSON.stringify(manifest)),
        contentType: OCI_MANIFEST,
      });
    const [one, two] = [await deps.catalog.uidOf('one'), await deps.catalog.uidOf('two')];
    const id = await deps.uploads.begin(one);
    await assert.rejects(
      deps.uploads.use(two, id, () => Promise.resolve()),
      { code: 'BLOB_UPLOAD_UNKNOWN' },
    );
    await deps.uploads.use(one, id, (blob) => blob.append(streamOf('layer'), () => undefined));
    await deps.uploads.end(one, id, LAYER.digest);
    const { digest } = await push('one');
    assert.equal(await text(await (await reader.blob(repository('one'), LAYER.digest)).open()), 'layer');

    await assert.rejects(reader.blob(repository('two'), LAYER.digest), { code: 'BLOB_UNKNOWN' });
    await assert.rejects(reader.manifest(repository('two'), digest), { code: 'MANIFEST_UNKNOWN' });
    await assert.rejects(push('two'), { code: 'MANIFEST_BLOB_UNKNOWN' });
    await assert.rejects(push('none'), { code: 'NAME_UNKNOWN' });
    for (const layers of [
      undefined,
      [{ ...LAYER, size: -1 }],
      [{ ...LAYER, urls: ['http://example.org'] }],
      Array(257).fill(LAYER),
    ])
      await assert.rejects(push('one', { schemaVersion: 2, config: LAYER, layers }), { code: 'MANIFEST_INVALID' });
    await deps.catalog.remove(repository('one'), digest);
    assert.deepEqual(await deps.catalog.records('one'), []);
  });

  describe('with an image in a namespace', () => {
    const repository = { namespace: 'one', path: 'one/web' };
    const bytes = Buffer.from(JSON.stringify({ schemaVersion: 2, config: LAYER, layers: [] }));

    async function pushed() {
      const client = new MemoryClient({ clock, random });
      await client.create(NAMESPACES, { metadata: { name: 'one' } });
      const [catalog, uploads] = [new Catalog(client), new Uploads({ clock, random, store: peer().store })];
      const deps = { ...peer(), catalog, uploads, reader: localReader(catalog, peer().blobs, () => undefined) };
      const push = (reference: string, isBuilt = false) =>
        publish(deps, { repository, reference, bytes, contentType: OCI_MANIFEST, isBuilt });
      const one = await catalog.uidOf('one');
      const id = await uploads.begin(one);
      await uploads.use(one, id, (blob) => blob.append(streamOf('layer'), () => undefined));
      await uploads.end(one, id, LAYER.digest);
      await push('1');
      return { ...deps, client, push };
    }

    it('makes room by discarding interrupted and idle uploads, but none that is under way', async () => {
      const uploads = new Uploads({ clock, random, store: peer().store });
      const ids: string[] = [];
      for (let i = 0; i < 32; i++) ids.push(await uploads.begin('one'));
      const [busy = '', broken = '', idle = ''] = ids;
      const append = (id: string, source: Readable) =>
        uploads.use('one', id, (blob) => blob.append(source, () => undefined));
      const [slow, cut] = [new PassThrough(), new PassThrough()];
      const [writing, interrupted] = [append(busy, slow), append(broken, cut)];
      await assert.rejects(uploads.begin('one'), { code: 'TOOMANYREQUESTS' });
      cut.on('error', () => undefined).destroy(new Error('aborted'));
      await assert.rejects(interrupted);
      await uploads.begin('one');
      await assert.rejects(append(broken, streamOf('x')), { code: 'BLOB_UPLOAD_UNKNOWN' });
      await assert.rejects(uploads.begin('one'), { code: 'TOOMANYREQUESTS' });
      await clock.advance(10_000);
      await uploads.begin('one');
      await assert.rejects(append(idle, streamOf('x')), { code: 'BLOB_UPLOAD_UNKNOWN' });
      slow.end('layer');
      await writing;
      await uploads.end('one', busy, LAYER.digest);
      assert.equal(uploads.sizeOf('one', LAYER.digest), LAYER.size);
      uploads.stop();
    });

    it('hides it from a later namespace of the same name', async () => {
      const { client } = await pushed();
      const later = new MemoryClient({ clock, random });
      await later.create(NAMESPACES, { metadata: { name: 'one' } });
      for (const record of client.all(CONFIGMAPS)) later.seed(CONFIGMAPS, record);
      assert.equal(later.all(CONFIGMAPS).length, 2);
      const reader = localReader(new Catalog(later), peer().blobs, () => undefined);
      await assert.rejects(reader.manifest(repository, '1'), { code: 'MANIFEST_UNKNOWN' });
      await assert.rejects(reader.blob(repository, LAYER.digest), { code: 'BLOB_UNKNOWN' });
    });

    it('hides an unfinished push from a later namespace of the same name', async () => {
      const before = await pushed();
      const { uploads } = before;
      const content = { digest: LAYER.digest, size: LAYER.size };
      await new DistributionApi(before, 2 ** 30).addBlob('one', content, streamOf('layer'));
      const readerOf = (catalog: Catalog) =>
        localReader(catalog, peer().blobs, (owner, digest) => uploads.sizeOf(owner, digest));
      await before.catalog.remove(repository, (await before.catalog.resolve(repository, '1')).digest);
      assert.equal((await readerOf(before.catalog).blob(repository, LAYER.digest)).size, LAYER.size);

      const later = new MemoryClient({ clock, random });
      await later.create(NAMESPACES, { metadata: { name: 'one' } });
      const catalog = new Catalog(later);
      await assert.rejects(readerOf(catalog).blob(repository, LAYER.digest), { code: 'BLOB_UNKNOWN' });
      const push = { repository, reference: '1', bytes, contentType: OCI_MANIFEST };
      await assert.rejects(publish({ ...before, catalog }, push), { code: 'MANIFEST_BLOB_UNKNOWN' });
      const tag = { kind: 'tag', repository, tag: '1', digest: LAYER.digest } as const;
      await assert.rejects(catalog.put(tag, await before.catalog.uidOf('one')), /deleted during the push/);
    });

    it('lets it expire only if it was built and never pushed, or its last tag was deleted', async () => {
      const { push, catalog } = await pushed();
      const { digest } = await push('latest', true);
      const expires = async () => (await catalog.resolve(repository, digest)).expires === true;
      assert.equal(await expires(), false);
      await catalog.remove(repository, '1');
      assert.equal(await expires(), false);
      await catalog.remove(repository, 'latest');
      assert.equal(await expires(), true);
      await push('latest', true);
      assert.equal(await expires(), true);
      await push('2');
      assert.equal(await expires(), false);
    });

    it('refuses a manifest with a layer that no machine has any more', async () => {
      const { push, catalog } = await pushed();
      for (const name of NAMES) await peer(name).store.remove(LAYER.digest);
      await assert.rejects(push('2'), { code: 'MANIFEST_BLOB_UNKNOWN' });
      await assert.rejects(catalog.resolve(repository, '2'), { code: 'MANIFEST_UNKNOWN' });
    });

    it('limits the layers that its manifests list', async () => {
      const { push, catalog } = await pushed();
      const record = { kind: 'manifest', repository, mediaType: OCI_MANIFEST, manifests: [] } as const;
      for (let at = 0; at < 200; at++)
        await catalog.put(
          { ...record, ...describeText(String(at)), blobs: Array<Descriptor>(250).fill(LAYER) },
          await catalog.uidOf('one'),
        );
      await assert.rejects(push('2'), /more than 50000 layers/);
    });

    it('limits its concurrent writes, and not those of other namespaces', async () => {
      const api = new DistributionApi(await pushed(), Infinity);
      async function put(namespace: string, upload: Readable): Promise<number> {
        let status = 0;
        const writeHead = (code: number) => ({ end: () => (status = code) });
        await api.serve({
          url: new URL(`https://peer/v2/${namespace}/web/manifests/2`),
          request: { method: 'PUT', headers: { 'content-type': OCI_MANIFEST } },
          response: { setHeader: () => undefined, writeHead },
          upload,
        } as unknown as RouteCall);
        return status;
      }
      const stalled = Array.from({ length: 64 }, () => new PassThrough());
      const answers = Promise.all(stalled.map((upload) => put('one', upload)));
      assert.equal(await put('one', Readable.from([bytes])), 429);
      assert.equal(await put('absent', Readable.from([bytes])), 404);
      for (const upload of stalled) upload.end();
      assert.deepEqual([...new Set(await answers)], [400]);
      assert.equal(await put('one', Readable.from([bytes])), 201);
    });
  });

  it('finds the namespace of a path only where the repository is valid', () => {
    assert.deepEqual(parseRegistryPath('/v2/one/blobs/web/blobs/uploads/'), {
      repository: { namespace: 'one', path: 'one/blobs/web' },
      endpoint: 'uploads',
      reference: '',
    });
    for (const path of [
      'web/manifests/1',
      'one/../two/web/manifests/1',
      'One/web/manifests/1',
      'one/web/tags/x',
      'one/web/x/uploads/1',
    ])
      assert.equal(parseRegistryPath(`/v2/${path}`), undefined, path);
  });
});
