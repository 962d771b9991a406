import assert from 'node:assert/strict';
import { mkdir, mkdtemp, readdir, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { encryptStore } from '../../../src/admin/offline/encrypt.js';
import { readStoreKey, storeKeyFor } from '../../../src/security/identity/store-key.js';
import { seal } from '../../../src/store/log-entry.js';
import { LevelDisk } from '../../../src/store/level-disk.js';
import { META, readMeta } from '../../../src/store/replication/storage.js';
import { SealedDisk } from '../../../src/store/sealed-disk.js';
import { holdsSecrets } from '../../../src/store/sealing.js';

const PASSWORD = 'correct horse battery staple';
const meta = seal({ format: 1, promised: { n: 1, leader: 'a' } });
const frame = seal({ entries: [{ op: 'put', key: '/secrets/default/a-name-that-makes-a-long-key', value: PASSWORD }] });
const pod = seal({ value: '{"kind":"Pod","mountPath":"/var/run/secrets/kubernetes.io"}' });

describe('a store with a key', () => {
  let dir: string;
  before(async () => void (dir = await mkdtemp(join(tmpdir(), 'skein-sealed-'))));
  after(() => rm(dir, { recursive: true }));

  const using = async <T>(key: Uint8Array | undefined, use: (disk: SealedDisk) => Promise<T>): Promise<T> => {
    const disk = new SealedDisk(new LevelDisk(join(dir, 'store')), key);
    await disk.open();
    try {
      return await use(disk);
    } finally {
      await disk.close();
    }
  };

  it('has no Secret in its files, and gives all back', async () => {
    const key = await storeKeyFor(dir);
    assert.ok(key);
    const values = new Map([
      [META, meta],
      ['l/0000000000000a', frame],
      ['o//pods/default/web', pod],
      ['o//secrets/default/db', seal({ data: PASSWORD })],
    ]);
    await using(key, (disk) =>
      disk.write(
        [...values].map(([name, value]) => ({ type: 'put' as const, key: name, value })),
        { sync: true },
      ),
    );
    const files = await Promise.all(
      (await readdir(join(dir, 'store'))).map((name) => readFile(join(dir, 'store', name))),
    );
    assert.equal(Buffer.concat(files).includes(PASSWORD), false);
    assert.equal(Buffer.concat(files).includes('/var/run/secrets'), true, 'others are as they were');
    await using(await readStoreKey(dir), async (disk) => {
      assert.deepEqual(Buffer.from((await disk.get(META)) ?? []), Buffer.from(meta));
      for await (const [name, value] of disk.scan('l/', 'p'))
        assert.deepEqual(Buffer.from(value), Buffer.from(values.get(name) ?? []), name);
    });
  });

  it('is refused whole without its key, by this build and by those that know of none', async () => {
    await assert.rejects(
      using(undefined, (disk) => disk.get(META)),
      { code: 'ERR_DISK_UNAVAILABLE', message: /store\.key beside it is missing/ },
    );
    await assert.rejects(
      using(new Uint8Array(32), (disk) => disk.get(META)),
      /another key/,
    );
    const disk = new LevelDisk(join(dir, 'store'));
    await disk.open();
    const raw = await disk.get(META);
    await disk.close();
    assert.throws(() => readMeta(raw ?? new Uint8Array()), { code: 'ERR_STORE_FORMAT' });
  });

  it('is made of one without a key only when told, and leaves nothing in clear', async () => {
    const old = join(dir, 'old');
    const path = join(old, 'store');
    await mkdir(old);
    const disk = new LevelDisk(path);
    await disk.open();
    await disk.write(
      [
        { type: 'put', key: META, value: meta },
        { type: 'put', key: 'o//secrets/default/db', value: seal({ data: PASSWORD }) },
      ],
      { sync: true },
    );
    await disk.close();
    assert.equal(await storeKeyFor(old), undefined);
    assert.equal(await encryptStore(old), 2);
    assert.equal(await encryptStore(old), undefined);
    const files = await Promise.all((await readdir(path)).map((name) => readFile(join(path, name))));
    assert.equal(Buffer.concat(files).includes(PASSWORD), false);
  });

  it('tells Secrets from the paths at which pods see them', () => {
    assert.equal(holdsSecrets('l/1', frame), true);
    assert.equal(holdsSecrets('l/1', seal({ key: '/secrets/a/b' })), true);
    assert.equal(holdsSecrets('l/1', pod), false);
    assert.equal(holdsSecrets('h//secrets/a/b', seal({})), true);
    assert.equal(holdsSecrets('l/1', seal({ body: '{"kind":"Secret"}' })), true);
  });
});
