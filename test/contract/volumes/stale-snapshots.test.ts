/** The snapshots of a volume whose copies do not follow, on a real btrfs of 256 MiB. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { existsSync } from 'node:fs';
import { readFile, rm, statfs, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { LEASES, NODES, PERSISTENTVOLUMES } from '../../../src/api/resource.js';
import { COPIES, SKEIN_DRIVER } from '../../../src/api/storage/claims.js';
import { eventually } from '../../support/eventually.js';
import { refersTo } from '../../unit/api/storage/objects.js';
import { Site, type Machine } from './machines.js';

const MIB = 2 ** 20;
const TABLE_BYTES = 120 * MIB;
const able = process.getuid?.() === 0 && existsSync('/sbin/mkfs.btrfs') && existsSync('/dev/loop-control');

(able ? describe : describe.skip)('stale snapshots (needs root, btrfs-progs and loop devices)', function () {
  this.timeout(120_000);
  let site: Site;
  let a: Machine;

  const tableOf = (one: Machine) => join(one.mount, 'volumes/data/table');
  const sync = () => execFileSync('sync', ['-f', a.mount]);
  const freeBytes = () => statfs(a.mount).then(({ bavail, bsize }) => bavail * bsize);
  const numbers = async (one: Machine) => (await one.volumes.list('data')).map(({ term, count }) => `${term}.${count}`);
  const setReady = (name: string, status: string) =>
    site.client.updateStatus(NODES, { metadata: { name }, status: { conditions: [{ type: 'Ready', status }] } });

  async function load(bytes: number): Promise<Buffer> {
    const table = randomBytes(bytes);
    await writeFile(tableOf(a), table, { flush: true });
    sync();
    return table;
  }

  async function begin(syncSeconds = '5'): Promise<void> {
    site.client.seed(PERSISTENTVOLUMES, {
      metadata: { name: 'data', annotations: { [COPIES]: 'a' } },
      spec: {
        ...refersTo('claim'),
        capacity: { storage: '200Mi' },
        csi: { driver: SKEIN_DRIVER, volumeHandle: 'data', volumeAttributes: { copies: '1', syncSeconds } },
      },
    });
    await a.write('rows', 'data', 200 * MIB);
    await load(TABLE_BYTES);
    await a.start();
    await a.startPod();
  }

  async function withCopy(syncSeconds?: string): Promise<Machine> {
    const b = await site.add('b');
    await b.start();
    await begin(syncSeconds);
    const homes = () => site.client.all(PERSISTENTVOLUMES)[0]?.metadata.annotations?.[COPIES];
    await site.until('the copy is listed', () => homes() === 'a,b');
    return b;
  }

  /** The pool cannot hold the table twice. */
  async function dropAndLoadAgain(): Promise<void> {
    assert.ok((await freeBytes()) < TABLE_BYTES);
    const before = await numbers(a);
    await rm(tableOf(a));
    sync();
    await site.until('the snapshots are replaced', async () => !(await numbers(a)).some((one) => before.includes(one)));
    await eventually('the room is free', 20_000, async () => {
      sync();
      return (await freeBytes()) > TABLE_BYTES;
    });
    await load(TABLE_BYTES);
  }

  beforeEach(async () => {
    site = new Site();
    a = await site.add('a');
  });

  afterEach(() => site.close());

  it('give their room back on the only machine, after a reboot', async () => {
    await begin();
    for (let boots = 0; boots < 2; boots++) {
      await a.endPod();
      await site.until('the volume is released', () => !site.client.all(LEASES)[0]?.spec?.holderIdentity);
      await a.reboot();
      await a.startPod();
    }
    await dropAndLoadAgain();
    await a.reboot();
    await a.startPod();
    assert.equal(await a.read(), 'rows');
  });

  it('stay for a copy that is away while there is room', async () => {
    await withCopy();
    await setReady('b', 'Unknown');
    await site.pass(6_000);
    const before = await numbers(a);
    await writeFile(tableOf(a), randomBytes(20 * MIB), { flag: 'r+', flush: true });
    sync();
    await site.pass(70_000);
    assert.deepEqual(await numbers(a), before);
  });

  it('give their room back while the copy is away, which is then sent whole', async () => {
    const b = await withCopy();
    await setReady('b', 'Unknown');
    await dropAndLoadAgain();
    await rm(tableOf(a));
    sync();
    const table = await load(MIB);
    await setReady('b', 'True');
    await a.endPod();
    await b.startPod();
    assert.ok(table.equals(await readFile(tableOf(b))));
    assert.deepEqual(await b.trashed(), []);
  });

  it('give their room back before a long interval has passed', async () => {
    await withCopy('3600');
    await dropAndLoadAgain();
  });
});
