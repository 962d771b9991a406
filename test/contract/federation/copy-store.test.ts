/** Copies between two machines of different clusters, on real btrfs. Needs root, btrfs-progs and loop devices. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { randomBytes, randomUUID } from 'node:crypto';
import { existsSync } from 'node:fs';
import { readdir, readFile, symlink, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { PassThrough, Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { quotaOfCopy } from '../../../src/volumes/subvolumes/receiver.js';
import { sealCommand } from '../../../src/volumes/subvolumes/send-stream.js';
import { MIB, startMachine, type Machine } from './machine.js';

const BYTES = 64 * MIB;

/** A command of a send stream, with attributes by their numbers. */
function command(type: number, attributes: Readonly<Record<number, string | Buffer>> = {}): Buffer {
  const parts = Object.entries(attributes).map(([number, value]) => {
    const head = Buffer.alloc(4);
    head.writeUInt16LE(Number(number));
    head.writeUInt16LE(Buffer.byteLength(value), 2);
    return Buffer.concat([head, Buffer.from(value)]);
  });
  const whole = Buffer.concat([Buffer.alloc(10), ...parts]);
  whole.writeUInt32LE(whole.length - 10);
  whole.writeUInt16LE(type, 4);
  sealCommand(whole);
  return whole;
}
const END = command(21);

describe('copies of a protected volume', function () {
  this.timeout(60_000);
  let home: Machine;
  let standby: Machine;
  let name: { namespace: string; claim: string };
  let volume: string;
  let count = 0;

  before(async () => {
    [home, standby] = await Promise.all([startMachine(), startMachine()]);
  });
  after(() => Promise.all([home.stop(), standby.stop()]));
  beforeEach(async () => {
    volume = `v${++count}`;
    name = { namespace: 'shop', claim: `data-${count}` };
    await home.pool.create(volume, BYTES);
  });

  const idsAt = async ({ store }: Machine, of = name) => (await store.list(of)).map(({ id }) => id);
  const copyPath = (machine: Machine, id: string, { claim } = name) =>
    join(machine.pool.mount, 'linked/shop', claim, id);

  /** One pull. Returns the snapshot's id, and the bytes that it took. */
  async function copy(from: Machine, to: Machine, source = volume) {
    const have = await idsAt(to);
    const difference = await from.store.take({ ...name, volume: source, id: randomUUID(), have, isFinal: false });
    if (have.includes(difference.id)) return { id: difference.id, bytes: 0 };
    const stream = await buffer(await from.store.send({ ...name, ...difference }));
    await to.store.receive({ ...name, ...difference, bytes: BYTES, ageMs: 0 }, Readable.from([stream]));
    return { id: difference.id, bytes: stream.length };
  }

  /** The next stream that the home would send, for a test to change. */
  async function nextStream(of = name, have: readonly string[] = []) {
    const difference = await home.store.take({ ...of, volume, id: randomUUID(), have, isFinal: false });
    return { ...difference, stream: await buffer(await home.store.send({ ...of, ...difference })) };
  }

  it('are incremental both ways, also with cloned extents, and are not sent when nothing was written', async () => {
    const large = randomBytes(8 * MIB);
    await writeFile(home.fileOf(volume, 'large'), large);
    const first = await copy(home, standby);
    assert.ok(first.bytes > large.length);
    assert.deepEqual(await copy(home, standby), { id: first.id, bytes: 0 });

    await writeFile(home.fileOf(volume, 'rows'), '1');
    execFileSync('cp', ['--reflink=always', home.fileOf(volume, 'large'), home.fileOf(volume, 'twin')]);
    const second = await copy(home, standby);
    assert.ok(second.bytes < MIB, `${second.bytes} bytes`);
    assert.deepEqual(await idsAt(standby), [second.id]);

    // The home takes one more that never arrives, and the standby goes on from what it has.
    await writeFile(home.fileOf(volume, 'unsent'), 'x');
    await nextStream(name, [second.id]);
    await standby.store.restore({ ...name, volume: 'promoted', bytes: BYTES });
    await writeFile(standby.fileOf('promoted', 'rows'), '12');
    execFileSync('cp', ['--reflink=always', standby.fileOf('promoted', 'twin'), standby.fileOf('promoted', 'third')]);
    const back = await copy(standby, home, 'promoted');
    assert.ok(back.bytes < MIB, `${back.bytes} bytes`);
    const returned = copyPath(home, back.id);
    assert.deepEqual((await readdir(returned)).sort(), ['large', 'rows', 'third', 'twin']);
    assert.equal(await readFile(join(returned, 'rows'), 'utf8'), '12');
    assert.ok(large.equals(await readFile(join(returned, 'third'))));
  });

  it('go to the trash when other data replaces them or they are dropped, but not for an increment', async () => {
    const trashed = async ({ trash }: Machine) =>
      (await trash.list()).filter(({ claim }) => claim?.name === name.claim);
    for (const rows of ['1', '12']) {
      await writeFile(home.fileOf(volume, 'rows'), rows);
      await copy(home, standby);
    }
    assert.deepEqual(await trashed(standby), []);

    await home.store.retain({ namespace: 'shop', claims: [] });
    assert.deepEqual(await trashed(home), [], 'the home still has the volume');
    await writeFile(home.fileOf(volume, 'rows'), 'other');
    await copy(home, standby);
    await standby.store.retain({ namespace: 'shop', claims: [] });
    const [replaced, dropped] = await trashed(standby);
    assert.deepEqual([replaced?.cause, dropped?.cause], ['set-aside', 'deleted']);
    await standby.trash.restore(replaced?.id ?? '', 'recovered', BYTES);
    assert.equal(await readFile(standby.fileOf('recovered', 'rows'), 'utf8'), '12');
  });

  it('have no final snapshot while a pod has the volume', async () => {
    home.used.add(volume);
    const take = () => home.store.take({ ...name, volume, id: randomUUID(), have: [], isFinal: true });
    await assert.rejects(take(), /a pod still has the volume/);
    home.used.delete(volume);
    await take();
  });

  it('keep the last complete one when a stream breaks off, or hangs until the promotion', async () => {
    await writeFile(home.fileOf(volume, 'rows'), '1');
    const { id: kept } = await copy(home, standby);
    await writeFile(home.fileOf(volume, 'rows'), randomBytes(MIB));
    const { stream, ...difference } = await nextStream(name, [kept]);
    const receive = (content: Readable) =>
      standby.store.receive({ ...name, ...difference, bytes: BYTES, ageMs: 0 }, content);
    await assert.rejects(receive(Readable.from([stream.subarray(0, stream.length / 2)])), /ended early/);
    assert.deepEqual((await readdir(copyPath(standby, ''))).sort(), [kept, 'index.json'].sort());

    const hanging = new PassThrough();
    hanging.write(stream.subarray(0, stream.length / 2));
    const refused = assert.rejects(receive(hanging), /aborted/);
    while (!existsSync(copyPath(standby, difference.id))) await idsAt(standby);
    await standby.store.restore({ ...name, volume: `promoted-${count}`, bytes: BYTES });
    await refused;
    assert.equal(await readFile(standby.fileOf(`promoted-${count}`, 'rows'), 'utf8'), '1');
  });

  it("cannot begin from another claim's copy", async () => {
    const other = { namespace: 'shop', claim: 'other' };
    await writeFile(home.fileOf(volume, 'secret'), 'of another claim');
    const { stream: first, id } = await nextStream(other);
    await standby.store.receive({ ...other, id, bytes: BYTES, ageMs: 0 }, Readable.from([first]));
    await writeFile(home.fileOf(volume, 'rows'), '1');
    const next = await nextStream(other, [id]);
    const receive = (base: string | undefined) =>
      standby.store.receive({ ...name, id: next.id, base, bytes: BYTES, ageMs: 0 }, Readable.from([next.stream]));
    await assert.rejects(receive(undefined), /refers to another volume/);

    // With a base of its own, that is what it gets, whichever it names.
    await home.pool.create('empty', BYTES);
    await receive((await copy(home, standby, 'empty')).id);
    assert.deepEqual(await readdir(copyPath(standby, next.id)), ['rows']);
  });

  it('write nothing through a symbolic link or a path that leads out', async () => {
    const outside = join(standby.directory, 'outside');
    await writeFile(outside, 'untouched');
    await symlink(outside, home.fileOf(volume, 'link'));
    const { stream, id } = await nextStream();
    for (const path of ['link', '../../../../../../outside']) {
      const write = command(15, { 15: path, 18: Buffer.alloc(8), 19: 'overwritten' });
      const changed = Buffer.concat([stream.subarray(0, -END.length), write, END]);
      await assert.rejects(
        standby.store.receive({ ...name, id, bytes: BYTES, ageMs: 0 }, Readable.from([changed])),
        /symbolic links|a path outside/,
      );
    }
    assert.equal(await readFile(outside, 'utf8'), 'untouched');
    assert.deepEqual(await idsAt(standby), []);
  });

  it('cannot grow far beyond their claim', async () => {
    await writeFile(home.fileOf(volume, 'large'), randomBytes(quotaOfCopy(MIB) + 8 * MIB));
    const difference = await home.store.take({ ...name, volume, id: randomUUID(), have: [], isFinal: false });
    const stream = await home.store.send({ ...name, ...difference });
    await assert.rejects(standby.store.receive({ ...name, ...difference, bytes: MIB, ageMs: 0 }, stream), /quota/i);
    assert.deepEqual(await readdir(copyPath(standby, '')), []);
  });

  it('refuse names that are no claims or snapshots, and are deleted unless retained', async () => {
    await assert.rejects(standby.store.list({ namespace: '..', claim: 'volumes' }), /invalid volume name/);
    await assert.rejects(
      home.store.take({ ...name, volume, id: '../x', have: [], isFinal: false }),
      /invalid snapshot/,
    );
    await copy(home, standby);
    await standby.store.retain({ namespace: 'shop', claims: [name.claim] });
    assert.deepEqual(await readdir(join(standby.pool.mount, 'linked/shop')), [name.claim]);
    assert.equal((await idsAt(standby)).length, 1);
  });
});
