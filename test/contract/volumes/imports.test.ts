/** A directory's way into a claim: GNU tar, the exec protocol, the importer, the unpacker and btrfs. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { mkdir, mkdtemp, readdir, rm, stat } from 'node:fs/promises';
import { createServer, type Server } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import WebSocket from 'ws';
import { PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES } from '../../../src/api/resource.js';
import { COPIES, SKEIN_DRIVER } from '../../../src/api/storage/claims.js';
import { IMPORT_MARK } from '../../../src/api/storage/imports.js';
import type { Volume } from '../../../src/api/types/core-v1.js';
import { systemClock, type Clock } from '../../../src/base/clock.js';
import { silentLogger } from '../../../src/base/log.js';
import { seededRandom } from '../../../src/base/random.js';
import { exchange, type Send } from '../../../src/cli/compose/import/channel.js';
import { scan } from '../../../src/cli/compose/import/scan.js';
import { leastBytes } from '../../../src/cli/compose/import/sizes.js';
import { digestAt, isCopyOf, transfer, type Ask } from '../../../src/cli/compose/import/transfer.js';
import { systemCommand } from '../../../src/platform/host/command.js';
import { unmountBelow } from '../../../src/platform/host/mounts.js';
import { serveRemoteCommand, type RemoteStreams } from '../../../src/node/kubelet/streaming/remote-command.js';
import { STAGING } from '../../../src/volumes/archives/unpack-plan.js';
import { Importer } from '../../../src/volumes/imports/importer.js';
import { archiveOf } from '../../../src/volumes/imports/tree-digest.js';
import { MachinePool } from '../../../src/volumes/pool/machine-pool.js';
import type { CopyState } from '../../../src/volumes/replicated/replicator.js';
import { MemoryClient } from '../../simulator/memory-client.js';
import { eventually } from '../../support/eventually.js';
import { portOf } from '../../support/node-calls.js';
import { stored } from '../../support/stored.js';

const MIB = 2 ** 20;
const SCALE = Number(process.env['SKEIN_FUZZ_SCALE'] ?? 1);
const SEED = Number(process.env['SKEIN_PROPERTY_SEED'] ?? 1);
const able = process.getuid?.() === 0 && existsSync('/sbin/mkfs.btrfs') && existsSync('/dev/loop-control');

const tree = (...args: string[]) =>
  execFileSync('python3', [fileURLToPath(new URL('file-tree.py', import.meta.url)), ...args], { maxBuffer: 64 * MIB })
    .toString()
    .split('\n');
const shell = (cwd: string, script: string) => execFileSync('sh', ['-ec', script], { cwd }).toString();
const quiet = () => undefined;

(able ? describe : describe.skip)('imports into claims (needs root, btrfs-progs and loop devices)', function () {
  this.timeout(120_000 * SCALE);
  const client = new MemoryClient({ clock: systemClock, random: seededRandom(1) });
  const volumes: Volume[] = [];
  const replication = { holds: true, states: [] as CopyState[] };
  let [directory, count] = ['', 0];
  let pool: MachinePool;
  let server: Server;
  /** The importer's timers, which a test may fire early. */
  const outdated: string[] = [];
  const timers = new Set<() => void>();
  const clock: Clock = Object.assign(Object.create(systemClock), {
    timer: (_: number, fire: () => void) => (timers.add(fire), () => void timers.delete(fire)),
  });

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'skein-imports-'));
    pool = new MachinePool({ command: systemCommand, log: silentLogger }, { root: directory, fileBytes: 2048 * MIB });
    const importer = new Importer({
      client,
      pool,
      clock,
      command: systemCommand,
      holds: () => replication.holds,
      outdateCopies: async (volume) => void outdated.push(volume),
      copyNow: () => () => replication.states.shift() ?? 'pending',
    });
    server = createServer().on('upgrade', (request, socket, head) => {
      const pod = { metadata: { namespace: 'shop' }, spec: { containers: [], volumes } };
      const run = (streams: RemoteStreams) =>
        importer.run(stored(pod), decodeURIComponent(request.url?.slice(2) ?? ''), streams).then(() => 0);
      serveRemoteCommand(
        request,
        socket,
        head,
        { stdin: true, stdout: true, stderr: false, tty: false },
        run,
        systemClock,
      );
    });
    await once(server.listen(0, '127.0.0.1'), 'listening');
  });
  after(async () => {
    server.close();
    await unmountBelow(directory);
    execFileSync('rm', ['-rf', directory]);
  });

  const ask: Ask = (request, options = {}) => {
    const url = `ws://127.0.0.1:${portOf(server)}/?${encodeURIComponent(JSON.stringify(request))}`;
    return exchange<typeof request.action>(new WebSocket(url, 'v5.channel.k8s.io'), systemClock, options);
  };

  async function claimOf(bytes = 50 * MIB, { isMarked = true, readOnly = false, driver = SKEIN_DRIVER } = {}) {
    const name = `claim-${++count}`;
    const metadata = { name, namespace: 'shop', annotations: isMarked ? { [IMPORT_MARK]: '' } : {} };
    await client.create(PERSISTENTVOLUMECLAIMS, { metadata, spec: { volumeName: name } });
    await client.create(PERSISTENTVOLUMES, {
      metadata: { name, annotations: { [COPIES]: 'here' } },
      spec: {
        capacity: { storage: String(bytes) },
        claimRef: { name, namespace: 'shop' },
        csi: { driver, volumeHandle: name },
      },
    });
    volumes.push({ name, persistentVolumeClaim: { claimName: name, readOnly } });
    await pool.create(name, bytes);
    return { name, root: (await pool.find(name)) ?? '' };
  }

  async function sourceOf(script: string, path = '', hidden: string[] = []) {
    const source = join(directory, `source-${++count}`);
    await mkdir(source);
    shell(source, script);
    return { directory: source, shown: 'the source', path, hidden };
  }

  it('keep everything that the files of random trees have, and change nothing in the source', async () => {
    for (let seed = SEED * 1_000; seed < SEED * 1_000 + 2 * SCALE; seed++) {
      // Other file systems cannot hold all of these files.
      const part = { directory: (await claimOf()).root, shown: '', path: seed % 2 ? '0/a b' : '', hidden: [] };
      const { name, root } = await claimOf();
      tree('make', part.directory, String(seed));
      const before = await scan(part);
      assert.deepEqual(await transfer(ask, name, part, quiet), { isEqual: true, notes: [] }, `seed ${seed}`);
      assert.deepEqual(tree('describe', join(root, part.path)), tree('describe', part.directory), `seed ${seed}`);
      assert.deepEqual(await scan(part), before);
    }
  });

  it('fit into the least size, keep holes, and do not read them', async () => {
    const part = await sourceOf(`truncate -s 1T sparse; echo end >>sparse; head -c 20M /dev/urandom >big; ln big link
      head -c 3000000 big | split -b 3000 -a 3; touch -a -d @5 big`);
    const { bytes } = await scan(part);
    assert.ok(bytes > 23 * MIB && bytes < 30 * MIB, `${bytes} bytes`);
    const { name, root } = await claimOf(leastBytes(bytes));
    assert.equal((await transfer(ask, name, part, quiet)).isEqual, true);
    assert.ok((await stat(join(root, 'sparse'))).blocks < 1_000);
    assert.equal((await stat(join(part.directory, 'big'))).atimeMs, 5_000);
  });

  it('put a nested volume in place of the files that it hid', async () => {
    const inner = await sourceOf('echo row >row; chown 70:70 .; chmod 700 .', 'dä[t]a*');
    const outer = await sourceOf(`mkdir '${inner.path}' däta; touch '${inner.path}/.old' däta/kept`, '', [inner.path]);
    const { name, root } = await claimOf();
    for (const part of [outer, inner]) assert.equal((await transfer(ask, name, part, quiet)).isEqual, true);
    assert.deepEqual(tree('describe', join(root, inner.path)), tree('describe', inner.directory));
    assert.deepEqual(await readdir(join(root, 'däta')), ['kept']);
    assert.equal(await isCopyOf(outer, await digestAt(ask, name, outer, quiet), quiet), true);
  });

  it('notice every kind of difference, in the copy and in the source', async () => {
    const part = await sourceOf('head -c 200000 /dev/zero >a; echo b >b; ln -s a s; mkdir d; touch -h -d @1 * .');
    const { name } = await claimOf();
    await transfer(ask, name, part, quiet);
    const copy = await digestAt(ask, name, part, quiet);
    const saved = await sourceOf(`cp -a ${part.directory}/. .`);
    for (const [change, isEqual] of [
      ['fallocate --dig-holes a', true],
      ['printf x | dd of=a bs=1 seek=131072 conv=notrunc status=none', false],
      ['truncate -s +1 a', false],
      ['chown 1 b', false],
      ['chmod u+s b', false],
      ['ln -sf b s', false],
      ['rmdir d', false],
      ['mv b c', false],
      [`python3 -c "import os; os.setxattr('b', 'user.a', b'1')"`, false],
    ] as const) {
      const changed = await sourceOf(`cp -a --sparse=never ${saved.directory}/. .`);
      const { fingerprint } = await scan(changed);
      shell(changed.directory, `${change}; touch -h -d @1 * .`);
      assert.equal(await isCopyOf(changed, copy, quiet), isEqual, change);
      assert.notEqual((await scan(changed)).fingerprint, fingerprint, change);
    }
  });

  it('leave nothing of a broken stream, and take over from a client that hangs', async () => {
    const [part, { name, root }] = [await sourceOf('head -c 8M /dev/urandom >big'), await claimOf()];
    const loadHalf = (then: () => Promise<void>) => {
      const input = async (send: Send) => {
        let sent = 0;
        for await (const chunk of archiveOf(part.directory, {}))
          if ((sent += chunk.length) < 4 * MIB) await send(chunk);
        await eventually('a part has arrived', 10_000, () => existsSync(join(root, STAGING, 'big')));
        await then();
      };
      return ask({ action: 'load', claim: name }, { input });
    };
    await assert.rejects(
      loadHalf(() => Promise.resolve()),
      /the archive is cut short/,
    );
    assert.deepEqual(await readdir(root), []);
    let second: ReturnType<typeof transfer> | undefined;
    const hang = async () => {
      await (second = transfer(ask, name, part, quiet));
    };
    await assert.rejects(loadHalf(hang), /another import into this volume has begun/);
    assert.equal((await second)?.isEqual, true);
    assert.deepEqual(await readdir(root), ['big']);
  });

  it('give one namespace two places, and end a load whose client sends nothing', async () => {
    const [first, second, third] = [await claimOf(), await claimOf(), await claimOf()];
    const silence = Promise.withResolvers<void>();
    const stalled = [first, second].map(({ name }) =>
      assert.rejects(ask({ action: 'load', claim: name }, { input: () => silence.promise }), /has stopped sending/),
    );
    await eventually('both loads wait', 10_000, () => timers.size === 2);
    await assert.rejects(ask({ action: 'room', claim: third.name }), /2 volumes of this namespace already/);
    for (const fire of timers) fire();
    await eventually('a place is free', 10_000, () => ask({ action: 'room', claim: third.name }));
    silence.resolve();
    await Promise.all(stalled);
  });

  it('overwrite nothing, and stay within the quota', async () => {
    const [part, { name, root }] = [await sourceOf('head -c 12M /dev/urandom >big'), await claimOf(8 * MIB)];
    await assert.rejects(transfer(ask, name, part, quiet), /disk quota exceeded/);
    assert.deepEqual(await readdir(root), []);
    const other = await claimOf();
    shell(other.root, 'echo mine >big');
    await assert.rejects(transfer(ask, other.name, part, quiet), /has files: nothing was changed/);
    assert.equal(shell(other.root, 'cat *'), 'mine\n');
  });

  it("reach only the pod's own marked claims, and no path outside them", async () => {
    const part = await sourceOf('touch file');
    const refused = (claim: string, why: RegExp, path = '') =>
      assert.rejects(transfer(ask, claim, { ...part, path }, quiet), why);
    await refused('unlisted', /the pod cannot write to the claim/);
    await refused((await claimOf(MIB, { readOnly: true })).name, /the pod cannot write to the claim/);
    await refused((await claimOf(MIB, { isMarked: false })).name, /lacks the annotation/);
    await refused((await claimOf(MIB, { driver: 'other' })).name, /no volume of one of skein's own storage classes/);
    const [{ name, root }, outside] = [await claimOf(), await sourceOf(':')];
    shell(root, `ln -s ${outside.directory} out`);
    await refused(name, /not within volume path/, 'out');
    await refused(name, /must be a relative path/, '../x');
    assert.deepEqual(await readdir(outside.directory), []);
    await assert.rejects(ask({ action: 'erase' as never, claim: name }), /malformed/);
    await rm(part.directory, { recursive: true });
    await refused((await claimOf()).name, /tar ended with 2/);
  });

  it('wait for the copy on another machine, and fail if the volume is lost', async () => {
    const { name } = await claimOf();
    replication.states = ['pending', 'copied'];
    assert.deepEqual(await ask({ action: 'replicate', claim: name }), { state: 'copied' });
    assert.equal(outdated.length, 1);
    const onProgress = () => void (replication.holds = false);
    await assert.rejects(ask({ action: 'replicate', claim: name }, { onProgress }), /has lost the volume/);
    await assert.rejects(ask({ action: 'digest', claim: name }), /is not written on this machine/);
    replication.holds = true;
  });
});
