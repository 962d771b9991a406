/** Each invariant of the data histories can fail: these tests break one promise each, behind the ledger's back. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { createTokenStore } from '../../src/admin/tokens.js';
import { JOBS, NAMESPACES, PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES, PODS } from '../../src/api/resource.js';
import type { SimPeer } from '../simulator/sim-cluster.js';
import { apply, deleteNamespace, type Project } from './data/commands.js';
import { isolate, passDays } from './data/faults.js';
import { addWorkers } from './data/history.js';
import { findAt, listAt } from './data/ledger.js';
import { LOCK_STYLES, LockCandidates, type LockStyle } from './data/locks.js';
import { mutated, MUTATIONS } from './data/mutations.js';
import { Rotations } from './data/rotation.js';
import { World } from './data/world.js';

const PROJECT: Project = { namespace: 'shop', apps: ['plain', 'job'] };

describe('the invariants of the data histories', function () {
  this.timeout(120_000);
  let world: World;
  let peer: SimPeer;
  let home: SimPeer;
  let volume: string;

  const run = <T>(work: Promise<T>) => world.cluster.sim.until(work, 120_000);
  const client = () => world.cluster.clientOf(peer);
  const machine = () => world.cluster.machineOf(home.id);
  const problems = () => [...world.problems.keys()].join('\n');
  const expect = async (problem: RegExp) => {
    await run(world.waitFor(() => problem.test(problems()), 30_000));
    assert.match(problems(), problem);
  };

  beforeEach(async () => {
    world = await World.boot(1, 3);
    const { sim, machines } = world.cluster;
    peer = sim.peers[0] as SimPeer;
    await run(apply(world, peer, PROJECT));
    const holder = () => sim.peers.find(({ id }) => machines.get(id)?.volumes.contents.size);
    assert.ok(await run(world.waitFor(() => holder() !== undefined, 10_000)));
    await run(world.sleep(500));
    home = holder() as SimPeer;
    [volume = ''] = machine().volumes.contents.keys();
    assert.equal(problems(), '');
    assert.deepEqual(world.invariants.unsettled(peer), []);
  });

  afterEach(() => world.end());

  it('find data that is erased a day before the trash time', async () => {
    await run(deleteNamespace(world, peer, PROJECT));
    assert.ok(await run(world.waitFor(() => world.invariants.count('trash') === 1, 30_000)));
    await run(passDays(world, 6));
    assert.equal(problems(), '');
    machine().trash.contents.clear();
    await expect(/^erased: .* after 518\d{3} s in the trash$/);
  });

  it('find an entry that names the successor of its namespace', async () => {
    const uidNow = () => findAt(peer, NAMESPACES, '', 'shop')?.metadata.uid ?? '';
    const former = uidNow();
    await run(deleteNamespace(world, peer, PROJECT));
    assert.ok(await run(world.waitFor(() => world.invariants.count('trash') === 1 && !uidNow(), 30_000)));
    await run(apply(world, peer, PROJECT));
    const [record] = machine().trash.records.values();
    assert.equal(record?.claim?.namespaceUid, former);
    Object.assign(record.claim, { namespaceUid: uidNow() });
    await expect(/^origin: /);
  });

  it('find a volume that is reclaimed although no user deleted it', async () => {
    await run(client().delete(PERSISTENTVOLUMECLAIMS, 'shop', 'files'));
    for (const { metadata } of listAt(peer, PODS)) await run(client().delete(PODS, 'shop', metadata.name ?? ''));
    await expect(/^reclaimed: .* which nobody deleted$/m);
  });

  it('find a volume that is reclaimed for a deletion in a minority', async () => {
    await isolate(world, home);
    await run(world.sleep(3_000));
    await run(deleteNamespace(world, home, PROJECT));
    await run(world.cluster.agentOf(home).keeper.trash.put(volume, { cause: 'deleted', reason: 'ClaimDeleted' }));
    await expect(/^reclaimed: .* whose deletion no majority knows$/);
  });

  it('find contents that are replaced', async () => {
    machine().volumes.contents.set(volume, ['older data']);
    await expect(/^erased: /m);
  });

  it('find a claim that is gone while its data stays', async () => {
    const keep = { spec: { persistentVolumeReclaimPolicy: 'Retain' } };
    await run(client().patch(PERSISTENTVOLUMES, '', volume, 'merge', keep));
    await run(client().delete(PERSISTENTVOLUMECLAIMS, 'shop', 'files'));
    await run(world.sleep(500));
    assert.match(world.invariants.unsettled(peer).join(), /^claim: .* it is being deleted$/);
    await run(client().patch(PERSISTENTVOLUMECLAIMS, 'shop', 'files', 'merge', { metadata: { finalizers: null } }));
    assert.ok(await run(world.waitFor(() => !findAt(peer, PERSISTENTVOLUMECLAIMS, 'shop', 'files'), 5_000)));
    assert.match(world.invariants.unsettled(peer).join(), /^claim: .* it is gone$/);
  });

  it('find data without an object that the trash does not list', async () => {
    assert.deepEqual(await run(world.invariants.unlisted(peer)), []);
    machine().volumes.contents.set('pvc-hidden', ['a row']);
    assert.match((await run(world.invariants.unlisted(peer))).join(), /^listed: pvc-hidden .* not in the trash list$/);
  });

  it('find a Job that fails although its pod ran undisturbed', async () => {
    await run(client().patch(JOBS, 'shop', 'batch', 'merge', { spec: { activeDeadlineSeconds: 1 } }));
    await expect(/^job: shop\/batch is Failed/);
  });

  it('find two holders of a lock that any partition may write', async () => {
    const usual = LOCK_STYLES[0] as LockStyle;
    const write: LockStyle['write'] = (...args) => ({ ...usual.write(...args), 'skein.dev/partition': 'replicate' });
    const lock = new LockCandidates(world.cluster, { ...usual, write }, (text) => world.problem(text));
    await run(world.sleep(1_000));
    await isolate(world, peer);
    await expect(/^lock: two holders/m);
    assert.ok(lock.takeovers > 0);
  });
});

describe('the invariant of key rotations', function () {
  this.timeout(120_000);
  let world: World;
  let rotations: Rotations;
  const peer = (i: number) => world.cluster.sim.peers[i] as SimPeer;
  const run = <T>(work: Promise<T>) => world.cluster.sim.until(work, 120_000);
  const problems = () => [...world.problems.keys()].join('\n');

  beforeEach(async () => {
    world = await World.boot(1, 2, undefined, { workers: 1, rotation: true });
    rotations = new Rotations(world);
    await run(addWorkers(world));
  });

  afterEach(() => world.end());

  it('finds a peer that does not trust the CA of the other peer and of a worker', async () => {
    world.cluster.keysOf(peer(1).id).active = 'another CA';
    await run(world.sleep(500));
    assert.match(problems(), /^rotation: p0 signs with a CA that p1 does not trust$/m);
    assert.match(problems(), /^rotation: p1 refuses the certificate of w0, which nobody left out$/m);
  });

  it('finds a rotation that does not finish', async () => {
    await run(rotations.rotate(world, peer(0), PROJECT));
    await isolate(world, peer(1));
    await run(world.sleep(5_000));
    assert.match(rotations.unsettled().join(), /^rotation: it stays in the phase /);
  });
});

describe('the invariant of role changes', function () {
  this.timeout(120_000);

  it('finds a demoted peer that is neither a peer nor a worker', async () => {
    const world = await World.boot(1, 3, undefined, { roleChanges: true });
    const { sim } = world.cluster;
    const [staying, , leaving] = sim.peers as [SimPeer, SimPeer, SimPeer];
    const scenario = async () => {
      assert.ok(world.roles);
      world.roles.retries = () => false;
      world.roles.demote(leaving, staying);
      assert.ok(await world.waitFor(() => !leaving.isUp, 10_000));
      const tokens = createTokenStore(world.cluster.clientOf(staying));
      for (const { id } of await tokens.list()) await tokens.revoke(id);
      await world.roles?.finish();
    };
    await sim.until(scenario(), 120_000).finally(() => world.end());
    assert.match([...world.problems.keys()].join('\n'), /^role: p2 is no peer any more, .* unknown-token$/);
  });
});

describe('the mutations of scripts/mutations', () => {
  for (const [name, mutation] of Object.entries(MUTATIONS)) {
    it(`still apply to the source: ${name}`, () => {
      const source = readFileSync(new URL(`../../${mutation.file}`, import.meta.url), 'utf8');
      assert.notEqual(mutated(source, mutation), source);
    });
  }
});
