/** The journal's daemon, receiver and replays on the real kernel. `SKEIN_FUZZ_SCALE=N` makes N times as many changes. */
import assert from 'node:assert/strict';
import { execFile, spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { constants, existsSync } from 'node:fs';
import { link, mkdir, open, readdir, readFile, rename, rm, stat, symlink, truncate, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect } from 'node:tls';
import { promisify } from 'node:util';
import { systemCommand } from '../../../src/platform/host/command.js';
import { firstDifference } from '../../../src/volumes/journal/audit.js';
import { STALL_MS } from '../../../src/volumes/journal/daemon/link.js';
import { COMMAND, FIELD, writeCommand } from '../../../src/volumes/journal/log/commands.js';
import { LogReader, spanAfter } from '../../../src/volumes/journal/log/log-reader.js';
import { SEGMENT_BYTES } from '../../../src/volumes/journal/log/log-writer.js';
import { TLS_OPTIONS } from '../../../src/volumes/journal/log/wire.js';
import { checkReplays } from '../../../src/volumes/journal/replays.js';
import { newestOf } from '../../../src/volumes/replicated/snapshot-number.js';
import { eventually } from '../../support/eventually.js';
import { canJournal, MIB, Pair, python, run, VOLUME, WORK } from './journal-pair.js';

const SCALE = Number(process.env['SKEIN_FUZZ_SCALE'] ?? 1);
const tree = async (path: string, ...times: 'times'[]) => (await python(WORK, 'list', path, ...times)).split('\n');

(canJournal ? describe : describe.skip)('the journal of a volume', function () {
  this.timeout(120_000 * SCALE);
  let pair: Pair;
  const at = (name: string) => join(pair.writer.mount, name);
  const commit = (name: string, data: string | Buffer) => writeFile(at(name), data, { flush: true });
  /** On Linux 6.1, a process cannot start another while it waits in an fsync of FUSE. */
  const commitApart = async (name: string, data: string) => {
    await promisify(execFile)('sh', ['-c', 'printf %s "$1" >"$0" && sync "$0"', at(name), data]);
  };
  const taken = async (name: string) => readFile(join(await pair.takeOver(), name), 'utf8');
  const ask: Pair['writer']['daemons']['ask'] = (...args) => pair.writer.daemons.ask(...args);

  /** Resolves with a test of whether the work has ended, once that is known to wait. */
  async function waiting(work: Promise<unknown>): Promise<{ outcome: Promise<unknown> }> {
    const outcome = work.catch((error: NodeJS.ErrnoException) => error.code);
    assert.equal(await Promise.race([outcome, sleep(500, 'waits')]), 'waits');
    return { outcome };
  }

  /** The log between the copy's two newest snapshots turns the one into the other, to the last attribute. */
  async function assertReplayIsNextSnapshot(): Promise<void> {
    const { copy, writer } = pair;
    const from = newestOf(await copy.disk.list(VOLUME))!;
    const to = await pair.round();
    const reader = () => new LogReader(join(copy.logsRoot, VOLUME, pair.log), pair.log);
    const { value: end } = await eventually('the cut has arrived', 30_000, async () =>
      (await reader().outline()).cuts.find(({ number }) => number.count === to.count),
    );
    const base = await copy.replays.baseOf({ volume: VOLUME, number: from });
    const span = { from: spanAfter(await reader().outline(), base)!.from, to: end.position };
    const replayed = await copy.replays.replay('recovery', { volume: VOLUME, base }, { reader: reader(), span });
    assert.deepEqual(await tree(replayed, 'times'), await tree(await writer.snapshots.pathOf(VOLUME, to), 'times'));
    assert.equal(await copy.logs.audit(VOLUME, pair.log, from, to), undefined);
    await pair.trim();
  }

  beforeEach(async () => {
    pair = await Pair.open();
    await pair.writer.serve();
  });
  afterEach(() => pair.close());

  for (const [seed, variant] of (['safe', 'fast'] as const).entries()) {
    it(`answers like btrfs, and every replay equals the next snapshot (${variant})`, async () => {
      await pair.writer.pool.create('reference', 200 * MIB);
      const reference = (await pair.writer.pool.find('reference'))!;
      await pair.attach(variant);
      for (let part = 0; part < SCALE; part++) {
        let isDone = false;
        const work = python(WORK, 'work', `${seed}.${part}`, '6000', pair.writer.mount, reference);
        const cuts = async () => {
          while (!isDone) await assertReplayIsNextSnapshot();
        };
        await Promise.all([work.finally(() => (isDone = true)), cuts()]);
        const expected = await tree(reference);
        assert.ok(expected.length > 10);
        assert.deepEqual(await tree(pair.writer.mount), expected);
        await assertReplayIsNextSnapshot();
      }
    });

    it(`has every acknowledged write on both disks after both have lost power (${variant})`, async () => {
      await pair.attach(variant);
      await python(WORK, 'work', `cut ${seed}`, '1500', pair.writer.mount);
      await pair.round();
      await pair.trim();
      await python(WORK, 'work', `later ${seed}`, '1500', pair.writer.mount);
      // This snapshot never arrives.
      await pair.snapshot();
      await commit('last', 'acknowledged');
      const expected = await tree(pair.writer.mount, 'times');
      const files = await tree(pair.writer.mount);
      await pair.cutPower([pair.writer, pair.copy]);
      assert.deepEqual(await tree(await pair.takeOver(), 'times'), expected);
      await pair.writer.recover();
      assert.deepEqual(await tree(pair.writer.subvolume), files);
      const reasons = (await pair.writer.trash.list()).map(({ reason }) => reason);
      assert.deepEqual(reasons, variant === 'fast' ? ['Recovered'] : []);
    });
  }

  it('waits through an outage and an agent’s restart, and goes on alone only when it is told to', async () => {
    await pair.attach('fast', { hasCable: true });
    pair.cable!.isCut = true;
    const first = await waiting(commitApart('rows', 'one'));
    await Promise.all([pair.writer.startAgent(), pair.copy.startAgent()]);
    pair.cable!.isCut = false;
    assert.equal(await first.outcome, undefined);
    assert.equal(pair.session?.trouble, undefined);

    pair.cable!.isCut = true;
    const second = await waiting(commitApart('rows', 'two'));
    await eventually('the daemon says that the log stalls', 4 * STALL_MS, () => pair.session?.trouble);
    await ask(VOLUME, 'detach', { log: 'another' });
    await ask(VOLUME, 'halt', { log: pair.log });
    await waiting(second.outcome);
    await ask(VOLUME, 'detach', { log: pair.log });
    assert.equal(await second.outcome, undefined);
    await commit('more', 'alone');
    await pair.cutPower([pair.writer]);
    await pair.writer.recover();
    const read = (name: string) => readFile(join(pair.writer.subvolume, name), 'utf8');
    assert.deepEqual([await read('rows'), await read('more'), await taken('rows')], ['two', 'alone', 'one']);
  });

  it('holds all changes while its log is halted, and ends only the waits of the agent and of the killed', async () => {
    await pair.attach('fast');
    for (const name of ['killed', 'patient', 'agent']) await commit(name, 'old');
    await ask(VOLUME, 'halt', { log: pair.log });
    await ask(VOLUME, 'meet', { pid: process.pid });
    const [killed, patient] = [spawn('sync', [at('killed')]), spawn('truncate', ['-s', '1', at('patient')])];
    const [death, end] = [once(killed, 'exit'), once(patient, 'exit')];
    assert.equal(await truncate(at('agent')).catch((error: NodeJS.ErrnoException) => error.code), 'EIO');
    killed.kill('SIGKILL');
    assert.deepEqual(await death, [null, 'SIGKILL']);
    await waiting(end);
    await ask(VOLUME, 'detach', { log: pair.log });
    assert.deepEqual(await end, [0, null]);
    assert.deepEqual([await readFile(at('patient'), 'utf8'), await readFile(at('agent'), 'utf8')], ['o', 'old']);
  });

  it('replays and audits a huge sparse file without its holes', async () => {
    await pair.attach('fast');
    await using file = await open(at('sparse'), 'w');
    for (let range = 1; range <= 66; range++) await file.write('x', range * 2 ** 34);
    const punch = (ranges: number) => run('fallocate', '-p', '-l', String(ranges * 2 ** 34 + 4096), at('sparse'));
    assert.throws(() => punch(66));
    for (const ranges of [64, 65]) punch(ranges);
    const from = newestOf(await pair.copy.disk.list(VOLUME))!;
    const to = await pair.round();
    await file.sync();
    assert.equal(await pair.copy.logs.audit(VOLUME, pair.log, from, to), undefined);
  });

  it('acknowledges nothing once the copy has sealed the log, and frees its writers when it is killed', async () => {
    await pair.attach('fast');
    await commit('rows', 'before');
    const direct = await open(at('direct'), constants.O_WRONLY | constants.O_CREAT | constants.O_DSYNC);
    assert.equal(await taken('rows'), 'before');
    const [synced, written] = await Promise.all([waiting(commit('rows', 'after')), waiting(direct.write('x'))]);
    await eventually('the log has halted', 30_000, () => pair.session?.isHalted);
    await pair.writer.daemons.kill(VOLUME);
    assert.deepEqual([await synced.outcome, await written.outcome], ['ECONNABORTED', 'ECONNABORTED']);
    await direct.close().catch(() => undefined);
  });

  it('loses no completed write with its daemon, and mounts the next one on top', async () => {
    await pair.attach('fast');
    await writeFile(at('rows'), 'never synced');
    process.kill(pair.writer.daemons.statusOf(VOLUME)!.pid, 'SIGKILL');
    await eventually('its death is noticed', 10_000, () => pair.writer.deaths.length > 0);
    await assert.rejects(writeFile(at('other'), ''), { code: 'ENOTCONN' });
    await pair.writer.recover();
    await pair.writer.serve();
    assert.equal(await readFile(at('rows'), 'utf8'), 'never synced');
    assert.deepEqual(await pair.writer.trash.list(), []);
    await pair.writer.daemons.stop(VOLUME);
    await pair.writer.daemons.unmount(VOLUME);
    await pair.writer.daemons.remove(VOLUME);
    assert.equal(await readFile(join(pair.writer.subvolume, 'rows'), 'utf8'), 'never synced');
  });

  it('counts a snapshot alone that has overtaken the log, and refuses a log that is damaged', async () => {
    await pair.attach('safe', { hasCable: true });
    for (let row = 0; row < 20; row++) await commit('rows', `row ${row}`);
    pair.cable!.isCut = true;
    await writeFile(at('rows'), 'in the snapshot');
    const later = await pair.round();
    assert.equal(await taken('rows'), 'in the snapshot');

    await pair.copy.snapshots.remove(VOLUME, later);
    assert.equal(await taken('rows'), 'row 19');
    const segment = join(pair.copy.logsRoot, VOLUME, pair.log, '0');
    const bytes = await readFile(segment);
    await writeFile(segment, bytes.fill('!', bytes.indexOf('row 7'), bytes.indexOf('row 7') + 1));
    await assert.rejects(pair.takeOver(), { code: 'ERR_LOG_DAMAGED' });

    const aside = join(`${pair.copy.logsRoot}-given-up`, VOLUME, pair.log, '0');
    await pair.copy.logs.giveUp(VOLUME);
    assert.deepEqual(await pair.copy.logs.list(VOLUME), []);
    assert.ok(bytes.equals(await readFile(aside)));
    await pair.copy.logs.drop(VOLUME);
    assert.ok(!existsSync(aside));
  });

  it('follows a file to a hard link that the kernel has never seen, and past a rename of an open file', async () => {
    await pair.writer.daemons.stop(VOLUME);
    const direct = (name: string) => join(pair.writer.subvolume, name);
    await mkdir(direct('hidden/deep'), { recursive: true });
    await writeFile(direct('known'), 'old');
    await link(direct('known'), direct('hidden/deep/other'));
    await pair.writer.serve();
    await pair.attach('safe');
    await using file = await open(at('known'), 'r+');
    await rm(at('known'));
    await file.write('new', 0);
    await writeFile(at('log'), 'first');
    await rename(at('log'), at('log.1'));
    await commit('log', 'second');
    assert.deepEqual(
      [await taken('hidden/deep/other'), await taken('log.1'), await taken('log')],
      ['new', 'first', 'second'],
    );
  });

  it('keeps a writer waiting while its subvolume is fenced, and loses none of its mapped pages', async () => {
    await pair.attach('fast');
    const script = `import mmap, os, sys
fd = os.open(sys.argv[1], os.O_RDWR | os.O_CREAT); os.ftruncate(fd, 4096); pages = mmap.mmap(fd, 0); pages[:6] = b'mapped'
print(flush=True); sys.stdin.read(); pages.flush(); os.mkdir(sys.argv[1] + '.d')`;
    const writer = spawn('python3', ['-c', script, at('pages')], { stdio: ['pipe', 'pipe', 'inherit'] });
    await once(writer.stdout, 'data');
    run('btrfs', 'property', 'set', '-ts', pair.writer.subvolume, 'ro', 'true');
    writer.stdin.end();
    const { outcome } = await waiting(once(writer, 'exit'));
    run('btrfs', 'property', 'set', '-ts', pair.writer.subvolume, 'ro', 'false');
    assert.deepEqual(await outcome, [0, null]);
    assert.equal((await taken('pages')).slice(0, 6), 'mapped');
  });

  it('reports a full volume to its writer, and keeps its logs short and their replays small', async () => {
    await pair.attach('fast');
    const chunk = randomBytes(8 * MIB);
    for (let round = 0; round < 4; round++) {
      await commit('bulk', chunk);
      await pair.round();
      await pair.trim();
    }
    for (const directory of [join(pair.copy.logsRoot, VOLUME, pair.log), join(pair.writer.mount, '../log')])
      assert.ok((await readdir(directory)).length * SEGMENT_BYTES <= 3 * chunk.length, directory);
    run('truncate', '--size', '1T', at('sparse'));
    run('fallocate', '--punch-hole', '--length', '1T', at('sparse'));
    await assert.rejects(async () => {
      for (let count = 0; count < 40; count++) await commit(`fill${count}`, chunk);
    }, /EDQUOT|-122/);
    await rm(at('fill0'));
    await using root = await open(at('.'));
    await root.sync();
    const path = await pair.takeOver();
    assert.deepEqual(await readdir(path), await readdir(pair.writer.mount));
    assert.deepEqual(
      [(await stat(join(path, 'sparse'))).size, (await stat(join(path, 'sparse'))).blocks],
      [2 ** 40, 0],
    );
  });

  it('refuses paths that the copy could not replay, and changes nothing behind a link', async () => {
    await pair.attach('safe');
    const deep = Array.from({ length: 13 }, () => 'd'.repeat(250)).join('/');
    await mkdir(at(deep), { recursive: true });
    await assert.rejects(mkdir(at(`${deep}/${'e'.repeat(250)}`)), { code: 'ENAMETOOLONG' });
    const outside = join(pair.directory, 'outside');
    await writeFile(outside, '', { mode: 0o600 });
    await symlink(outside, at('link'));
    const chmod = `import os, sys
try: os.chmod(f'/proc/self/fd/{os.open(sys.argv[1], os.O_PATH | os.O_NOFOLLOW)}', 0o777)
except OSError as error: print(error.errno)`;
    assert.equal(await python('-c', chmod, at('link')), '95\n');
    assert.equal((await stat(outside)).mode & 0o777, 0o600);
    await assertReplayIsNextSnapshot();
  });

  it('writes nothing through a link when a log does not match its snapshot', async () => {
    await checkReplays(systemCommand, pair.copy.pool.mount);
    const outside = join(pair.directory, 'outside');
    await mkdir(outside);
    await symlink(outside, at('link'));
    const { replays } = pair.copy;
    const base = await replays.baseOf({ volume: VOLUME, number: await pair.round() });
    const body = Buffer.alloc(100);
    const end = writeCommand(body, 0, COMMAND.mkfile, [FIELD.path, 'link/file', FIELD.ino, 0]);
    const log = { reader: { bodies: () => [body.subarray(0, end)] }, span: {} };
    await assert.rejects(replays.replay('audit', { volume: VOLUME, base }, log as never), /symbolic links/);
    assert.deepEqual(await readdir(outside), []);
  });

  it('takes a log only with its key, and only from its writer’s address', async () => {
    const terms = { log: 'log', host: '127.0.0.1', source: '127.0.0.2' };
    const { host, port } = await pair.copy.logs.open(VOLUME, terms);
    for (const localAddress of ['127.0.0.2', '127.0.0.3']) {
      const pskCallback = () => ({ psk: randomBytes(32), identity: 'guess' });
      const route = { host, port, localAddress };
      const socket = connect({ ...TLS_OPTIONS, ...route, pskCallback });
      await assert.rejects(once(socket, 'secureConnect'), /ECONNRESET|SSL|socket disconnected/);
    }
    await pair.attach('safe');
    await commit('rows', 'works');
    await pair.copy.logs.sweep(VOLUME, undefined);
    assert.deepEqual(await pair.copy.logs.list(VOLUME), [pair.log]);
  });

  it('names what a change beside the daemon makes a replay lack', async () => {
    await commit('rows', 'old');
    await pair.attach('safe');
    const from = newestOf(await pair.copy.disk.list(VOLUME))!;
    const path = join(pair.writer.subvolume, 'rows');
    run('sh', '-c', 'touch -r "$0" "$1"; printf new 1<>"$0"; touch -r "$1" "$0"', path, join(pair.directory, 'time'));
    const to = await pair.round();
    await commit('later', '');
    assert.equal(await pair.copy.logs.audit(VOLUME, pair.log, from, to), '"/rows" (content)');
    const base = await pair.copy.snapshots.pathOf(VOLUME, to);
    assert.ok(existsSync(base));
    assert.equal(
      await firstDifference({ base, replayed: base, expected: pair.writer.subvolume }),
      '"/later" (missing)',
    );
  });
});
