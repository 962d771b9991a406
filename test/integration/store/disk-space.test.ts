/** LevelDB leaves the log behind only after hundreds of MiB: `scripts/soak --large` writes them. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { readdirSync, statSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { ClassicLevel } from 'classic-level';
import { systemClock } from '../../../src/base/clock.js';
import { LevelDisk } from '../../../src/store/level-disk.js';
import { frameKey } from '../../../src/store/replication/frame-log.js';
import { SealedDisk } from '../../../src/store/sealed-disk.js';
import { makeReplica, put, textOf } from './lone-replica.js';

const MIB = 2 ** 20;

describe('the files of a store', function () {
  this.timeout(120_000);
  const key = randomBytes(32);
  let path: string;

  beforeEach(async () => (path = join(await mkdtemp(join(tmpdir(), 'skein-space-')), 'store')));
  afterEach(() => rm(join(path, '..'), { recursive: true }));

  const sizeMiB = () => readdirSync(path).reduce((sum, name) => sum + statSync(join(path, name)).size, 0) / MIB;

  /** Overwrites one object with a quarter of a MiB each time. Resolves with what it held before and after. */
  async function overwrite(times: number) {
    const replica = makeReplica(path, { disk: new SealedDisk(new LevelDisk(path, systemClock, MIB), key) });
    await replica.start();
    try {
      await put(replica, 'first', '');
      const before = textOf(replica, 'one');
      for (let i = 0; i < times; i++) await put(replica, 'one', randomBytes((3 * MIB) / 16).toString('base64'));
      return { before, after: textOf(replica, 'one') };
    } finally {
      await replica.stop();
    }
  }

  it("lose the trimmed log that LevelDB's compactions have left behind", async () => {
    const { after } = await overwrite(100);
    const level = new ClassicLevel<string, Uint8Array>(path, { valueEncoding: 'view' });
    for (let revision = 1; revision <= 60; revision++) await level.put(frameKey(revision), randomBytes(MIB));
    await level.compactRange('', '\uffff');
    await level.clear({ gte: frameKey(1), lte: frameKey(60) });
    await level.close();
    assert.ok(sizeMiB() > 60);
    assert.equal((await overwrite(12)).before, after);
    assert.ok(sizeMiB() < 30, `${sizeMiB()} MiB`);
  });
});
