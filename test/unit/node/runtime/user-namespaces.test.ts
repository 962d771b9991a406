import assert from 'node:assert/strict';
import { mkdir, mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { freeRange, isStateSearchable } from '../../../../src/node/runtime/containerd/user-namespaces.js';

describe('user namespaces on containerd', () => {
  it('get the first range that is free', () => {
    const first = freeRange(new Set());
    assert.equal(freeRange(new Set([undefined, first, first + 2 * 65_536])), first + 65_536);
  });

  it("are not offered when only the host's root can reach containerd's state", async () => {
    const closed = await mkdtemp(join(tmpdir(), 'state-'));
    await mkdir(join(closed, 'open'), { mode: 0o711 });
    const found = [await isStateSearchable(join(closed, 'open/socket')), await isStateSearchable('/usr/socket')];
    await rm(closed, { recursive: true });
    assert.deepEqual(found, [false, true]);
  });
});
