import assert from 'node:assert/strict';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { CsiPaths } from '../../../src/volumes/csi/csi-paths.js';

describe('the places of a CSI volume', () => {
  let root: string;
  before(async () => (root = await mkdtemp(join(tmpdir(), 'csi-paths-'))));
  after(() => rm(root, { recursive: true }));

  it('do not include an inline volume of the same name', async () => {
    const paths = new CsiPaths(root);
    const [own, inline] = [paths.target('a', 'pv'), paths.target('b', 'pv')];
    const note = { driverName: 'disks', specVolID: 'pv' };
    await paths.note(own, { ...note, volumeHandle: 'disk-1', volumeLifecycleMode: 'Persistent' });
    await paths.note(inline, { ...note, volumeHandle: 'csi-0', volumeLifecycleMode: 'Ephemeral' });
    const isPlace = await paths.isPlaceOf({ driver: 'disks', handle: 'disk-1', name: 'pv' });
    const staging = paths.staging('disks', 'disk-1');
    assert.deepEqual([inline, staging, own].filter(isPlace), [staging, own]);
  });
});
