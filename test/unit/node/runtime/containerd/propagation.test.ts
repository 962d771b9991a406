import assert from 'node:assert/strict';
import { unsharedMountOf } from '../../../../../src/node/runtime/containerd/propagation.js';

const TABLE = [
  '20 1 8:1 / / rw,relatime - ext4 /dev/sda1 rw',
  '21 20 8:1 /k /var/lib/kubelet rw shared:4 - ext4 /dev/sda1 rw',
  '22 21 0:9 / /var/lib/kubelet/a\\040b rw master:2 - tmpfs shared:1 rw',
  '23 20 0:10 / /srv rw - tmpfs tmpfs rw',
  '24 23 0:11 / /srv rw master:1 shared:7 - tmpfs tmpfs rw',
  '',
].join('\n');

describe('mounts that go both ways', () => {
  it('need the nearest and topmost mount of their path to be shared', () => {
    const at = (path: string) => unsharedMountOf(path, TABLE);
    assert.equal(at('/var/lib/kubelet'), undefined);
    assert.equal(at('/var/lib/kubelet/pods'), undefined);
    assert.equal(at('/srv/x'), undefined);
    assert.equal(at('/var/lib/kubelet2'), '/');
    assert.equal(at('/var/lib/kubelet/a b/c'), '/var/lib/kubelet/a b');
  });
});
