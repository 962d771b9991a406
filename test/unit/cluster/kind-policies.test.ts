import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { KindRegistry } from '../../../src/api/schema/registry.js';
import { createKindPolicies } from '../../../src/cluster/kind-policies.js';
import { GENERIC_LAYOUT } from '../../../src/store/crdt/shape.js';

/** Computed in the same way by a build that serves Kubernetes 1.32. */
const RELEASED_LAYOUTS = '6de4e098627cfb2fd73ffc617d845a21ea45888efbd62a8616b3363aa4024285';

describe('merge layouts of the built-in kinds', () => {
  it('are those that released builds use', () => {
    const registry = KindRegistry.load();
    const policies = createKindPolicies(registry);
    const lines = registry.all().flatMap(({ group, resource }) => {
      const { layout } = policies.policyOf(group, resource);
      if (layout === GENERIC_LAYOUT) return [];
      return `${group}/${resource} ${JSON.stringify(layout, (_key, value: unknown) => (value instanceof Map ? [...value] : value))}`;
    });
    assert.equal(createHash('sha256').update(lines.toSorted().join('\n')).digest('hex'), RELEASED_LAYOUTS);
  });
});
