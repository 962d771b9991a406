import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { mountsIn } from '../../../../../src/node/kubelet/eviction/kernel-files.js';

describe('the mounts of a container', () => {
  let folder: string;
  before(() => (folder = mkdtempSync(join(tmpdir(), 'skein-mounts-'))));
  after(() => rmSync(folder, { recursive: true }));

  it('have the paths of its manifest, in any script', () => {
    // The kernel escapes only ASCII white space and the backslash.
    const points = ['/my data', '/données/à', '/数据', '/a\u00a0-\u3000ext4'];
    const lines = points.map((point) => `30 20 0:50 / ${point.replace(' ', '\\040')} rw - nfs host:/ rw\n`);
    writeFileSync(join(folder, 'mountinfo'), lines.join(''));
    assert.deepEqual(
      mountsIn(join(folder, 'mountinfo')).map(({ point, type }) => [point, type]),
      points.map((point) => [point, 'nfs']),
    );
  });
});
