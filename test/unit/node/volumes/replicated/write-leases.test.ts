import assert from 'node:assert/strict';
import { silentLogger } from '../../../../../src/base/log.js';
import { seededRandom } from '../../../../../src/base/random.js';
import { LEASES } from '../../../../../src/api/resource.js';
import type { Lease } from '../../../../../src/api/types/coordination-v1.js';
import { Informer } from '../../../../../src/client/informer.js';
import { LEASE_NAMESPACE, RENEW_MS, TAKE_MS } from '../../../../../src/node/volumes/replicated/lease-plan.js';
import { WriteLeases } from '../../../../../src/node/volumes/replicated/write-leases.js';
import { memoryReceipts } from '../../../../../src/testing/sim-receipts.js';
import { ManualClock } from '../../../../../src/testing/manual-clock.js';
import { MemoryClient } from '../../../../../src/testing/memory-client.js';

describe('the right to write to a volume', () => {
  const COPY = { term: 1, count: 7 };
  const done = () => Promise.resolve();
  let clock: ManualClock;
  let client: MemoryClient;
  let gone: string[];
  let a: WriteLeases;
  let b: WriteLeases;

  async function machine(node: string): Promise<WriteLeases> {
    const deps = { client, clock, log: silentLogger, random: seededRandom(1) };
    const leases = new Informer<Lease>(deps, LEASES, { namespace: LEASE_NAMESPACE });
    const local = () => Promise.resolve({ hasVolume: true, snapshots: [COPY] });
    const acts = { discard: done, restore: done, stopWriters: done, onRenewed: done, onReleased: done };
    const own = new WriteLeases(
      {
        ...deps,
        ...acts,
        leases,
        local,
        instance: { id: node, uptimeMs: () => 0 },
        receipts: memoryReceipts(),
        saveLineage: () => Promise.resolve(),
        isInEveryMajority: () => false,
        isRemoved: () => false,
        onFenced: () => undefined,
        ownerOf: () => undefined,
        isGone: (name) => gone.includes(name),
      },
      node,
    );
    await own.start();
    await leases.start();
    return own;
  }
  const holder = () => client.all<Lease>(LEASES)[0]?.spec?.holderIdentity;
  async function pass(ms: number): Promise<void> {
    for (let left = ms; left >= 0; left -= 500) await clock.advance(500);
  }
  async function firstIsLost(): Promise<void> {
    await pass(RENEW_MS);
    await a.stop();
    await pass(TAKE_MS);
  }

  beforeEach(async () => {
    clock = new ManualClock();
    client = new MemoryClient({ clock, random: seededRandom(1) });
    gone = [];
    [a, b] = [await machine('a'), await machine('b')];
    await a.acquire('v');
  });

  it('is held by whoever gets it while it is being given back', async () => {
    await Promise.all([a.release('v', COPY), a.acquire('v')]);
    assert.equal(holder(), 'a');
  });

  it('is asked for anew when nobody knows whether it was given back', async () => {
    const update = client.update.bind(client);
    client.update = async (...args) => {
      client.update = update;
      await update(...args);
      throw new Error('the answer was lost');
    };
    await assert.rejects(a.release('v', COPY), /lost/);
    await a.acquire('v');
    assert.equal(holder(), 'a');
  });

  it('is not given back with a snapshot from before the last pod', async () => {
    const { grants } = a;
    await a.acquire('v');
    await a.release('v', COPY, grants);
    assert.equal(holder(), 'a');
    await a.release('v', COPY, a.grants);
    assert.equal(holder(), '');
  });

  it('gets a later term than any snapshot has', async () => {
    a.surpass('v', 5);
    await pass(2 * RENEW_MS);
    assert.equal(a.holding().get('v'), 6);
  });

  it('is not given back with a snapshot that an older one would pass for', async () => {
    a.surpass('v', 5);
    await a.release('v', COPY);
    assert.equal(holder(), 'a');
  });

  it('is taken back for a later term, unless another machine has it by then', async () => {
    await a.release('v', COPY);
    await pass(0);
    a.surpass('v', 5);
    await pass(0);
    assert.equal(a.holding().get('v'), 6);
    await a.release('v', undefined);
    await b.acquire('v');
    a.surpass('v', 7);
    await pass(RENEW_MS);
    assert.equal(holder(), 'b');
  });

  it('goes to an outdated copy only when the Node of the lost holder is deleted', async () => {
    a.demand('v', { term: 2, count: 0 });
    await firstIsLost();
    await Promise.all([assert.rejects(b.acquire('v'), /older than what node a has/), pass(TAKE_MS)]);
    gone.push('a');
    await b.acquire('v');
    assert.equal(holder(), 'b');
  });

  it('goes to a copy that is up to date, and keeps from it what the former holder sends late', async () => {
    a.demand('v', COPY);
    await firstIsLost();
    let removals = 0;
    const arrive = () => b.unlessMine('v', async () => void removals++);
    await Promise.all([arrive(), b.acquire('v'), arrive()]);
    assert.deepEqual([holder(), removals], ['b', 1]);
  });
});
