import assert from 'node:assert/strict';
import { mkdir, mkdtemp, readdir, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { systemClock } from '../../../../../src/base/clock.js';
import { GatedStarts } from '../../../../../src/node/runtime/docker/gated-starts.js';
import { containerName, isGeneratedName } from '../../../../../src/node/runtime/docker/labels.js';

describe('the labels that a Docker container inherits from its image', () => {
  it("cannot name a directory outside the runtime's own", async () => {
    const [root, name] = [await mkdtemp(join(tmpdir(), 'skein-labels-')), 'a'.repeat(16)];
    try {
      for (const path of [name, `starts/${name}`]) await mkdir(join(root, path), { recursive: true });
      const starts = new GatedStarts(join(root, 'starts'), systemClock);
      for (const path of [name, `starts/../${name}`, 'starts', `starts/${name}`])
        await starts.remove(`${root}/${path}`);
      await assert.rejects(starts.open(join(root, name)), { code: 'ERR_RUN_CONTAINER' });
      assert.deepEqual((await readdir(root, { recursive: true })).sort(), [name, 'starts']);
    } finally {
      await rm(root, { recursive: true });
    }
  });

  it("do not make the step of a build one of the runtime's containers", () => {
    const own = containerName('node', 'web', { namespace: 'a', name: 'b', uid: 'c' }, 0);
    assert.deepEqual(['/eager_turing', 'eager_turing3', `/${own}`].map(isGeneratedName), [true, true, false]);
  });
});
