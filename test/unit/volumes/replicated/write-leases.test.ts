import assert from 'node:assert/strict';
import { IMPOSSIBLE } from '../../../../src/base/impossible.js';
import { silentLogger } from '../../../../src/base/log.js';
import { seededRandom } from '../../../../src/base/random.js';
import { forbidden, serviceUnavailable } from '../../../../src/api/errors.js';
import { LEASES } from '../../../../src/api/resource.js';
import type { Lease } from '../../../../src/api/types/coordination-v1.js';
import { UnreachableError } from '../../../../src/client/http-connection.js';
import { Informer } from '../../../../src/client/informer.js';
import {
  INSTANCE,
  LEASE_NAMESPACE,
  VOLUME_RENEW_MS,
  renewedAtOf,
  VOLUME_FENCE_MS,
  VOLUME_TAKEOVER_MS,
} from '../../../../src/volumes/replicated/lease-plan.js';
import type { Receipt } from '../../../../src/volumes/replicated/receipts.js';
import { WriteLeases, type WriteLeasesDeps } from '../../../../src/volumes/replicated/write-leases.js';
import { memoryReceipts } from '../../../simulator/sim-receipts.js';
import { ManualClock } from '../../../simulator/manual-clock.js';
import { MemoryClient } from '../../../simulator/memory-client.js';

describe('the right to write to a volume', () => {
  const COPY = { term: 1, count: 7 };
  const done = () => Promise.resolve();
  let clock: ManualClock;
  let client: MemoryClient;
  let gone: string[];
  let peers: string[];
  let diskOfA: Map<string, Receipt>;
  /** What each boot has told its guard last. */
  const deadlines = new Map<string, number>();
  let stopped: string[];
  const frozen = new Set<string>();
  let hasMajority: boolean;
  let failovers: string[];
  let a: WriteLeases;
  let b: WriteLeases;

  async function machine(
    node: string,
    boot = node,
    disk = new Map<string, Receipt>(),
    uptimeMs = 0,
    overrides: Partial<WriteLeasesDeps> = {},
  ): Promise<WriteLeases> {
    const deps = { client, clock, log: silentLogger, random: seededRandom(1) };
    const leases = new Informer(deps, LEASES, { namespace: LEASE_NAMESPACE });
    const local = () => Promise.resolve({ hasVolume: true, snapshots: [COPY], mayLoseWrites: true });
    const acts = {
      discard: done,
      restore: done,
      stopWriters: async () => {
        stopped.push(boot);
        frozen.delete(boot);
      },
      pauseWriters: async () => void frozen.add(boot),
      pausedVolumes: async () => (frozen.has(boot) ? ['v'] : []),
      onPaused: () => undefined,
      hasMajority: () => hasMajority,
      onReleased: done,
    };
    const own = new WriteLeases(
      {
        ...deps,
        ...acts,
        leases,
        local,
        instance: { id: boot, uptimeMs: () => uptimeMs },
        onRenewed: async (_, forMs) => {
          deadlines.set(boot, forMs);
          frozen.delete(boot);
        },
        ensureDeadline: (_, forMs) => {
          if (deadlines.get(boot) === Infinity) deadlines.set(boot, forMs);
          return Promise.resolve();
        },
        receipts: memoryReceipts(disk),
        saveLineage: () => Promise.resolve(),
        isInEveryMajority: () => peers.length <= 2 && peers.includes(node),
        isRemoved: (name) => !peers.includes(name),
        onFenced: () => undefined,
        onFailedOver: (_, from) => failovers.push(`${from} to ${node}`),
        level: { current: 2 },
        ownerOf: () => undefined,
        isGone: (name) => gone.includes(name),
        ...overrides,
      },
      node,
    );
    await own.start();
    await leases.start();
    return own;
  }
  const holder = () => client.all(LEASES)[0]?.spec?.holderIdentity;
  async function pass(ms: number): Promise<void> {
    for (let left = ms; left >= 0; left -= 500) await clock.advance(500);
  }
  async function firstIsLost(): Promise<void> {
    await pass(VOLUME_RENEW_MS);
    await a.stop();
    await pass(VOLUME_TAKEOVER_MS);
  }

  beforeEach(async () => {
    clock = new ManualClock();
    client = new MemoryClient({ clock, random: seededRandom(1) });
    gone = [];
    stopped = [];
    frozen.clear();
    hasMajority = true;
    failovers = [];
    peers = ['a', 'b', 'c'];
    diskOfA = new Map();
    [a, b] = [await machine('a', 'a', diskOfA), await machine('b')];
    await a.acquire('v');
  });

  it('is held by whoever gets it while it is being given back', async () => {
    await Promise.all([a.release('v', COPY), a.acquire('v')]);
    assert.equal(holder(), 'a');
  });

  /** Replaces the agent of the holder, which goes on with the Lease. */
  async function restartWith(overrides: Partial<WriteLeasesDeps>): Promise<void> {
    await a.stop();
    a = await machine('a', 'a', diskOfA, 0, overrides);
    await pass(VOLUME_RENEW_MS);
  }

  for (const isKillable of [true, false]) {
    it(`ends at an impossible event, with writers that ${isKillable ? 'are killed' : 'survive, frozen'}`, async () => {
      const errors: string[] = [];
      const reports: unknown[] = [];
      const atKill: unknown[] = [];
      let isStale = false;
      await restartWith({
        log: { ...silentLogger, error: (message) => errors.push(message) },
        mayBeQuiet: () => true,
        liveness: {
          bootingMs: () => 0,
          heard: () => undefined,
          look: () => undefined,
          lookFor: () => undefined,
          prove: (_volume, _lease, sinceMs) => Promise.resolve(isStale ? sinceMs - 60_000 : clock.monotonicMs()),
        },
        stopWriters: () => {
          isStale = false;
          atKill.push([deadlines.get('a'), a.holding().has('v')]);
          return isKillable ? done() : Promise.reject(new Error('they do not exit'));
        },
      });
      const report = (error: unknown) => reports.push(error);
      process.on('impossible', report);
      isStale = true;
      await pass(VOLUME_RENEW_MS).finally(() => process.off('impossible', report));
      assert.match(reports.join(), /^Error: impossible: a proof from before the last write in the state writing/);
      assert.deepEqual([errors[0], atKill], [IMPOSSIBLE, [[0, false]]]);
      // It is adopted again.
      await pass(VOLUME_RENEW_MS);
      assert.deepEqual([a.holding().has('v'), reports.length], [true, 1]);
    });
  }

  it('kills writers that cannot be frozen until that succeeds, and only once', async () => {
    let kills = 0;
    await restartWith({
      pauseWriters: () => Promise.reject(new Error('no guard')),
      stopWriters: () => (++kills < 3 ? Promise.reject(new Error('they do not exit')) : done()),
    });
    const update = client.update.bind(client);
    client.update = () => Promise.reject(serviceUnavailable('no majority'));
    await pass(2 * VOLUME_FENCE_MS);
    assert.deepEqual([kills, a.holding().has('v')], [3, false]);
    client.update = update;
    await pass(VOLUME_RENEW_MS);
    assert.ok(a.holding().has('v'));
  });

  it('stays lost when an abandonment fails while its writers are killed for that loss', async () => {
    const killed = Promise.withResolvers<void>();
    const abandoned = Promise.withResolvers<void>();
    await restartWith({ stopWriters: () => killed.promise });
    await a.record('v', { term: a.holding().get('v') ?? 0, count: 1 });
    const failed = assert.rejects(
      a.abandon('v', () => abandoned.promise),
      /do not exit/,
    );
    await client.patch(LEASES, LEASE_NAMESPACE, 'volume-v', 'merge', { spec: { holderIdentity: 'b' } });
    await pass(VOLUME_RENEW_MS);
    abandoned.reject(new Error('they do not exit'));
    await failed;
    assert.equal(a.holding().has('v'), false);
    killed.resolve();
  });

  it('is abandoned at the second try, without a renewal, if the first got no answer', async () => {
    await a.record('v', { term: a.holding().get('v') ?? 0, count: 1 });
    client.failNext({ verb: 'update', error: new Error('timeout') });
    await assert.rejects(a.abandon('v'), /timeout/);
    assert.deepEqual([await a.abandon('v'), holder()], [true, '']);
  });

  for (const error of [
    new Error('the answer was lost'),
    new UnreachableError('peer', 'ECONNRESET', 'the connection was lost', undefined),
  ]) {
    const loseNextAnswer = () => {
      const update = client.update.bind(client);
      client.update = async (...args) => {
        client.update = update;
        await update(...args);
        throw error;
      };
    };

    it(`is asked for anew when nobody knows whether it was given back, since ${error.message}`, async () => {
      loseNextAnswer();
      await assert.rejects(a.release('v', COPY), /lost/);
      await a.acquire('v');
      assert.equal(holder(), 'a');
    });

    it(`keeps its writers after a renewal that took effect although ${error.message}`, async () => {
      loseNextAnswer();
      await pass(VOLUME_TAKEOVER_MS);
      assert.deepEqual([stopped, [...frozen], a.holding().has('v')], [[], [], true]);
    });
  }

  it('is not given back with a snapshot from before the last pod', async () => {
    const { grants } = a;
    await a.acquire('v');
    await a.release('v', COPY, grants);
    assert.equal(holder(), 'a');
    await a.release('v', COPY, a.grants);
    assert.equal(holder(), '');
  });

  it('gets a later term than any snapshot has', async () => {
    a.raiseTerm('v', 5);
    await pass(2 * VOLUME_RENEW_MS);
    assert.equal(a.holding().get('v'), 6);
  });

  it('is not given back with a snapshot that an older one would pass for', async () => {
    a.raiseTerm('v', 5);
    await a.release('v', COPY);
    assert.equal(holder(), 'a');
  });

  it('is taken back for a later term, unless another machine has it by then', async () => {
    await a.release('v', COPY);
    await pass(0);
    a.raiseTerm('v', 5);
    await pass(0);
    assert.equal(a.holding().get('v'), 6);
    await a.release('v', undefined);
    await b.acquire('v');
    a.raiseTerm('v', 7);
    await pass(VOLUME_RENEW_MS);
    assert.equal(holder(), 'b');
  });

  it('goes to an outdated copy only when the Node of the lost holder is deleted', async () => {
    a.setMinSnapshot('v', { term: 2, count: 0 });
    await firstIsLost();
    await Promise.all([assert.rejects(b.acquire('v'), /older than what node a has/), pass(VOLUME_TAKEOVER_MS)]);
    gone.push('a');
    await b.acquire('v');
    assert.equal(holder(), 'b');
  });

  it('goes to a copy that is up to date, and keeps from it what the former holder sends late', async () => {
    a.setMinSnapshot('v', COPY);
    await firstIsLost();
    let removals = 0;
    const arrive = () =>
      b.unlessMine(['v'], async () => {
        removals++;
      });
    await Promise.all([arrive(), b.acquire('v'), arrive()]);
    assert.deepEqual([holder(), removals], ['b', 1]);
  });

  it('reports a failover', async () => {
    await firstIsLost();
    await b.acquire('v');
    assert.deepEqual(failovers, ['a to b']);
  });

  it('reports no failover when it is handed over with the final copy', async () => {
    await a.release('v', COPY);
    await pass(500);
    await b.acquire('v');
    assert.deepEqual([holder(), failovers], ['b', []]);
  });

  const lease = () => client.all(LEASES)[0] as Lease;
  const refused = (one: WriteLeases, why: RegExp) =>
    Promise.all([assert.rejects(one.acquire('v'), why), pass(VOLUME_TAKEOVER_MS)]);

  it('goes on without a wait after a restart of the agent, and after a reboot', async () => {
    await a.stop();
    const restarted = await machine('a', 'a', diskOfA);
    await restarted.acquire('v');
    await restarted.stop();
    const rebooted = await machine('a', 'second boot', diskOfA, VOLUME_TAKEOVER_MS);
    await rebooted.acquire('v');
    assert.deepEqual([restarted.holding().get('v'), rebooted.holding().get('v')], [2, 3]);
  });

  it('is not taken for given back while an earlier boot holds it', async () => {
    await a.stop();
    const rebooted = await machine('a', 'second boot');
    await assert.rejects(rebooted.release('v', undefined), /an earlier boot of node a still holds/);
    await pass(VOLUME_TAKEOVER_MS);
    await rebooted.resume('v');
    await rebooted.release('v', undefined);
    assert.equal(holder(), '');
  });

  it('stays with the original beside a clone, also one that has the same boot id', async () => {
    const image = new Map(diskOfA);
    await pass(VOLUME_RENEW_MS);
    for (const boot of ['clone', 'a'])
      await refused(await machine('a', boot, new Map(image), VOLUME_TAKEOVER_MS), /a clone of node a/);
    assert.equal(a.holding().get('v'), 2);
  });

  it('is adopted by any boot of its holder if it names no instance', async () => {
    await a.stop();
    await client.patch(LEASES, LEASE_NAMESPACE, 'volume-v', 'merge', {
      metadata: { annotations: { [INSTANCE]: null } },
    });
    const next = await machine('a', 'second boot');
    await next.acquire('v');
    assert.equal(next.holding().get('v'), 2);
  });

  it('stays with its frozen writers when all machines were apart, although its holder rejoins last', async () => {
    const update = client.update.bind(client);
    client.update = (resource, object) =>
      (object as Lease).spec?.holderIdentity === 'a'
        ? Promise.reject(serviceUnavailable('no majority'))
        : update(resource, object);
    hasMajority = false;
    await pass(30_000);
    assert.deepEqual([...frozen], ['a']);
    hasMajority = true;
    const attempt = assert.rejects(b.acquire('v'), /node a holds it/);
    await pass(5_000);
    client.update = update;
    await Promise.all([attempt, pass(5_000)]);
    assert.deepEqual([holder(), [...frozen], stopped], ['a', [], []]);
  });

  describe('with writers that were frozen while no agent ran', () => {
    beforeEach(async () => {
      await firstIsLost();
      frozen.add('a');
    });
    async function afterRestart() {
      await machine('a', 'a', diskOfA);
      await pass(5_000);
      return { frozen: [...frozen], stopped };
    }

    it('thaws them if nobody took it', async () => {
      assert.deepEqual(await afterRestart(), { frozen: [], stopped: [] });
    });

    it('kills them if another node took it', async () => {
      await b.acquire('v');
      assert.deepEqual(await afterRestart(), { frozen: [], stopped: ['a'] });
    });

    it('kills them if its Lease was deleted', async () => {
      await client.delete(LEASES, LEASE_NAMESPACE, 'volume-v');
      assert.deepEqual(await afterRestart(), { frozen: [], stopped: ['a'] });
    });

    it('kills them on a worker that may no longer read its Lease', async () => {
      await client.delete(LEASES, LEASE_NAMESPACE, 'volume-v');
      client.get = () => Promise.reject(forbidden(LEASES, 'volume-v', 'it is not for this node'));
      assert.deepEqual(await afterRestart(), { frozen: [], stopped: ['a'] });
    });

    it('kills them before it is taken back', async () => {
      await b.acquire('v');
      await b.release('v', undefined);
      await (await machine('a', 'a', diskOfA)).acquire('v');
      assert.deepEqual(stopped, ['a']);
    });
  });

  describe('with two peers', () => {
    beforeEach(async () => {
      peers = ['a', 'b'];
      await pass(VOLUME_RENEW_MS);
      client.failNext({ verb: 'update', times: Infinity, error: serviceUnavailable('no majority') });
      await pass(2 * VOLUME_TAKEOVER_MS);
    });

    it('lasts without a majority, also through a restart of the agent', async () => {
      await a.stop();
      await (await machine('a', 'a', diskOfA)).acquire('v');
      assert.equal(deadlines.get('a'), Infinity);
    });

    it('is not taken after a third peer has joined unnoticed', async () => {
      await a.stop();
      peers = ['a', 'b', 'c'];
      await refused(b, /keeps it without a majority/);
    });

    it('gets a deadline when the agent ends because its peer was removed', async () => {
      peers = ['b'];
      await a.stop();
      // The other peer counts from the last renewal, however late this one learns of its removal.
      assert.equal(deadlines.get('a'), Math.max(0, VOLUME_FENCE_MS - (clock.nowMs() - renewedAtOf(lease()))));
    });

    it('stops writers that outlived their agent when a restored cluster has given the volume away', async () => {
      await a.stop();
      assert.equal(deadlines.get('a'), Infinity);
      await client.patch(LEASES, LEASE_NAMESPACE, 'volume-v', 'merge', { spec: { holderIdentity: 'b' } });
      await machine('a', 'a', diskOfA);
      await pass(0);
      assert.deepEqual(stopped, ['a']);
    });

    it('gets a deadline from an agent that has lost its receipt and is no longer a peer', async () => {
      await a.stop();
      peers = ['b'];
      await machine('a', 'a', new Map());
      await pass(0);
      assert.equal(deadlines.get('a'), VOLUME_FENCE_MS);
    });
  });

  it('goes to the other of two peers when its holder is removed by force', async () => {
    peers = ['a', 'b'];
    await firstIsLost();
    peers = ['b'];
    await b.acquire('v');
    assert.equal(holder(), 'b');
  });
});
