import assert from 'node:assert/strict';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { seededRandom } from '../../../../../src/base/random.js';
import { parseLeaseRequest } from '../../../../../src/features/federation/lease/lease-calls.js';
import {
  leaseRegisters,
  MAX_REGISTERS,
  registerKey,
  type RegisterStore,
} from '../../../../../src/features/federation/lease/register-store.js';
import { FileRegisters } from '../../../../../src/features/federation/lease/register-files.js';
import { ManualClock } from '../../../../simulator/manual-clock.js';
import { MemoryClient } from '../../../../simulator/memory-client.js';

const renew = (epoch: number) => ({ type: 'renew', epoch, armed: true }) as const;
const take = (epoch: number, version: number) => ({ type: 'take', epoch, version }) as const;

describe('the register of an exclusive namespace', function () {
  this.timeout(120_000);
  let folder: string;
  let client: MemoryClient;
  beforeEach(async () => {
    folder = await mkdtemp(join(tmpdir(), 'skein-registers-'));
    client = new MemoryClient({ clock: new ManualClock(), random: seededRandom(1) });
  });
  afterEach(() => rm(folder, { recursive: true, force: true }));

  /** Each call is a restart of the site. */
  const stores: Record<string, () => Promise<RegisterStore>> = {
    witness: async () => {
      const store = new FileRegisters(folder);
      await store.load();
      return store;
    },
    cluster: () => Promise.resolve(leaseRegisters(client)),
  };

  for (const [site, open] of Object.entries(stores)) {
    it(`is taken only at the version that was watched, and then refuses the old home, across restarts of a ${site}`, async () => {
      const accepts = async (...call: [string, Parameters<RegisterStore['apply']>[2]]) =>
        (await (await open()).apply('key', ...call)).accepted;
      assert.ok(await accepts('a', renew(1)));
      assert.ok(await accepts('a', renew(1)));
      assert.ok(!(await accepts('b', take(2, 1))), 'it was renewed since');
      assert.ok(!(await accepts('b', take(1, 2))), 'the epoch must grow');
      assert.ok(!(await accepts('b', { type: 'remove' })));
      assert.ok(await accepts('b', take(2, 2)));
      assert.ok(!(await accepts('a', renew(1))));
      assert.ok(await accepts('a', renew(3)), 'it was handed back');
      assert.ok(await accepts('a', { type: 'remove' }));
      assert.equal((await (await open()).apply('key', 'a', { type: 'read' })).register, undefined);
    });

    it(`accepts only one of a renewal and a takeover that race at a ${site}`, async () => {
      const store = await open();
      await store.apply('key', 'a', renew(1));
      const outcomes = await Promise.all([store.apply('key', 'b', take(2, 1)), store.apply('key', 'a', renew(1))]);
      assert.equal(outcomes.filter(({ accepted }) => accepted).length, 1);
    });
  }

  it('is limited in number for each cluster', async () => {
    const store = leaseRegisters(client);
    for (let i = 0; i < MAX_REGISTERS; i++) await store.apply(`key-${i}`, 'a', renew(1));
    await assert.rejects(store.apply('more', 'a', renew(1)), { code: 403 });
    assert.ok((await store.apply('key-0', 'a', renew(1))).accepted);
    assert.ok((await store.apply('more', 'b', renew(1))).accepted);
  });

  it('keeps a witness from starting when its file is damaged', async () => {
    await writeFile(join(folder, 'key.json'), '{"register":');
    await assert.rejects(new FileRegisters(folder).load(), /key\.json is damaged/);
  });

  it('has one key for its two clusters, which no other can name', () => {
    assert.equal(registerKey('id', 'a', 'b'), registerKey('id', 'b', 'a'));
    assert.notEqual(registerKey('id', 'c', 'b'), registerKey('id', 'a', 'b'));
  });

  it('refuses malformed requests', () => {
    const operations = [
      null,
      { type: 'renew', epoch: 0 },
      { type: 'renew', epoch: 1e300 },
      { type: 'take', epoch: 2, version: -1 },
    ];
    for (const operation of operations) {
      assert.throws(() => parseLeaseRequest({ namespace: 'shop', id: 'id', peer: 'b', operation }), { code: 400 });
    }
  });
});
