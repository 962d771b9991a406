import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { mkdir, mkdtemp, readdir, readFile, rename, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { removeDamagedStores } from '../../../src/cluster/witness/damaged-stores.js';
import { machine } from '../../../src/migrations/0001-witness-secrets.js';
import { systemCommand } from '../../../src/platform/host/command.js';
import { silentLogger } from '../../../src/base/log.js';
import { LevelDisk } from '../../../src/store/level-disk.js';
import { seal, unseal } from '../../../src/store/log-entry.js';

describe("scrubbing a witness's store", () => {
  /** Random, so that compression leaves it as it is. */
  const password = randomBytes(24).toString('hex');
  let folder: string;
  let path: string;
  const scrub = () => machine({ role: 'witness', dataDir: folder, command: systemCommand, log: silentLogger });
  const record = (key: string, content: object, more: object = {}) => {
    const value = JSON.stringify({ metadata: { name: 'x' }, ...content });
    return { type: 'put', key: `o/${key}`, value: seal({ key, version: 'v1', value, pending: [], ...more }) } as const;
  };
  async function opened<T>(use: (disk: LevelDisk) => Promise<T>): Promise<T> {
    const disk = new LevelDisk(path);
    await disk.open();
    try {
      return await use(disk);
    } finally {
      await disk.close();
    }
  }
  const write = (...records: ReturnType<typeof record>[]) => opened((disk) => disk.write(records, { sync: true }));
  const stored = (key: string) => opened(async (disk) => unseal((await disk.get(`o/${key}`)) ?? assert.fail(key)));
  async function isOnDisk(): Promise<boolean> {
    const files = (await readdir(folder, { recursive: true, withFileTypes: true })).filter((one) => one.isFile());
    const contents = await Promise.all(files.map(({ parentPath, name }) => readFile(join(parentPath, name))));
    return contents.some((content) => content.includes(password));
  }

  beforeEach(async () => {
    folder = await mkdtemp(join(tmpdir(), 'skein-scrub-'));
    path = join(folder, 'store');
  });
  afterEach(() => rm(folder, { recursive: true }));

  it('drops clear text from records and their earlier writes, and keeps their versions and everything else', async () => {
    await write(
      record('/secrets/a/clear', { data: { password } }),
      record('/secrets/a/updated', { sealed: 'text' }, { pending: [['v0', password]] }),
      record('/configmaps/a/x', { data: { a: 'b' } }),
    );
    assert.ok(await isOnDisk());
    await scrub();
    assert.ok(!(await isOnDisk()));
    for (const [key, content] of [
      ['/secrets/a/clear', { sealed: '' }],
      ['/secrets/a/updated', { sealed: 'text' }],
      ['/configmaps/a/x', { data: { a: 'b' } }],
    ] as const) {
      const { version, value } = (await stored(key)) as { version: string; value: string };
      assert.deepEqual([version, JSON.parse(value)], ['v1', { metadata: { name: 'x' }, ...content }]);
    }
  });

  it('drops what was overwritten, also when it is repeated, and damaged stores', async () => {
    await write(record('/secrets/a/x', { data: { password } }), record('/secrets/a/x', { sealed: 'text' }));
    assert.ok(await isOnDisk());
    await scrub();
    assert.ok(!(await isOnDisk()));
    await write(record('/secrets/a/x', { data: { password } }));
    await scrub();
    assert.ok(!(await isOnDisk()));
    await mkdir(`${path}.damaged-1`);
    await removeDamagedStores(path);
    assert.deepEqual((await readdir(folder)).toSorted(), ['store', 'store.mark']);
  });

  it('finishes after an interruption between the two renames', async () => {
    await write(record('/configmaps/a/x', {}));
    await rename(path, `${path}.copy`);
    await mkdir(`${path}.unscrubbed`);
    await scrub();
    assert.ok(await stored('/configmaps/a/x'));
    assert.ok(!(await readdir(folder)).includes('store.unscrubbed'));
  });
});
