import assert from 'node:assert/strict';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import {
  readNextStoreKey,
  readStoreKey,
  replaceStoreKey,
  storeKeyFor,
} from '../../../src/security/identity/store-key.js';
import { LevelDisk } from '../../../src/store/level-disk.js';
import { seal } from '../../../src/store/log-entry.js';
import { META } from '../../../src/store/replication/storage.js';
import { SealedDisk } from '../../../src/store/sealed-disk.js';
import { WrongKey } from '../../../src/store/sealing.js';

const NAMES = Array.from({ length: 40 }, (_, i) => `o//secrets/default/s${String(i).padStart(2, '0')}`);
/** Large enough for several batches. */
const valueOf = (text: string) => Buffer.from(text.padEnd(20_000));
const put = (key: string, text: string) => ({ type: 'put' as const, key, value: valueOf(text) });

describe('replacing the store key', function () {
  this.timeout(60_000);
  let dir: string;
  let first: Uint8Array | undefined;
  let level: LevelDisk;
  let disk: SealedDisk;

  async function reopen(key: Uint8Array | undefined, next?: Uint8Array): Promise<void> {
    await disk.close();
    level = new LevelDisk(join(dir, 'store'));
    disk = new SealedDisk(level, key, next);
    await disk.open();
  }
  const restart = async () => reopen(await readStoreKey(dir), await readNextStoreKey(dir));
  const replace = (signal = new AbortController().signal) => replaceStoreKey(dir, (key) => disk.reseal(key, signal));
  const texts = () =>
    Promise.all(
      NAMES.map(async (name) =>
        Buffer.from((await disk.get(name)) ?? [])
          .toString()
          .trim(),
      ),
    );
  /** Calls back when the first batch of values is about to be written again. */
  function onFirstBatch(callback: () => void): void {
    const write = level.write.bind(level);
    level.write = (operations, options) => {
      const done = write(operations, options);
      if (operations.length > 1) {
        level.write = write;
        callback();
      }
      return done;
    };
  }

  beforeEach(async () => {
    dir = await mkdtemp(join(tmpdir(), 'skein-reseal-'));
    first = await storeKeyFor(dir);
    level = new LevelDisk(join(dir, 'store'));
    disk = new SealedDisk(level, first);
    await disk.open();
    const note = { type: 'put' as const, key: META, value: seal({ format: 1 }) };
    await disk.write([note, ...NAMES.map((name) => put(name, name))], { sync: true });
  });
  afterEach(async () => {
    await disk.close();
    await rm(dir, { recursive: true });
  });

  it('keeps what is written and deleted meanwhile, and leaves the old key useless', async () => {
    const [changed = '', deleted = ''] = NAMES.slice(-2);
    onFirstBatch(() => void disk.write([put(changed, 'newer'), { type: 'del', key: deleted }], { sync: false }));
    await replace();
    await restart();
    assert.deepEqual(await texts(), [...NAMES.slice(0, -2), 'newer', '']);
    await reopen(first);
    await assert.rejects(disk.get(META), WrongKey);
    for (const name of NAMES.slice(0, -1)) await assert.rejects(disk.get(name), /damaged/);
  });

  it('continues after an interruption', async () => {
    const stop = new AbortController();
    onFirstBatch(() => stop.abort());
    await assert.rejects(replace(stop.signal), { name: 'AbortError' });
    await reopen(first);
    await assert.rejects(disk.get(META), WrongKey, 'a release that knows only the old key refuses the store');
    await restart();
    assert.deepEqual(await texts(), NAMES);
    await replace();
    assert.equal(await readNextStoreKey(dir), undefined);
    await restart();
    assert.deepEqual(await texts(), NAMES);
  });
});
