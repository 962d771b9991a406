/**
 * Volumes as archives and back, through the node's handler, GNU tar, the unpacker and btrfs. SKEIN_FUZZ_SCALE multiplies
 * the random trees; SKEIN_PROPERTY_SEED chooses others.
 */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { appendFile, mkdir, mkdtemp, readdir, readFile, rm, stat, writeFile } from 'node:fs/promises';
import { request, type IncomingMessage, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pipeline, Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { fileURLToPath } from 'node:url';
import { pack } from 'tar-stream';
import { COPIES, SKEIN_DRIVER } from '../../../src/api/storage/claims.js';
import { silentLogger } from '../../../src/base/log.js';
import { systemCommand } from '../../../src/platform/host/command.js';
import { notesIn, TRIAL } from '../../../src/volumes/archives/protocol.js';
import { STAGING } from '../../../src/volumes/archives/unpack-plan.js';
import { archiveHandlers } from '../../../src/volumes/archives/volume-archives.js';
import { unmountBelow } from '../../../src/platform/host/mounts.js';
import { MachinePool } from '../../../src/volumes/pool/machine-pool.js';
import { PoolTrashDisk } from '../../../src/volumes/trash/pool-trash-disk.js';
import { Trash } from '../../../src/volumes/trash/trash.js';
import { ManualClock } from '../../simulator/manual-clock.js';
import { eventually } from '../../support/eventually.js';
import { serveMethods } from '../../support/node-calls.js';

const MIB = 2 ** 20;
const SCALE = Number(process.env['SKEIN_FUZZ_SCALE'] ?? 1);
const SEED = Number(process.env['SKEIN_PROPERTY_SEED'] ?? 1);
const able = process.getuid?.() === 0 && existsSync('/sbin/mkfs.btrfs') && existsSync('/dev/loop-control');

const tree = (...args: string[]) =>
  execFileSync('python3', [fileURLToPath(new URL('file-tree.py', import.meta.url)), ...args], { maxBuffer: 64 * MIB })
    .toString()
    .split('\n');
const tar = (...args: string[]) => execFileSync('tar', args, { maxBuffer: 64 * MIB });

function archiveOf(
  ...entries: (Parameters<ReturnType<typeof pack>['entry']>[0] & { content?: Buffer | string })[]
): Promise<Buffer> {
  const archive = pack();
  for (const { content = '', ...header } of entries) archive.entry(header, content);
  archive.finalize();
  return buffer(archive);
}

(able ? describe : describe.skip)('archives of volumes (needs root, btrfs-progs and loop devices)', function () {
  this.timeout(120_000 * SCALE);
  let [directory, pool, server] = ['', undefined as unknown as MachinePool, undefined as unknown as Server];
  /** Counts as used. A small btrfs that is really filled runs out of room for metadata first. */
  let takenBytes = 0;
  const sizes = new Map<string, number>();

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'skein-archives-'));
    pool = new MachinePool({ command: systemCommand, log: silentLogger }, { root: directory, fileBytes: 2048 * MIB });
    const room = pool.room.bind(pool);
    pool.room = (area) => room(area).then((real) => ({ ...real, freeBytes: real.freeBytes - takenBytes }));
    const volumeOf = (_: string, name: string) => ({
      metadata: { name, annotations: { [COPIES]: 'here' } },
      spec: { capacity: { storage: String(sizes.get(name)) }, csi: { driver: SKEIN_DRIVER, volumeHandle: name } },
    });
    const handlers = archiveHandlers({
      command: systemCommand,
      pool,
      trash: new Trash({ clock: new ManualClock(), log: silentLogger, disk: new PoolTrashDisk(systemCommand, pool) }),
      log: silentLogger,
      node: 'here',
      client: undefined as never,
      claims: undefined as never,
      volumes: { get: volumeOf } as never,
      frozen: (_name, path, use) => use(path),
      frozenCopy: () => Promise.resolve(false),
      clock: new ManualClock(),
      whileFrozen: () => assert.fail('no volume here is a plain directory'),
      isCopy: () => Promise.resolve(false),
      has: async (name) => (await pool.find(name)) !== undefined,
      unpacked: () => Promise.resolve(),
      loaded: () => Promise.resolve(),
    });
    server = await serveMethods(handlers);
  });
  async function clear(): Promise<void> {
    for (const name of sizes.keys()) {
      const path = await pool.find(name);
      if (path) execFileSync('btrfs', ['subvolume', 'delete', path]);
    }
    sizes.clear();
    takenBytes = 0;
  }
  afterEach(clear);
  after(async () => {
    server.close().closeAllConnections();
    await unmountBelow(directory);
    await rm(directory, { recursive: true, force: true, maxRetries: 3 });
  });

  const pathOf = (name: string) => join(pool.mount, 'volumes', name);
  const volumes = () => readdir(join(pool.mount, 'volumes'));
  async function create(name: string, bytes: number): Promise<string> {
    await pool.create(name, sizes.set(name, bytes).get(name) ?? 0);
    return pathOf(name);
  }
  function open(method: string, name: string, headers = {}) {
    const { port } = server.address() as AddressInfo;
    const call = request({
      host: '127.0.0.1',
      port,
      method,
      path: `/skein/v1/volume-archives/${name}`,
      headers,
      agent: false,
    });
    const answer = once(call, 'response').then(async (args) => {
      const response = args[0] as IncomingMessage;
      return { status: response.statusCode, notes: notesIn(response.headers.warning), body: await buffer(response) };
    });
    return { call: call.on('error', () => undefined), answer };
  }
  async function save(name: string): Promise<Buffer> {
    const { call, answer } = open('GET', name);
    call.end();
    assert.equal((await answer).status, 200);
    return (await answer).body;
  }
  async function load(name: string, bytes: number, archive: Buffer, headers = {}) {
    if (name !== TRIAL) sizes.set(name, bytes);
    const { call, answer } = open('PUT', name, { 'skein-volume-bytes': bytes, ...headers });
    call.end(archive);
    const { status, notes, body } = await answer;
    return { status, text: notes ?? body.toString() };
  }
  const DONE = { status: 204, text: '' };
  const ofBackup = (archive: Buffer) => ({ 'skein-archive-bytes': archive.length });

  it('give back everything that the files of random trees had, in new and in existing volumes', async () => {
    for (let seed = SEED * 1_000; seed < SEED * 1_000 + 4 * SCALE; seed++) {
      tree('make', await create('original', 50 * MIB), String(seed));
      const archive = await save('original');
      if (seed % 2 === 0) await create('restored', 50 * MIB);
      assert.deepEqual(await load('restored', 50 * MIB, archive), DONE, `seed ${seed}`);
      assert.deepEqual(tree('describe', pathOf('restored')), tree('describe', pathOf('original')), `seed ${seed}`);
      await clear();
    }
  });

  it('are read as earlier releases wrote them, and in the format of GNU tar', async () => {
    const original = await create('original', 50 * MIB);
    tree('make', original, '7');
    const stable = ['--sort=name', '--sparse', '--pax-option=exthdr.name=%d/PaxHeaders/%f,delete=atime,delete=ctime'];
    const archive = tar('-c', '--numeric-owner', '--xattrs', '--acls', ...stable, '-C', original, '.');
    assert.deepEqual(await load('earlier', 50 * MIB, archive), DONE);
    assert.deepEqual(tree('describe', pathOf('earlier')), tree('describe', original));

    const plain = await create('plain', 50 * MIB);
    const script =
      'for at in $(seq 30); do echo $at | dd of="$0" bs=1M seek=$at status=none; done; touch -d @-5 "$0" .';
    execFileSync('sh', ['-ec', script, 'n'.repeat(200)], { cwd: plain });
    assert.deepEqual(await load('gnu', 50 * MIB, tar('-c', '--format=gnu', '--sparse', '-C', plain, '.')), DONE);
    assert.deepEqual(tree('describe', pathOf('gnu')), tree('describe', plain));

    const acls = (path: string) => tree('describe', path).map((line) => line.match(/'system\.posix_acl_\w+', '\w+'/g));
    assert.deepEqual(await load('text', 50 * MIB, tar('-c', '--acls', ...stable, '-C', original, '.')), DONE);
    assert.ok(acls(original).some(Boolean));
    const extended = (path: string) => acls(path).map((found) => found?.filter((acl) => acl.includes('1000')));
    assert.deepEqual(extended(pathOf('text')), extended(original));
  });

  it('restore a full volume, which then has its size again', async () => {
    const full = await create('full', 8 * MIB);
    await assert.rejects(
      async () => {
        for (let at = 0; ; at++) await appendFile(join(full, `${at % 300}`), randomBytes(32_768), { flush: at > 180 });
      },
      { errno: -122 },
    );
    const archive = await save('full');
    await create('existing', 8 * MIB);
    for (const name of ['new', 'existing']) {
      assert.deepEqual(await load(name, 8 * MIB, archive), DONE);
      assert.deepEqual(tree('describe', pathOf(name)), tree('describe', full));
      assert.equal((await pool.use(name)).capacityBytes, 8 * MIB);
    }
    assert.deepEqual(await load(TRIAL, 8 * MIB, archive, ofBackup(archive)), DONE);
    assert.deepEqual(await volumes(), ['existing', 'full', 'new']);
  });

  it('restore files that shared their extents from a backup, and say that the claim is too small for them', async () => {
    const shared = await create('shared', 4 * MIB);
    await writeFile(join(shared, '0'), randomBytes(2 * MIB), { flush: true });
    execFileSync('sh', ['-ec', 'for at in $(seq 24); do cp --reflink=always 0 $at; sync $at; done'], { cwd: shared });
    const archive = await save('shared');
    assert.match((await load('restored', 4 * MIB, archive)).text, /disk quota exceeded/);
    const { status, text } = await load('restored', 4 * MIB, archive, ofBackup(archive));
    assert.deepEqual(
      [status, text],
      [204, 'its files take 50 MiB, but the claim has 4 MiB: expand it, or nothing can be written to it'],
    );
    assert.deepEqual(tree('describe', pathOf('restored')), tree('describe', shared));
  });

  it('write nothing outside the volume, and create no device', async () => {
    const outside = join(directory, 'outside');
    await mkdir(outside);
    await writeFile(join(outside, 'file'), 'untouched');
    const before = tree('describe', outside);
    const link = (name: string, linkname: string) => ({ name, type: 'symlink', linkname }) as const;
    for (const entries of [
      [{ name: '../../../../outside/file', content: 'changed' }],
      [link('way', outside), { name: 'way/file', content: 'changed' }],
      [link('way', '../../../../outside'), { name: 'way', type: 'directory', mode: 0o777 }],
      [link('way', outside), { name: 'twin', type: 'link', linkname: 'way/file' }],
      [{ name: 'twin', type: 'link', linkname: join(outside, 'file') }],
      [{ name: 'twin', type: 'link', linkname: '../../../../outside/file' }],
    ] as const) {
      const { status, text } = await load('refused', MIB, await archiveOf(...entries));
      assert.equal(status, 422, `${JSON.stringify(entries)}: ${text}`);
      assert.deepEqual(await volumes(), []);
    }
    const archive = await archiveOf(
      link('file', join(outside, 'file')),
      { name: 'file', content: 'inside', mode: 0o4777 },
      { name: 'character', type: 'character-device', devmajor: 1, devminor: 3 },
      { name: 'block', type: 'block-device', devmajor: 240, devminor: 0 },
      { name: 'twin', type: 'link', linkname: 'block' },
    );
    assert.deepEqual(await load('data', MIB, archive), {
      status: 204,
      text: 'device nodes are not restored: 2 left out',
    });
    assert.deepEqual(
      [await readdir(pathOf('data')), await readFile(join(pathOf('data'), 'file'), 'utf8')],
      [['file'], 'inside'],
    );
    assert.deepEqual(tree('describe', outside), before);
  });

  it('leave a part of the pool free, whatever size they claim to have', async () => {
    await create('other', MIB);
    const archive = await archiveOf({ name: 'file', content: Buffer.alloc(20 * MIB, 1) });
    for (const [name, share] of [
      [TRIAL, 0.15],
      ['large', 0.03],
    ] as const) {
      // btrfs frees the extents of deleted volumes in the background.
      await new PoolTrashDisk(systemCommand, pool).settle('btrfs');
      const { freeBytes, totalBytes } = await pool.room('btrfs');
      takenBytes += freeBytes - share * totalBytes - 10 * MIB;
      const answer = await load(name, 50 * MIB, archive, { 'skein-archive-bytes': 1 });
      assert.deepEqual(answer, { status: 507, text: 'not enough free space for the files' });
      assert.deepEqual(await volumes(), ['other']);
    }
  });

  it('are refused with a reason that reaches a sender who is still sending', async () => {
    await writeFile(join(await create('data', MIB), 'rows'), '');
    for (let round = 0; round < 5; round++) {
      const { call, answer } = open('PUT', 'data');
      pipeline(Readable.from(Array<Buffer>(200).fill(Buffer.alloc(MIB / 4))), call, () => undefined);
      assert.match((await answer).body.toString(), /has files: nothing was changed/);
      call.destroy();
    }
  });

  it('are tried in a plain directory too, which is erased however deep it is', async () => {
    const archive = await archiveOf({ name: `${`${'d'.repeat(249)}/`.repeat(40)}file`, content: 'deep' });
    assert.deepEqual(await load(TRIAL, MIB, archive, { 'skein-directory': 'true' }), DONE);
    assert.deepEqual(await readdir(await pool.directoryOf('plain')), []);
  });

  it('never replace or remove what a pod writes during the load', async () => {
    const archive = await archiveOf({ name: 'large', content: Buffer.alloc(MIB) }, { name: 'rows', content: 'loaded' });
    for (const end of [archive.length - 1024, archive.length]) {
      const path = await create('data', 10 * MIB);
      const { call, answer } = open('PUT', 'data');
      call.write(archive.subarray(0, MIB));
      await eventually('the load has begun', 60_000, () => stat(join(path, STAGING, 'large')));
      await writeFile(join(path, 'rows'), 'of the pod');
      call.end(archive.subarray(MIB, end));
      assert.equal((await answer).status, end < archive.length ? 422 : 409);
      assert.deepEqual([await readdir(path), await readFile(join(path, 'rows'), 'utf8')], [['rows'], 'of the pod']);
      await clear();
    }
  });

  it('are loaded again after an agent was killed in the middle', async () => {
    await mkdir(join(await create('data', MIB), STAGING, 'half'), { recursive: true });
    assert.deepEqual(await load('data', MIB, await archiveOf({ name: 'rows' })), DONE);
    assert.deepEqual(await readdir(pathOf('data')), ['rows']);
  });
});
