/** When a copy takes over from a lost writer, and when the pod waits instead (P12, P30). */
import assert from 'node:assert/strict';
import { failoverProblems } from '../../src/api/problems/failovers.js';
import { NODES, PERSISTENTVOLUMES } from '../../src/api/resource.js';
import { isUnchanged } from '../../src/api/storage/lease-notes.js';
import { MAX_LOSS_ANNOTATION } from '../../src/api/storage/max-loss.js';
import { DiskImage, includes } from '../simulator/sim-snapshot-disk.js';
import { SIM_VOLUME, type VolumeMachine } from '../simulator/sim-volume-machine.js';
import { World } from './volume-world.js';

describe('the failover of a replicated volume', function () {
  this.timeout(60_000);
  let world: World;
  let a: VolumeMachine;
  let b: VolumeMachine;

  async function found(more: Partial<World> = {}, volumes = [SIM_VOLUME]): Promise<void> {
    world = Object.assign(new World(1), { lossy: [] }, more);
    world.found(3, 1, volumes);
    for (const { metadata } of world.api.all(PERSISTENTVOLUMES))
      await world.api.updateStatus(PERSISTENTVOLUMES, { metadata, status: { phase: 'Bound' } });
    [a, b] = world.machines as [VolumeMachine, VolumeMachine];
    await world.clock.run(20_000);
    assert.equal(world.writer, a);
  }
  const until = (what: string, isSo: () => boolean) => world.clock.run(isSo, { limitMs: 100_000, what });
  const problems = () =>
    failoverProblems({
      nowMs: world.clock.nowMs(),
      list: (resource) => world.api.all(resource),
      missing: [],
      majority: undefined,
    });
  const reboot = (machine: VolumeMachine, image = machine.image) => {
    machine.switchOff(true);
    machine.image = image;
    machine.boot();
    machine.startAgent();
  };
  async function waits(cause: RegExp, claims = 1): Promise<void> {
    await world.clock.run(240_000);
    assert.equal(world.writer, undefined);
    assert.equal(problems().length, claims);
    assert.match(problems()[0]?.cause ?? '', cause);
    assert.match(problems()[0]?.remedy ?? '', /`skein volume failover default\/data`/);
  }
  afterEach(() => assert.deepEqual(world.problems, []));

  const losses: Record<string, { cause: RegExp; more?: Partial<World>; begin(): unknown; end?(): unknown }> = {
    'is cut off': { cause: /not ready/, begin: () => (a.isCutOff = true), end: () => (a.isCutOff = false) },
    'is cut off from a copy on a worker': {
      cause: /not ready/,
      more: { worker: 'b' },
      begin: () => (a.isCutOff = true),
      end: () => (a.isCutOff = false),
    },
    'was idle, is cut off and then writes': {
      cause: /except perhaps in its last seconds/,
      async begin() {
        world.isIdle = true;
        await until('the Lease says so', () => isUnchanged(world.lease));
        world.isIdle = false;
        a.isCutOff = true;
      },
      end: () => (a.isCutOff = false),
    },
    'has a pool that hangs': {
      cause: /pool/,
      begin: () => (world.note('hung pool'), (a.isHung = true)),
      end: () => (a.isHung = false),
    },
    'has a read-only pool': {
      cause: /pool/,
      begin: () => (world.note('full disk'), (a.isReadOnly = true)),
      end: () => (a.isReadOnly = false),
    },
    'is cut off and loses its Node': {
      cause: /not in the cluster/,
      async begin() {
        a.isCutOff = true;
        await until('it is not ready', () => !world.isReady('a'));
        world.deleted.add('a');
        await world.api.delete(NODES, '', 'a');
      },
    },
    'stays off after all machines lost power': {
      cause: /not ready/,
      begin() {
        for (const one of world.machines) one.switchOff(false);
        for (const one of world.machines.slice(1)) reboot(one);
      },
      end: () => reboot(a),
    },
    'boots from an old image': {
      cause: /older data/,
      async begin() {
        const image = a.image.copy();
        await world.clock.run(12_000);
        reboot(a, image);
      },
    },
    'boots with an empty disk': { cause: /lost its data/, begin: () => reboot(a, new DiskImage()) },
  };

  for (const [what, loss] of Object.entries(losses)) {
    it(`waits for the command if the writer ${what}`, async () => {
      await found(loss.more);
      await loss.begin();
      await waits(loss.cause);
      assert.ok(world.failOver());
      await until('the pod runs', () => world.writer !== undefined);
      assert.deepEqual([world.tally.get('accepted failover'), problems()], [1, []]);
    });

    if (loss.end)
      it(`is not needed, and nothing is lost, if a writer returns that ${what}`, async () => {
        await found(loss.more);
        await loss.begin();
        await waits(loss.cause);
        const last = a.image.volume;
        loss.end?.();
        await until('the pod runs on', () => world.tally.get('start') === 2);
        assert.ok(last && includes(world.writer?.image.volume, last));
        assert.deepEqual([world.tally.get('failover'), problems()], [undefined, []]);
      });
  }

  it('happens by itself after an orderly stop of the agent', async () => {
    await found();
    void a.stopAgent();
    await until('the copy takes over', () => world.writer === b);
  });

  it('happens by itself if the disk that is set back had handed everything over', async () => {
    await found();
    const image = a.image.copy();
    await world.clock.run(12_000);
    world.isScaledUp = false;
    await until('it is released', () => !world.lease?.spec?.holderIdentity);
    reboot(a, image);
    await world.clock.run(30_000);
    world.isScaledUp = true;
    await until('the pod runs', () => world.writer !== undefined);
  });

  it('waits for a whole group if one member accepts no loss, and follows a later choice', async () => {
    await found({ lossy: ['wal'] }, [SIM_VOLUME, 'wal']);
    a.switchOff(false);
    await waits(/not ready/, 2);
    world.lossy = undefined;
    const metadata = { annotations: { [MAX_LOSS_ANNOTATION]: '60' } };
    await world.api.patch(PERSISTENTVOLUMES, '', SIM_VOLUME, 'merge', { metadata });
    await until('the copy takes over', () => world.writer === b);
  });

  it('does not apply a command to a later loss, if the writer was back first', async () => {
    await found({ isIdle: true });
    await world.clock.run(30_000);
    a.isCutOff = true;
    await world.clock.run(30_000);
    assert.ok(world.failOver());
    a.isCutOff = false;
    await until('the pod runs on', () => world.tally.get('start') === 2);
    await world.clock.run(20_000);
    world.isIdle = false;
    world.writer?.switchOff(false);
    await waits(/not ready/);
  });

  it('does not undo a rewind that was reported done, even if a loss is accepted', async () => {
    await found({ lossy: undefined, hasPoints: true });
    const { rewinder } = a.agent!.pointParts!;
    void rewinder.take([SIM_VOLUME], { atMs: 1, cause: 'manual', version: '' });
    await world.clock.run(12_000);
    world.isRewinding = true;
    await until('the volume is released', () => !world.lease?.spec?.holderIdentity);
    a.uplinkMs = 40_000;
    let late: string[] | undefined;
    void rewinder.rewind([{ volume: SIM_VOLUME, toMs: 1 }], { atMs: 2, version: '' }).then((names) => (late = names));
    await until('the rewind is done', () => late !== undefined);
    assert.deepEqual(late, [SIM_VOLUME]);
    world.onRewound(a);
    world.isRewinding = false;
    a.switchOff(false);
    await waits(/not ready/);
    a.uplinkMs = 0;
    reboot(a);
    await until('the pod runs', () => world.writer !== undefined);
  });
});
