import assert from 'node:assert/strict';
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { silentLogger } from '../../../../../src/base/log.js';
import { SavedPaths } from '../../../../../src/node/network/paths/saved-paths.js';

describe('the saved paths', () => {
  it('name a legacy agent as earlier releases do', async () => {
    const directory = await mkdtemp(join(tmpdir(), 'skein-paths-'));
    try {
      const file = join(directory, 'paths.json');
      const saved = { node: 'b', id: 'id', says: 'legacy', path: 'direct', mtu: 1500, endpoint: undefined } as const;
      await new SavedPaths(file, silentLogger).save([saved]);
      assert.match(await readFile(file, 'utf8'), /"says":"released"/);
      assert.deepEqual((await new SavedPaths(file, silentLogger).load()).get('b'), saved);
    } finally {
      await rm(directory, { recursive: true });
    }
  });
});
