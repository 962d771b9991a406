import assert from 'node:assert/strict';
import type { KubeObject } from '../../../src/api/object.js';
import { silentLogger } from '../../../src/base/log.js';
import { noMetrics } from '../../../src/base/metrics.js';
import { quotaExecutor } from '../../../src/cluster/quota-guard.js';
import { StoreQuota } from '../../../src/cluster/store-quota.js';
import type { MembershipView } from '../../../src/p2p/membership-view.js';
import { keyString, type ObjectKey, type WriteExecutor } from '../../../src/store/object-store.js';
import { StoreUsage } from '../../../src/store/store-usage.js';
import { Transaction } from '../../../src/store/transaction.js';
import { ManualClock } from '../../simulator/manual-clock.js';

const MIB = 2 ** 20;
const QUOTA = 16 * MIB;
const REFUSAL = /the store quota of 16(?:\.0)? MiB is used up/;
const OWNER = { apiVersion: 'apps/v1', kind: 'ReplicaSet', name: 'web', uid: 'web', controller: true };

function stage() {
  const replica = { usage: new StoreUsage(), tombstoneBytes: 0, registry: undefined, view: undefined };
  const members = [{ id: 'a', name: 'a', liveness: 'alive', attributes: { storeQuotaBytes: QUOTA } }];
  const membership = { members: () => members, onChange: () => () => undefined } as unknown as MembershipView;
  const base = { clock: new ManualClock(), log: silentLogger, metrics: noMetrics };
  const quota = new StoreQuota(base, membership, () => replica);
  const put: WriteExecutor = (transaction, request) => {
    const { key, object } = request as { key: ObjectKey; object: KubeObject };
    return { code: 201, body: transaction.put(key, object), warnings: [] };
  };
  const execute = quotaExecutor(put, quota, () => replica);
  const create = (resource: string, namespace: string, name: string, unowned = false) => {
    const key = { group: '', resource, namespace, name };
    const object = { metadata: { name, namespace, ownerReferences: [OWNER] } };
    execute(new Transaction({ get: () => undefined, list: () => [] }, 1, 0), { verb: 'create', unowned, key, object });
    replica.usage.set(keyString(key), 7 * 1024);
  };
  return { replica, quota, create };
}

describe('the quota guard', () => {
  it('lets pods be replaced after other objects have used up the reserve', () => {
    const { replica, create } = stage();
    replica.usage.set('/secrets/apps/large', QUOTA);
    create('configmaps', 'apps', 'first', true);
    // As when an operator rewrites large objects, whose records then hold their earlier states.
    for (const namespace of ['apps', 'b', 'c', 'd']) replica.usage.set(`/secrets/${namespace}/large`, 2 * QUOTA);
    assert.throws(() => create('configmaps', 'other', 'second', true), REFUSAL);
    create('pods', 'apps', 'web');
    create('pods', 'other', 'web');
  });

  it('keeps a bounded reserve that the largest namespace cannot use', () => {
    const { replica, create } = stage();
    replica.usage.set('coordination.k8s.io/leases/greedy/large', QUOTA);
    assert.throws(() => create('secrets', 'greedy', 'new'), REFUSAL);
    replica.usage.set('coordination.k8s.io/leases/greedy/large', 2 * QUOTA);
    create('namespaces', '', 'team');
    assert.throws(() => {
      for (let i = 0; i < 1_000; i++) create('secrets', 'team', `s${i}`);
    }, REFUSAL);
    assert.equal(replica.usage.byNamespace.get('team'), QUOTA / 32);
    create('secrets', 'other', 'new');
    create('configmaps', 'team', 'of-a-controller', true);
  });

  it("bounds the pods of each namespace, and those of all, by the pods' reserve", () => {
    const { replica, create } = stage();
    replica.usage.set('/secrets/apps/large', QUOTA);
    const fill = (namespace: string) =>
      assert.throws(() => {
        for (let i = 0; i < 1_000; i++) create('pods', namespace, `web-${i}`);
      }, REFUSAL);
    fill('a');
    assert.equal(replica.usage.pods.bytes, QUOTA / 16);
    for (const namespace of 'bcdef') fill(namespace);
    assert.equal(replica.usage.pods.bytes, QUOTA / 4);
    replica.usage.set('/pods/a/web-0', 0);
    create('pods', 'a', 'replacement');
  });

  it('counts the tombstones that outgrow their share, as they do while a peer is away', () => {
    const { replica, quota, create } = stage();
    replica.usage.set('/secrets/apps/large', QUOTA / 2);
    replica.tombstoneBytes = QUOTA / 8;
    assert.equal(quota.usedBytes, replica.usage.bytes);
    replica.tombstoneBytes += QUOTA / 2;
    assert.throws(() => create('configmaps', 'apps', 'new'), REFUSAL);
    assert.match(quota.warnings().StoreQuotaExceeded?.[0] ?? '', /Tombstones take 8\.0 MiB more.*absent peers/);
    create('pods', 'apps', 'web');
    replica.tombstoneBytes = QUOTA / 8;
    create('configmaps', 'apps', 'new');
  });
});
