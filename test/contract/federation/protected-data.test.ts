/** Volumes and images between two clusters: real links and real btrfs, with the API in memory. */
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { readFile, writeFile } from 'node:fs/promises';
import type { Stored } from '../../../src/api/object.js';
import { isNotFound } from '../../../src/api/errors.js';
import {
  LEASES,
  NAMESPACES,
  NODES,
  PERSISTENTVOLUMECLAIMS,
  PERSISTENTVOLUMES,
  RESOURCEQUOTAS,
  STORAGECLASSES,
} from '../../../src/api/resource.js';
import { ANNOTATION, COPIES, SKEIN_DRIVER } from '../../../src/api/storage/claims.js';
import { groupNotes } from '../../../src/api/previous-release.js';
import type { PersistentVolumeClaim } from '../../../src/api/types/core-v1.js';
import { systemClock } from '../../../src/base/clock.js';
import { Prefetcher } from '../../../src/features/federation/images/prefetcher.js';
import { imageServer } from '../../../src/features/federation/images/registry-copies.js';
import type { ClaimCopy } from '../../../src/features/federation/protection/data.js';
import type { CopyNodes } from '../../../src/features/federation/volumes/node-protocol.js';
import { ProtectedVolumes } from '../../../src/features/federation/volumes/protected-volumes.js';
import { volumeServer } from '../../../src/features/federation/volumes/volume-server.js';
import { until, linkedClusters, type LinkedClusters } from '../../support/linked-clusters.js';
import { MIB, startMachine, type Machine } from './machine.js';

const DAY_MS = 86_400_000;
const noRegistry = () => Promise.reject(new Error('the registry must not be asked'));

describe("a protected namespace's data", function () {
  this.timeout(60_000);
  let machines: Record<'home' | 'standby', Machine>;
  let world: LinkedClusters;
  let home: ProtectedVolumes;
  let standby: ProtectedVolumes;
  let volume: string;
  let bound: Stored<PersistentVolumeClaim>;
  let count = 0;

  const claim: PersistentVolumeClaim = {
    metadata: { namespace: 'shop', name: 'data' },
    spec: { storageClassName: 'copied', accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '8Mi' } } },
  };
  const scopeAt = (own: string, other: string, epoch = 1) => ({
    namespace: 'shop',
    link: world.links(own).get(other)!,
    epoch,
  });
  const offer = async (final = false) => {
    const source = (await home.offer(scopeAt('home', 'standby'), [bound], final)).get('data');
    assert.ok(source?.type === 'copied');
    return source;
  };
  const volumesAt = (name: keyof typeof machines) =>
    new ProtectedVolumes({ ...world.environment(name), nodes: machines[name].nodes });
  const follow = async (source: unknown, by = standby) =>
    (await by.follow(scopeAt('standby', 'home'), [{ claim, source }])).get('data') ?? {};
  async function followUntil(source: unknown, isDone: (copy: ClaimCopy) => unknown): Promise<ClaimCopy> {
    let copy: ClaimCopy = {};
    await until('the copy is as expected', async () => isDone((copy = await follow(source))));
    return copy;
  }
  const promote = () => standby.promote(scopeAt('standby', 'home', 2), [claim]);
  async function promotedRows(): Promise<string> {
    const { items } = await world.client('standby').list(PERSISTENTVOLUMES);
    const made = items.find(({ metadata }) => metadata.annotations?.[COPIES] === 'standby-0');
    assert.deepEqual([made?.spec?.claimRef?.name, made?.spec?.claimRef?.uid], ['data', undefined]);
    return readFile(machines.standby.fileOf(made?.metadata.name ?? '', 'rows'), 'utf8');
  }
  const setReady = (cluster: string, status: string) =>
    world.client(cluster).updateStatus(NODES, {
      metadata: { name: `${cluster}-0` },
      status: { conditions: [{ type: 'Ready', status }] },
    });

  async function bind(cluster: string, name: string, claimName = 'data'): Promise<Stored<PersistentVolumeClaim>> {
    await world.client(cluster).create(PERSISTENTVOLUMES, {
      metadata: { name, annotations: { [COPIES]: cluster === 'home' ? 'home-0' : 'elsewhere' } },
      spec: {
        claimRef: { namespace: 'shop', name: claimName },
        persistentVolumeReclaimPolicy: 'Delete',
        csi: { driver: SKEIN_DRIVER, volumeHandle: name },
      },
    });
    return world.client(cluster).create(PERSISTENTVOLUMECLAIMS, {
      metadata: { ...claim.metadata, name: claimName, annotations: { [ANNOTATION.bindCompleted]: 'yes' } },
      spec: { ...claim.spec, volumeName: name },
    });
  }

  before(async () => {
    const aheadOfTime = { ...systemClock, nowMs: () => systemClock.nowMs() + DAY_MS };
    machines = { home: await startMachine(aheadOfTime), standby: await startMachine() };
  });
  after(() => Promise.all([machines.home.stop(), machines.standby.stop()]));

  beforeEach(async () => {
    world = await linkedClusters({ home: {}, standby: {}, other: {} });
    for (const name of ['home', 'standby']) {
      const client = world.client(name);
      await client.create(NAMESPACES, { metadata: { name: 'shop' } });
      await client.create(NODES, { metadata: { name: `${name}-0` } });
      await setReady(name, 'True');
      const copied = { metadata: { name: 'copied' }, provisioner: SKEIN_DRIVER, parameters: { copies: '1' } };
      await client.create(STORAGECLASSES, copied);
    }
    await world.link('home', 'standby', { share: ['shop'] });
    await volumeServer(world.environment('home'), machines.home.nodes).start();
    [home, standby] = [volumesAt('home'), volumesAt('standby')];
    volume = `v${++count}`;
    await machines.home.pool.create(volume, 8 * MIB);
    await writeFile(machines.home.fileOf(volume, 'rows'), '1');
    bound = await bind('home', volume);
  });
  afterEach(async () => {
    await Promise.all([home.release('shop'), standby.release('shop')]);
    await world.stop();
  });

  it("has an age on the standby's own clock, also for a new controller, and is promoted without the home", async () => {
    const { source } = await offer();
    const { ageMs = NaN, snapshot } = await followUntil(source, (copy) => copy.snapshot);
    assert.ok(ageMs > 0 && ageMs < DAY_MS / 2);
    await standby.stop();
    world.cut('home');
    standby = volumesAt('standby');
    const later = await followUntil(undefined, (copy) => copy.snapshot);
    assert.ok(later.snapshot === snapshot && (later.ageMs ?? NaN) < DAY_MS / 2);

    await setReady('standby', 'Unknown');
    assert.match((await follow(undefined)).problem ?? '', /standby-0, which is not ready/);
    assert.match((await promote()) ?? '', /standby-0, which is not ready/);
    await setReady('standby', 'True');
    assert.equal(await promote(), undefined);
    assert.equal(await promotedRows(), '1');
  });

  for (const isFinal of [false, true]) {
    it(`has a pod's claims of one instant ${isFinal ? 'in the last copy' : 'although a transfer breaks between them'}`, async () => {
      const volumes = [volume, `${volume}-wal`] as const;
      await machines.home.pool.create(volumes[1], 8 * MIB);
      const write = (rows: string) =>
        Promise.all(volumes.map((one) => writeFile(machines.home.fileOf(one, 'rows'), rows)));
      await write('1');
      for (const [one, other = ''] of [volumes, volumes.toReversed()]) {
        const metadata = { namespace: 'kube-system', name: `volume-${one}`, annotations: groupNotes(other, '') };
        await world.client('home').create(LEASES, { metadata });
      }
      const sources = await home.offer(
        scopeAt('home', 'standby'),
        [bound, await bind('home', volumes[1], 'wal')],
        isFinal,
      );
      const followed = [...sources].map(([name, one]) => ({
        claim: { ...claim, metadata: { ...claim.metadata, name } },
        source: one.type === 'copied' ? one.source : undefined,
      }));
      let logs = 0;
      const nodes: CopyNodes = (...args) => ({
        ...machines.standby.nodes(...args),
        async receive(request, content) {
          await write('2');
          if (request.claim !== 'wal' || ++logs === 1) return machines.standby.nodes(...args).receive(request, content);
          content.destroy();
          throw new Error('the line broke');
        },
      });
      standby = new ProtectedVolumes({ ...world.environment('standby'), nodes });
      await until('the copies were tried', async () => {
        const copies = await standby.follow(scopeAt('standby', 'home'), followed);
        return isFinal ? copies.get('wal')?.snapshot : logs > 1;
      });
      assert.equal(
        await standby.promote(
          scopeAt('standby', 'home', 2),
          followed.map((one) => one.claim),
        ),
        undefined,
      );
      const { items } = await world.client('standby').list(PERSISTENTVOLUMES);
      const rows = items.map(({ metadata }) => readFile(machines.standby.fileOf(metadata.name ?? '', 'rows'), 'utf8'));
      assert.deepEqual(await Promise.all(rows), ['1', '1']);
    });
  }

  it('has every write in the last copy, which waits for the last pod', async () => {
    await followUntil((await offer()).source, (copy) => copy.snapshot);
    machines.home.used.add(volume);
    const { source, final } = await offer(true);
    const take = { namespace: 'shop', claim: 'data', epoch: 1, term: 0, id: randomUUID(), have: [] };
    await assert.rejects(scopeAt('standby', 'home').link.request('volumes.v1.take', take), /a pod still has/);
    await writeFile(machines.home.fileOf(volume, 'rows'), '12');
    machines.home.used.delete(volume);
    await followUntil(source, (copy) => copy.snapshot === final);
    assert.equal(await promote(), undefined);
    assert.equal(await promotedRows(), '12');
  });

  it("replaces a claim of the standby's own, and retains that claim's volume", async () => {
    const client = world.client('standby');
    await bind('standby', 'own');
    await followUntil((await offer()).source, (copy) => copy.snapshot);
    assert.match((await promote()) ?? '', /being deleted/);
    await assert.rejects(client.get(PERSISTENTVOLUMECLAIMS, 'shop', 'data'), isNotFound);
    const own = await client.get(PERSISTENTVOLUMES, '', 'own');
    assert.equal(own.spec?.persistentVolumeReclaimPolicy, 'Retain');
    assert.equal(await promote(), undefined);
    assert.equal(await promotedRows(), '1');
  });

  it("is not copied beyond the standby's quota", async () => {
    const quota = { metadata: { namespace: 'shop', name: 'small' }, spec: { hard: { 'requests.storage': '1Mi' } } };
    await world.client('standby').create(RESOURCEQUOTAS, quota);
    const { source } = await offer();
    assert.deepEqual(await follow(source), { problem: 'it exceeds requests.storage of ResourceQuota small' });
    await world.client('standby').delete(RESOURCEQUOTAS, 'shop', 'small');
    await followUntil(source, (copy) => copy.snapshot);
  });

  it('is served only as offered: to that cluster, in that epoch, by a peer that is not behind', async () => {
    await world.link('home', 'other', { share: ['shop'] });
    await imageServer(world.environment('home'), noRegistry).start();
    const ask = (from: string, changes: object = {}, method = 'volumes.v1.take') => {
      const asked = { namespace: 'shop', claim: 'data', epoch: 1, term: 0, id: randomUUID(), have: [], ...changes };
      return scopeAt(from, 'home').link.request(method, asked);
    };
    await assert.rejects(ask('standby'), { code: 403 });
    await offer();
    await ask('standby');
    await assert.rejects(ask('other'), { code: 403 });
    for (const changes of [{ epoch: 2 }, { claim: 'constructor' }, { namespace: 'default' }])
      await assert.rejects(ask('standby', changes), { code: 403 });
    await assert.rejects(ask('standby', { id: '../x' }), { code: 400 });
    await assert.rejects(ask('standby', { term: 1 }), /behind its cluster/);
    await assert.rejects(ask('other', { repository: 'shop/web', reference: '1' }, 'images.v1.manifest'), { code: 403 });
  });

  it('has its images pulled with its Secrets, and those that no node gets reported', async () => {
    const secrets: (readonly string[])[] = [];
    const images = new Prefetcher({
      ...world.environment('standby'),
      registry: noRegistry,
      pullOn(_node, { reference, pullSecrets }) {
        secrets.push(pullSecrets);
        return reference === 'absent:1' ? Promise.reject(new Error('not found')) : Promise.resolve();
      },
    });
    const missing = () => images.prefetch('shop', ['absent:1', 'present:1'], ['{"auths":{}}']);
    await until('one image is missing', async () => String(await missing()) === 'image absent:1: not found');
    assert.deepEqual(secrets[0], ['{"auths":{}}']);
    images.stop();
  });
});
