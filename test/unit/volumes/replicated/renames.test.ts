import assert from 'node:assert/strict';
import { mkdir, mkdtemp, readdir, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Renames } from '../../../../src/volumes/replicated/renames.js';

describe('the renames of a set of snapshots', () => {
  it('are completed by the next agent if they end halfway', async () => {
    const root = await mkdtemp(join(tmpdir(), 'skein-renames-'));
    try {
      for (const name of ['a', 'b', 'b.done/obstacle']) await mkdir(join(root, name), { recursive: true });
      const renames = new Renames(root);
      await assert.rejects(renames.all(['a', 'b'].map((name) => [join(root, name), join(root, `${name}.done`)])));
      await assert.rejects(renames.finish());
      await rm(join(root, 'b.done'), { recursive: true });
      await new Renames(root).finish();
      assert.deepEqual(await readdir(root), ['a.done', 'b.done']);
    } finally {
      await rm(root, { recursive: true });
    }
  });
});
