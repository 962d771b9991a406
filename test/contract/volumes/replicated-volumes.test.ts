/** Two machines with a real btrfs each, HTTP between them, and a Lease that does not match what they have. The API is in memory. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { createServer, request } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';
import { systemCommand } from '../../../src/base/command.js';
import { LEASES, NODES, PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES } from '../../../src/api/resource.js';
import { COPIES, SKEIN_DRIVER } from '../../../src/api/storage/claims.js';
import type { Lease } from '../../../src/api/types/coordination-v1.js';
import type { PersistentVolume } from '../../../src/api/types/core-v1.js';
import { createEventRecorder } from '../../../src/client/event-recorder.js';
import { ARCHIVES_PATH, archivesHandler } from '../../../src/node/volumes/archives/volume-archives.js';
import { MachinePool } from '../../../src/node/volumes/pool/machine-pool.js';
import {
  FINAL_SNAPSHOT,
  LAST_HOLDER,
  LEASE_NAMESPACE,
  leaseNameOf,
} from '../../../src/node/volumes/replicated/lease-plan.js';
import { ReplicatedVolumes } from '../../../src/node/volumes/replicated/replicated-volumes.js';
import type { SnapshotNumber } from '../../../src/node/volumes/replicated/snapshot-number.js';
import { Snapshots } from '../../../src/node/volumes/replicated/snapshots.js';
import { transferHandler } from '../../../src/node/volumes/replicated/transfer.js';
import { harness, type Harness } from '../../unit/control/controllers/harness.js';

const MIB = 2 ** 20;
const able = process.getuid?.() === 0 && existsSync('/sbin/mkfs.btrfs') && existsSync('/dev/loop-control');

(able ? describe : describe.skip)('a volume with copies (needs root, btrfs-progs and loop devices)', function () {
  this.timeout(60_000);
  const ports = new Map<string, number>();
  const cleanUps: (() => Promise<void>)[] = [];
  let h: Harness;
  let a: Awaited<ReturnType<typeof machine>>;
  let b: typeof a;

  async function machine(node: string) {
    h.client.seed(NODES, { metadata: { name: node }, status: { conditions: [{ type: 'Ready', status: 'True' }] } });
    const root = await mkdtemp(join(tmpdir(), 'skein-replicated-'));
    const pool = new MachinePool({ ...h, command: systemCommand }, { root, fileBytes: 256 * MIB });
    const snapshots = new Snapshots(systemCommand, (await pool.btrfs()).root);
    await snapshots.prepare();
    const deps = { ...h, command: systemCommand, pool, volumes: h.informers.of<PersistentVolume>(PERSISTENTVOLUMES) };
    const volumes = new ReplicatedVolumes(
      {
        ...deps,
        nodes: h.informers.of(NODES),
        claims: h.informers.of(PERSISTENTVOLUMECLAIMS),
        events: createEventRecorder(h, { component: 'kubelet' }),
        request: (to, method, path, signal) =>
          request({
            host: '127.0.0.1',
            port: ports.get(to) ?? assert.fail(`no address of ${to}`),
            method,
            path,
            signal,
          }),
        sharedWriters: () => Promise.resolve(undefined),
      },
      node,
      root,
    );
    const transfers = transferHandler(volumes, h.log);
    const archives = archivesHandler({
      ...deps,
      node,
      frozen: (volume, path, use) => volumes.frozen(volume, path, use),
      isCopy: (volume) => volumes.isCopy(volume),
      loaded: (volume) => volumes.loaded(volume),
    });
    const server = createServer((...both) => void (transfers(...both) || archives(...both))).listen(0, '127.0.0.1');
    await once(server, 'listening');
    const { port } = server.address() as AddressInfo;
    ports.set(node, port);
    cleanUps.push(async () => {
      server.close().closeAllConnections();
      const device = execFileSync('findmnt', ['-n', '-o', 'SOURCE', pool.mount]).toString().trim();
      // Both take effect when the last program has left.
      execFileSync('losetup', ['-d', device]);
      execFileSync('umount', ['--lazy', pool.mount]);
      await rm(root, { recursive: true, force: true, maxRetries: 3 });
    });
    const fileOf = (volume: string) => join(pool.mount, 'volumes', volume, 'rows');
    async function write(rows: string): Promise<void> {
      await pool.create('data', 10 * MIB);
      await writeFile(fileOf('data'), rows);
    }
    return {
      volumes,
      write,
      read: (volume = 'data') => readFile(fileOf(volume), 'utf8'),
      async keepCopy(rows: string, number: SnapshotNumber): Promise<void> {
        await write(rows);
        await snapshots.take('data', number);
        await pool.remove('data');
      },
      async load(rows: string): Promise<number> {
        await writeFile(join(root, 'rows'), rows);
        const body = execFileSync('tar', ['-C', root, '-c', 'rows']);
        return (await fetch(`http://127.0.0.1:${port}${ARCHIVES_PATH}data`, { method: 'PUT', body })).status;
      },
    };
  }

  /** With a Lease in its third term: held by this node, or given back by it with a last snapshot. */
  async function start(node: string, final?: string): Promise<void> {
    const annotations = final ? { [LAST_HOLDER]: node, [FINAL_SNAPSHOT]: final } : {};
    h.client.seed(LEASES, {
      metadata: { namespace: LEASE_NAMESPACE, name: leaseNameOf('data'), annotations },
      spec: { holderIdentity: final ? '' : node, leaseTransitions: 3 },
    });
    await h.run(...a.volumes.services, ...b.volumes.services);
  }

  async function givenBack(): Promise<void> {
    for (let steps = 0; h.client.all<Lease>(LEASES)[0]?.spec?.holderIdentity; steps++) {
      assert.ok(steps < 500, 'the volume is not given back');
      await h.clock.advance(100);
      await sleep(20);
    }
  }

  beforeEach(async () => {
    h = harness();
    h.client.seed(PERSISTENTVOLUMES, {
      metadata: { name: 'data', annotations: { [COPIES]: 'a,b' } },
      spec: {
        capacity: { storage: '10Mi' },
        csi: { driver: SKEIN_DRIVER, volumeHandle: 'data', volumeAttributes: { copies: '1' } },
      },
    });
    [a, b] = [await machine('a'), await machine('b')];
  });

  afterEach(async () => {
    await h.stop();
    for (const cleanUp of cleanUps.splice(0)) await cleanUp();
  });

  it('gives no snapshots or clones of what a former holder has kept', async () => {
    await a.write('old');
    await b.write('new');
    await start('b');
    assert.deepEqual([await a.volumes.has('data'), await b.volumes.has('data')], [false, true]);
    await assert.rejects(a.volumes.clone('data', 'clone-twin'), { code: 'ERR_VOLUME_REFUSED' });
    await a.volumes.fill('twin', 10 * MIB, { volume: 'data', homes: ['a', 'b'] });
    assert.equal(await a.read('twin'), 'new');
  });

  for (const [whose, last] of [
    ['another machine', 'gone'],
    ['the same machine', 'a'],
  ] as const) {
    it(`has everywhere the files that were loaded beside an old Lease of ${whose}`, async () => {
      await b.keepCopy('from before', { term: 7, count: 2 });
      await start(last, '3.9');
      assert.deepEqual([await b.load('loaded'), await a.load('loaded')], [409, 204]);
      await givenBack();
      await b.volumes.leases.acquire('data');
      assert.equal(await b.read(), 'loaded');
    });
  }

  it('is neither loaded nor kept by a machine that an old Lease names, and that has only a copy', async () => {
    for (const one of [a, b]) await one.keepCopy('newer', { term: 4, count: 2 });
    await start('a');
    assert.equal(await a.load('from the backup'), 409);
    await givenBack();
    await b.volumes.leases.acquire('data');
    assert.equal(await b.read(), 'newer');
  });

  it('is not replaced by a copy that comes before its machine has read the Leases', async () => {
    const number = { term: 2, count: 1 };
    await a.keepCopy('old', number);
    await b.write('new');
    const stream = await (await a.volumes.read('data', number)).toArray();
    const arrived = b.volumes.receive('data', number, Readable.from(stream));
    const refused = assert.rejects(arrived, { code: 'ERR_VOLUME_REFUSED' });
    await start('b');
    await refused;
    assert.equal(await b.read(), 'new');
  });
});
