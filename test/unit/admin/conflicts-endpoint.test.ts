import assert from 'node:assert/strict';
import { answerConflicts } from '../../../src/admin/conflicts-endpoint.js';
import type { KindRegistry } from '../../../src/api/schema/registry.js';
import { rfc3339 } from '../../../src/base/clock.js';
import type { MergeConflict } from '../../../src/store/replication/conflict-log.js';

describe('the conflicts of a namespace whose name was used before', () => {
  const url = new URL('https://localhost/skein/v1/conflicts/api/v1/namespaces/shop/secrets');
  const registry = { all: () => [] } as unknown as KindRegistry;
  for (const [title, path, createdMs, atMs, shown] of [
    ['hide an object of the earlier one', '', 10_000, 10_000, 0],
    ['hide it even if an absent peer changed it later', '', 10_000, 60_000, 0],
    ['hide a field of the earlier one', 'data.word', 10_000, 10_000, 0],
    ['show an object of the present one', '', 50_600, 50_600, 1],
  ] as const) {
    it(title, async () => {
      const value = path === '' ? { metadata: { creationTimestamp: rfc3339(createdMs) } } : 'secret';
      const conflict: MergeConflict = {
        metadata: {},
        object: '/secrets/shop/password',
        mergedAtMs: 90_000,
        parts: { ours: [], theirs: [] },
        conflict: { path, kept: { side: 'ours' }, dropped: [{ value, atMs, side: 'theirs' }] },
        bytes: 0,
      };
      const deps = { registry, conflicts: () => [conflict], fresh: () => Promise.resolve() };
      const count = async (start?: { atMs: number }) =>
        ((await answerConflicts(deps, url, start)) as { items: unknown[] }).items.length;
      assert.deepEqual([await count({ atMs: 50_500 }), await count()], [shown, 1]);
    });
  }
});
