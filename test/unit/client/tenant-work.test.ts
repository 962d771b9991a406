import assert from 'node:assert/strict';
import { tenantProblems } from '../../../scripts/check/tenants.mjs';
import { allRules } from '../../../src/api/problems/rules.js';
import { silentLogger } from '../../../src/base/log.js';
import { unsupervised, type Supervisor, type WorkItem } from '../../../src/client/supervisor.js';
import { sealed, TenantWork } from '../../../src/client/tenant-work.js';
import { decodeItem, encodeItem } from '../../../src/cluster/quarantine/record.js';
import { QuarantineRules } from '../../../src/cluster/quarantine/rules.js';
import { worldWith } from '../api/problems/world.js';

describe('work on the objects of all namespaces', () => {
  const pods = ['a', 'b', 'a'].map((namespace, i) => ({ metadata: { namespace, name: `p${i}` } }));
  const lists = { own: sealed(pods) };

  it('leaves out only the namespace that the watchdog has stopped, and only for a while', async () => {
    let [rules, nowMs] = [new QuarantineRules([], 0), 0];
    const items: WorkItem[] = [];
    const supervisor: Supervisor = {
      ...unsupervised,
      isQuarantined: (item) => rules.skips(item, nowMs),
      runSync: (item, work) => (items.push(item), work()),
    };
    const tenants = new TenantWork({ log: silentLogger, supervisor }, 'feature');
    const count = () => tenants.scan(lists, ({ own }) => [own.length]);
    assert.deepEqual(count(), { results: [2, 1], skipped: [] });

    const incident = { name: 'r', state: 'quarantined', cause: 'cpu', detail: '', node: 'n', sinceMs: 0 } as const;
    rules = new QuarantineRules([{ ...decodeItem(encodeItem(items[0] as WorkItem)), ...incident }], 0);
    assert.deepEqual(count(), { results: [1], skipped: ['a'] });
    const visited: string[] = [];
    await tenants.forEach(lists, new AbortController().signal, (_, name) => Promise.resolve(void visited.push(name)));
    assert.deepEqual(visited, ['b']);
    nowMs = 11 * 60_000;
    assert.deepEqual(count().skipped, []);
  });

  it("lists the other namespaces' problems when one object makes the check throw", () => {
    const objects = [
      { ...pods[0], status: { conditions: 1 } },
      { ...pods[1], status: { phase: 'Failed' } },
    ];
    const tenants = new TenantWork({ log: silentLogger }, 'problems');
    const titles = allRules()({ ...worldWith({ pods: objects }, 0), tenants }).map(({ title }) => title);
    assert.deepEqual(titles, ['Namespace a cannot be checked', 'Pod b/p1 has failed']);
  });

  it('is the only way that `npm run check` leaves to a feature', () => {
    const isRefused = (code: string) => tenantProblems('src/features/new/feature.ts', code).length > 0;
    const open = ['replica.list(PODS)', 'client.list(JOBS)', 'deps.informers.of(PODS)', 'new Informer(deps, kind)'];
    assert.deepEqual(open.filter(isRefused), open);
    const allowed = [
      ...open.map((code) => `sealed(${code})`),
      'client.list(NODES)',
      'client.list(PODS, { namespace })',
    ];
    assert.deepEqual(allowed.filter(isRefused), []);
  });
});
