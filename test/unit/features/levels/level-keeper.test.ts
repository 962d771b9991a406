import assert from 'node:assert/strict';
import { PREVIOUS_RELEASE } from '../../../../src/api/previous-release.js';
import { CONFIGMAPS, NODES, type ResourceRef } from '../../../../src/api/resource.js';
import { LEVEL_NAME, LEVEL_NAMESPACE, levelRecordIn, ROLLBACK_MS } from '../../../../src/api/skein/cluster-level.js';
import { raiseLevel, type LevelRaise } from '../../../../src/cluster/level-raise.js';
import type { Client } from '../../../../src/client/client.js';
import { repeatMigrations } from '../../../../src/client/cluster-level.js';
import { LevelKeeper, type LevelKeeperDeps } from '../../../../src/features/levels/level-keeper.js';
import { planLevel } from '../../../../src/features/levels/level-plan.js';
import type { Migration } from '../../../../src/migrations/migration.js';
import { MIGRATIONS } from '../../../../src/migrations/table.js';
import { packageVersion } from '../../../../src/platform/host/package-version.js';
import { FORMATS } from '../../../../src/api/formats.js';
import type { ObjectKey, WriteTransaction } from '../../../../src/store/object-store.js';
import type { PeerRegistry } from '../../../../src/store/replication/peer-registry.js';
import { clusterWithWorkers } from '../workers/setup.js';

const [OLD, NEW] = [FORMATS.newest - 1, FORMATS.newest];

/** Gives every ConfigMap of the namespace `other` the key `name`. */
const marking = (number: number, name: string, level: number): Migration => ({
  number,
  name,
  level,
  load: async () => ({
    objects: {
      reads: [{ resource: CONFIGMAPS, namespace: 'other' }],
      plan: (objects) =>
        objects(CONFIGMAPS)
          .filter(({ data }) => !data?.[name])
          .map((one) => ({
            verb: 'update',
            resource: CONFIGMAPS,
            object: { ...one, data: { ...one.data, [name]: 'x' } },
          })),
    },
  }),
});

/** Three upgraded peers and two upgraded workers, at the level before. */
async function upgraded(migrations = [marking(1, 'early', OLD), marking(2, 'late', NEW)], isNew = false) {
  const cluster = await clusterWithWorkers();
  const { client, store } = cluster;
  const epoch = { n: 1, leader: 'a' };
  const peers = ['a', 'b', 'c'].map((id) => ({ id, name: id, newest: NEW }));
  const replica = {
    registry: { metadata: { resourceVersion: '1' }, epoch, peers, level: isNew ? NEW : OLD } as PeerRegistry,
    view: { voters: ['a', 'b', 'c'] },
    get: (key: ObjectKey) => store.get(key),
    list: (resource: ResourceRef) => store.list(resource),
    write: async (_: string, request: LevelRaise) => {
      const transaction = {
        get: () => replica.registry,
        put: (_key: unknown, next: PeerRegistry) => (replica.registry = next),
      };
      const standing = { self: 'a', epoch, voters: replica.view.voters, majorityRevision: 1 };
      return raiseLevel(transaction as unknown as WriteTransaction, standing, request.raiseLevel);
    },
  };
  const runs = (name: string, release: string) =>
    client.patch(
      NODES,
      '',
      name,
      'merge',
      { status: { nodeInfo: { kubeletVersion: `v1.36.4+skein.${release}` } } },
      { subresource: 'status' },
    );
  for (const name of ['w1', 'w2']) await runs(name, packageVersion());
  for (const name of ['one', 'two']) await cluster.create(CONFIGMAPS, name, {}, 'other');
  const keeper = new LevelKeeper({ ...cluster, replica, migrations, isNew } as unknown as LevelKeeperDeps);
  return {
    ...cluster,
    replica,
    keeper,
    runs,
    advance: (through: Client = client) => keeper.advance(through),
    marks: async () =>
      (await client.list(CONFIGMAPS, { namespace: 'other' })).items.map(({ data }) =>
        Object.keys(data ?? {})
          .sort()
          .join(),
      ),
    record: async () => levelRecordIn(await client.get(CONFIGMAPS, LEVEL_NAMESPACE, LEVEL_NAME)),
  };
}

describe("a cluster's level", () => {
  it('migrates at once what the release before can read, and the rest when the time for a rollback has passed', async () => {
    const { advance, marks, clock, keeper, replica, record } = await upgraded();
    assert.equal(keeper.isBehind, true);
    assert.equal(await advance(), false);
    assert.equal(keeper.isBehind, false);
    assert.equal(
      Math.round((Date.parse(keeper.progress?.rollbackUntil ?? '') - clock.nowMs()) / 1000),
      ROLLBACK_MS / 1000,
    );
    await clock.advance(ROLLBACK_MS - 2_000);
    assert.equal(await advance(), false);
    assert.deepEqual([await marks(), replica.registry.level, (await record()).level], [['early', 'early'], OLD, OLD]);
    await clock.advance(2_000);
    assert.equal(await advance(), true);
    assert.deepEqual(
      [await marks(), replica.registry.level, (await record()).level],
      [['early,late', 'early,late'], NEW, NEW],
    );
    assert.equal(keeper.progress, undefined);
  });

  it('waits for a worker or a peer that went back, and then gives the whole time again', async () => {
    const { advance, clock, keeper, replica, runs } = await upgraded();
    await advance();
    const { registry } = replica;
    await runs('w2', PREVIOUS_RELEASE);
    replica.registry = { ...registry, peers: [{ id: 'a', name: 'a', newest: OLD }, ...registry.peers.slice(1)] };
    await clock.advance(2 * ROLLBACK_MS);
    await advance();
    assert.deepEqual([keeper.progress?.waitingFor, keeper.progress?.rollbackUntil], [['a', 'w2'], undefined]);
    await runs('w2', packageVersion());
    replica.registry = registry;
    assert.equal(await advance(), false);
    assert.ok(Date.parse(keeper.progress?.rollbackUntil ?? '') > clock.nowMs() + ROLLBACK_MS - 2_000);
  });

  it('changes nothing without a majority', async () => {
    const { advance, marks, replica } = await upgraded();
    replica.view.voters = ['a'];
    assert.equal(await advance(), false);
    assert.deepEqual(await marks(), ['', '']);
  });

  it('reaches the same end after a kill before or after any write, and never says a level too early', async () => {
    let kills = 0;
    for (let fatal = 1, wasKilled = true; wasKilled; fatal++) {
      const { advance, marks, clock, client, record } = await upgraded();
      let steps = 0;
      const step = () => assert.ok(++steps < fatal, 'killed');
      const dying = new Proxy(client, {
        get: (target, method: 'create') =>
          !['create', 'update'].includes(method)
            ? target[method].bind(target)
            : async (...args: Parameters<Client['create']>) => {
                step();
                await target[method](...args);
                step();
              },
      });
      const whole = async (through?: Client) => {
        await advance(through);
        await clock.advance(ROLLBACK_MS);
        return advance(through);
      };
      wasKilled = await whole(dying).then(
        () => false,
        () => true,
      );
      kills += Number(wasKilled);
      if ((await record().catch(() => undefined))?.level === NEW)
        assert.deepEqual(await marks(), ['early,late', 'early,late']);
      assert.equal(await whole(), true);
      assert.deepEqual([await marks(), (await record()).level], [['early,late', 'early,late'], NEW]);
    }
    assert.equal(kills, 16);
  });

  it('says which migration fails, and goes on when it works', async () => {
    let isBroken = true;
    const early = marking(1, 'early', OLD);
    const load = () => (isBroken ? Promise.reject(new Error('no room')) : early.load());
    const { advance, keeper, marks } = await upgraded([{ ...early, load }]);
    await assert.rejects(advance());
    assert.equal(keeper.progress?.failure, 'migration 1 (early): no room');
    isBroken = false;
    await advance();
    assert.deepEqual([keeper.progress?.failure, await marks()], [undefined, ['early', 'early']]);
  });

  it('loads no migration in a new cluster, until a restore brings objects', async () => {
    const { advance, marks, keeper, client, record } = await upgraded(undefined, true);
    assert.equal(await advance(), true);
    assert.deepEqual([await marks(), (await record()).level, keeper.progress], [['', ''], NEW, undefined]);
    await repeatMigrations(client);
    assert.equal((await record()).level, NEW);
    assert.equal(await advance(), true);
    assert.deepEqual(await marks(), ['early,late', 'early,late']);
  });

  it('rises to that of the previous release without waiting, for older data', () => {
    const facts = { nowMs: 0, record: { level: 1, migration: 0 }, format: 1, newest: 4, previous: 3, migrations: [] };
    assert.deepEqual(planLevel({ ...facts, waitingFor: () => [] }), { do: 'raise', format: 3 });
    assert.deepEqual(planLevel({ ...facts, waitingFor: () => ['a'] }), { do: 'wait' });
  });

  it('has a table in the order of numbers and of levels, whose rows all load', async () => {
    for (const [index, { number, level, load }] of MIGRATIONS.entries()) {
      const before = MIGRATIONS[index - 1];
      assert.ok(
        number > (before?.number ?? 0) && level >= (before?.level ?? 1) && level <= FORMATS.newest,
        `${number}`,
      );
      const { objects, machine } = await load();
      assert.ok(objects ?? machine, `${number}`);
    }
  });
});
