import assert from 'node:assert/strict';
import { KindRegistry } from '../../../../src/api/schema/registry.js';
import { seededRandom } from '../../../../src/base/random.js';
import { tableFor } from '../../../../src/control/apiserver/tables/table.js';
import { ExtremeObjects } from '../../fuzz/extreme-objects.js';

describe('a table', () => {
  it('has a row for an object of any kind that has only a name', () => {
    const { kinds } = new ExtremeObjects(KindRegistry.load(), seededRandom(1));
    const failed = kinds.flatMap((info) => {
      const apiVersion = [info.group, info.version].filter(Boolean).join('/');
      const object = { apiVersion, kind: info.kind, metadata: { name: 'bare' } };
      try {
        assert.equal(tableFor(info, [object], { metaVersion: 'v1', includeObject: 'None', nowMs: 0 }).rows.length, 1);
        return [];
      } catch (error) {
        return `${apiVersion} ${info.kind}: ${String(error)}`;
      }
    });
    assert.deepEqual(failed, []);
  });
});
