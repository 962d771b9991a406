import assert from 'node:assert/strict';
import { copyRecordFor, readCopyRecord } from '../../../../src/api/backups/copy-record.js';
import type { ConfigMap } from '../../../../src/api/types/core-v1.js';

describe('the record of a restored copy', () => {
  const paths = [{ claim: 'path-db', path: '/srv/db' }];
  /** Restores a project from each of these namespaces to the next. Only the first has a path of a machine. */
  function after(...line: string[]) {
    let record: ConfigMap = { kind: 'ConfigMap', metadata: { name: 'shop.machines' } };
    for (const [at, to] of line.slice(1).entries())
      record = copyRecordFor([record], { from: line[at]!, to }, at === 0 ? paths : []) ?? assert.fail('no record');
    return readCopyRecord(record);
  }

  it('stays apart from the first original when it replaces an earlier copy', () => {
    assert.deepEqual(after('shop', 'a', 'b'), { originals: ['shop', 'a'], paths });
    assert.deepEqual(after('shop', 'a', 'b', 'a'), { originals: ['shop'], paths });
  });

  it('keeps its data in the claims when it replaces the original', () => {
    assert.deepEqual(after('shop', 'a', 'shop'), { originals: [], paths });
  });
});
