/** Protected namespaces on whole simulated agents: failover, return, planned moves and their end. `SEED=1` prints the agents' logs. */
import assert from 'node:assert/strict';
import { PROTECTIONS, SERVING } from '../../src/api/federation/protection.js';
import type { KubeObject } from '../../src/api/object.js';
import {
  DEPLOYMENTS,
  LEASES,
  PERSISTENTVOLUMECLAIMS,
  PODS,
  SECRETS,
  SERVICES,
  STATEFULSETS,
} from '../../src/api/resource.js';
import { WITNESS, type SimSite } from '../simulator/sim-federation.js';
import { EXCLUSIVE, object, SHOP, SHOP_OBJECTS, template, within, World } from './federation/world.js';

const SMALL = { a: 1, b: 1 };
const phaseOf = (world: World, site: SimSite) => world.protection(site)?.status?.phase;
const uidsIn = (world: World, site: SimSite) =>
  [DEPLOYMENTS, STATEFULSETS, SECRETS, SERVICES, PERSISTENTVOLUMECLAIMS].flatMap((kind) =>
    world.list<KubeObject>(site, kind).map(({ metadata }) => metadata.uid),
  );

async function unprotectByForce(world: World, site: SimSite): Promise<void> {
  await world.write(site, (client) => client.delete(PROTECTIONS, '', SHOP));
  await world.write(site, (client) => client.patch(PROTECTIONS, '', SHOP, 'merge', { metadata: { finalizers: [] } }));
}

describe('a protected namespace', function () {
  this.timeout(300_000);

  for (const spec of [{ mode: 'Available' }, EXCLUSIVE] as const) {
    it(`runs in the standby within 45 s of the home's death, and moves back without loss (${spec.mode})`, () =>
      within(new World(1, SMALL), async (world) => {
        const { a, b } = world;
        await world.open(spec);
        await world.settleAt(a);
        assert.match(world.message(a), /^ready to take over, data \d+ s old$/);
        assert.deepEqual(uidsIn(world, b), [], 'the standby has nothing that a controller could see');
        const [claim] = world.list(a, PERSISTENTVOLUMECLAIMS);
        await world.powerOff(a);
        const atDeath = a.volume.rows;
        const tookMs = await world.until('the failover', () => world.running(b).length === 3);
        assert.ok(tookMs > 24_000 && tookMs < 45_000, `${tookMs} ms`);
        assert.ok(b.volume.rows.includes(0), 'with the data');

        await world.powerOn(a);
        await world.settleAt(b);
        assert.deepEqual(a.volume.kept[0]?.slice(0, atDeath.length), atDeath, 'unsent rows are kept');
        assert.deepEqual(
          uidsIn(world, a),
          [claim?.metadata.uid],
          'only the claim stays, although its StatefulSet deletes claims',
        );

        const before = world.written.length;
        await world.request(b, { to: 'Peer' });
        await world.settleAt(a);
        assert.deepEqual(
          a.volume.rows.filter((row) => row >= before),
          world.written.slice(before),
        );
        assert.equal(world.protection(a)?.status?.epoch, 3);
        assert.deepEqual(world.names(a, SECRETS), ['password']);
        if (spec.mode === 'Exclusive') world.assertNeverTwice();
      }));
  }

  it('stays with its volumes in a cut if nobody has chosen that both clusters may write to them', () =>
    within(new World(1, SMALL), async (world) => {
      const { a, b, clock } = world;
      await world.open({ volumesMayDiverge: false });
      await world.until('the mode is asked for', () => world.message(a).includes('fails over only on command'));
      await world.powerOff(a);
      await clock.run(50_000);
      assert.deepEqual(world.running(b), []);
      await world.request(b, { to: 'Here', force: true });
      await world.until('the takeover', () => world.running(b).length === 3);
    }));

  it('loses nothing in a cut of an hour, and keeps running without its standby or without its witness', () =>
    within(new World(2, SMALL), async (world) => {
      const { a, b, internet, clock } = world;
      await world.open(EXCLUSIVE);
      await world.settleAt(a);
      const copies = () => world.list(b, SECRETS, 'kube-system');
      const [uids, dormant, beganMs, rows] = [uidsIn(world, a), copies(), clock.monotonicMs(), a.volume.rows.length];
      assert.equal(dormant.length, 1);
      world.killWitness();
      await clock.run(90_000);
      assert.match(world.message(a), /^the third site fails/);
      world.startThirdSite();
      await world.settleAt(a);
      internet.cut('a', 'b');
      await clock.run(3_600_000);
      assert.match(world.message(b), /^cluster a does not answer/);
      assert.deepEqual([uidsIn(world, a), copies()], [uids, dormant]);
      assert.equal(a.volume.rows.length - rows, Math.round((clock.monotonicMs() - beganMs) / 500), 'it never stopped');

      await world.powerOff(a);
      await clock.run(60_000);
      assert.match(world.message(b, SERVING), /^the home is silent, but the copy was 3\d\d\d s old/);
      internet.heal();
      await world.powerOn(a);
      await world.settleAt(a);
      assert.deepEqual(uidsIn(world, a), uids);
      world.assertNeverTwice();
    }));

  it('runs in both clusters during a partition unless it is exclusive, and the old home yields afterwards', () =>
    within(new World(3, SMALL), async (world) => {
      const { a, b, internet } = world;
      await world.open();
      await world.settleAt(a);
      for (const peer of b.sim.peers) peer.freeze(60_000);
      await world.clock.run(75_000);
      assert.equal(phaseOf(world, b), 'Dormant', 'a standby that was frozen does not take the home for dead');
      internet.cut('a', 'b');
      await world.until('both run', () => world.running(a).length === 3 && world.running(b).length === 3);
      internet.heal();
      await world.settleAt(b);
      const surviving = new Set([...a.volume.kept.flat(), ...b.volume.rows]);
      assert.deepEqual(
        world.written.filter((row) => !surviving.has(row)),
        [],
      );
    }));

  for (const guards of [true, false]) {
    it(
      guards
        ? 'is stopped in a home whose agents hang'
        : 'is seen to run twice if nothing kills the containers of a hung agent',
      () =>
        within(new World(4, SMALL, { guards }), async (world) => {
          await world.open(EXCLUSIVE);
          await world.settleAt(world.a);
          for (const peer of world.a.sim.peers) peer.freeze(60_000);
          await world.settleAt(world.b);
          assert.equal(world.twiceAtMs === undefined, guards);
        }),
    );
  }

  it('fails over when only a minority of the home is left, with a cluster as the third site', () =>
    within(new World(5, { a: 3, b: 1, c: 1 }), async (world) => {
      const { a, b } = world;
      await world.open({ mode: 'Exclusive', witness: 'c' });
      await world.settleAt(a);
      for (const peer of a.sim.peers.slice(1)) await a.sim.until(a.cluster.losePower(peer));
      await world.until('the failover', () => world.running(b).length === 3, 45_000);
      await world.powerOn(a);
      await world.settleAt(b);
      world.assertNeverTwice();
    }));

  it('moves only on command without a third site, and a returning home starts nothing until it knows', () =>
    within(new World(6, SMALL), async (world) => {
      const { a, b, internet, clock } = world;
      await world.open({ mode: 'Exclusive' });
      await world.settleAt(a);
      assert.match(world.message(b), /^ready to take over on command/);
      internet.cut('a', 'b');
      await clock.run(90_000);
      assert.deepEqual([world.running(a).length, world.running(b).length], [3, 0]);
      await world.powerOff(a);
      await world.request(b, { to: 'Here', force: true });
      await world.until('the forced start', () => world.running(b).length === 3);
      await world.powerOn(a);
      await clock.run(90_000);
      assert.match(world.message(a, SERVING), /^pods may not run until/);
      internet.heal();
      await world.settleAt(b);
      // The home answers, so this is a planned move.
      await world.request(a, { to: 'Here', force: true });
      await world.settleAt(a);
      assert.deepEqual(b.volume.kept, []);
      world.assertNeverTwice();
    }));

  it('waits for the lease when it is forced, so a home that wakes up meanwhile runs alone', () =>
    within(new World(11, SMALL), async (world) => {
      const { a, b, internet, clock } = world;
      await world.open(EXCLUSIVE);
      await world.settleAt(a);
      internet.cut('a', 'b');
      for (const peer of a.sim.peers) peer.freeze(18_000);
      await clock.run(10_000);
      await world.request(b, { to: 'Here', force: true });
      await clock.run(90_000);
      world.assertNeverTwice();
      assert.deepEqual([world.running(a).length, world.running(b).length], [3, 0]);
      assert.match(world.message(b, SERVING), /^the home's lease has not expired/);
      await world.powerOff(a);
      await world.until('the takeover', () => world.running(b).length === 3, 45_000);
      world.assertNeverTwice();
    }));

  it('takes over by command when the third site is gone too', () =>
    within(new World(12, SMALL), async (world) => {
      const { a, b, clock } = world;
      await world.open(EXCLUSIVE);
      await world.settleAt(a);
      await world.powerOff(a);
      world.killWitness();
      await clock.run(60_000);
      assert.deepEqual(world.running(b), []);
      await world.request(b, { to: 'Here', force: true });
      await world.until('the forced start', () => world.running(b).length === 3, 20_000);
      world.startThirdSite();
      await clock.run(5_000);
      await world.powerOn(a);
      await world.settleAt(b);
      world.assertNeverTwice();
    }));

  it('stays when a move is aborted, and resumes a move that a power failure interrupts', () =>
    within(new World(7, SMALL), async (world) => {
      const { a, b } = world;
      await world.open(EXCLUSIVE);
      await world.settleAt(a);
      const stall = async () => {
        b.volume.isCopying = false;
        await world.request(b, { to: 'Here' });
        await world.until('the handover waits', () => world.message(a, SERVING).startsWith('waiting for the standby'));
        assert.deepEqual([phaseOf(world, a), world.running(a), world.running(b)], ['HandingOver', [], []]);
      };
      await stall();
      await world.request(a, { to: 'Here' });
      await world.until('it runs again', () => world.running(a).length === 3);
      b.volume.isCopying = true;
      await world.clock.run(30_000);
      await world.settleAt(a);
      assert.equal(world.protection(a)?.status?.epoch, 1);

      await stall();
      await world.powerOff(a);
      await world.powerOn(a);
      b.volume.isCopying = true;
      await world.settleAt(b);
      assert.deepEqual(b.volume.rows, world.written);
      world.assertNeverTwice();
    }));

  it('loses no object to a minority of the home that has not heard that the move was aborted', () =>
    within(new World(13, { a: 3, b: 1 }), async (world) => {
      const { a, clock } = world;
      const slow = object('slow', { spec: template('slow').spec }, { finalizers: ['example.com/slow'] });
      await world.open({}, [...SHOP_OBJECTS, [PODS, slow]]);
      await world.settleAt(a);
      await world.request(a, { to: 'Peer' });
      await world.until('one pod is left', () => world.names(a, PODS).join() === 'slow');
      const lone = a.sim.peers.find((peer) => peer !== a.sim.leader) ?? assert.fail();
      const others = a.sim.peers.filter((peer) => peer !== lone);
      const majority = a.cluster.clientOf(a.sim.leader ?? assert.fail());
      a.sim.network.partition([[lone.id], others.map(({ id }) => id)]);
      const move = { id: 'abort', to: 'Here', epoch: 1 };
      await a.sim.until(majority.patch(PROTECTIONS, '', SHOP, 'merge', { spec: { move } }));
      await clock.run(20_000);
      for (const client of [majority, a.cluster.clientOf(lone)])
        await a.sim.until(client.patch(PODS, SHOP, 'slow', 'merge', { metadata: { finalizers: [] } }));
      await clock.run(10_000);
      a.sim.network.heal();
      await clock.run(10_000);
      assert.deepEqual([world.names(a, SECRETS), world.names(a, SERVICES)], [['password'], ['web']]);
      await world.settleAt(a);
    }));

  it('is not taken from a home that runs it by command, without a lease', () =>
    within(new World(14, SMALL), async (world) => {
      const { a, b, internet, clock } = world;
      await world.open(EXCLUSIVE);
      await world.settleAt(a);
      internet.cut('a', 'b');
      internet.cut(WITNESS, 'a', true);
      await world.until('the pods are stopped', () => world.running(a).length === 0);
      await world.request(a, { to: 'Here', force: true });
      await world.until('they run again', () => world.running(a).length === 3);
      await clock.run(10_000);
      internet.isolate('a');
      await clock.run(45_000);
      world.assertNeverTwice();
      assert.match(world.message(b, SERVING), /^the home is silent, but .* enforce the lease$/);
    }));

  it('is not taken by a standby that has not heard that the protection was ended by force', () =>
    within(new World(15, SMALL), async (world) => {
      await world.open(EXCLUSIVE);
      await world.settleAt(world.a);
      world.internet.cut('a', 'b');
      await unprotectByForce(world, world.a);
      await world.clock.run(45_000);
      world.assertNeverTwice();
      assert.equal(world.running(world.a).length, 3);
    }));

  it('does not start in a former home that returns after the protection was ended by force', () =>
    within(new World(16, SMALL), async (world) => {
      const { a, b } = world;
      await world.open(EXCLUSIVE);
      await world.settleAt(a);
      await world.powerOff(a);
      await world.until('the failover', () => world.running(b).length === 3);
      await unprotectByForce(world, b);
      await world.clock.run(5_000);
      await world.powerOn(a);
      await world.until('it yields or runs', () => phaseOf(world, a) === 'Dormant' || world.running(a).length > 0);
      world.assertNeverTwice();
    }));

  it('stays fenced until the standby has dropped its copy, and then runs on unprotected', () =>
    within(new World(8, SMALL), async (world) => {
      const { a, b, internet, clock } = world;
      await world.open(EXCLUSIVE);
      await world.settleAt(a);
      internet.cut('a', 'b');
      await world.write(a, (client) => client.delete(PROTECTIONS, '', SHOP));
      await clock.run(60_000);
      assert.ok(world.protection(a));
      internet.heal();
      const traces = (site: SimSite) =>
        [SECRETS, LEASES]
          .flatMap((kind) => world.list(site, kind, 'kube-system'))
          .filter(({ metadata }) => /^(protection|register)-/.test(metadata.name ?? ''));
      await world.until('nothing is left', () =>
        [a, b].every((site) => !world.protection(site) && traces(site).length === 0),
      );
      assert.equal(world.registers.size, 0);
      internet.isolate('a');
      internet.isolate(WITNESS);
      await clock.run(60_000);
      assert.deepEqual([world.running(a).length, world.running(b).length], [3, 0]);
    }));
});
