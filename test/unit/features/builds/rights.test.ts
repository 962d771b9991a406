import assert from 'node:assert/strict';
import { mkdtemp, readdir, rm, statfs, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { buildRightsIn, DEFAULT_BUILD_LIMITS, excessOf } from '../../../../src/api/skein/builds.js';
import { accountOf } from '../../../../src/cli/access/objects.js';
import { Cache } from '../../../../src/features/builds/buildah/caches.js';
import { rightsOf } from '../../../../src/features/builds/feature.js';

describe('the rights of a build', () => {
  const raised = { ...DEFAULT_BUILD_LIMITS, diskBytes: 2 ** 40 };
  const account = accountOf({ name: 'ada', right: 'deploy', namespaces: [], buildLimits: raised }, '');
  const runner = { metadata: { labels: { 'git.skein.dev/runner': 'shop' } } };
  const get = ({ name }: { name: string }) => (name === 'ada' ? account : name === 'git-shop' ? runner : undefined);
  const rights = (who: string, isAdmin = false) => {
    const call = { rest: 'node', user: { name: `system:serviceaccount:${who}`, groups: [] }, isAllowed: () => isAdmin };
    return buildRightsIn(JSON.stringify(rightsOf({ get } as never, call)));
  };

  it("are the grant's, and the least for an account that its own project can change", () => {
    assert.deepEqual(rights('skein-access:ada'), { limits: raised });
    for (const least of [
      rights('shop:ada'),
      rights('shop:runner'),
      rights('skein-access:eve'),
      buildRightsIn(undefined),
    ])
      assert.deepEqual(least, { limits: DEFAULT_BUILD_LIMITS });
    assert.deepEqual(rights('git-shop:runner'), {});
    assert.deepEqual(rights('shop:root', true), {});
  });

  it('refuse each limit that is raised', () => {
    assert.equal(excessOf(raised, rights('skein-access:ada')), undefined);
    for (const [key, flag] of Object.entries({ memoryBytes: 'memory', diskBytes: 'disk', timeoutMs: 'timeout' }))
      assert.match(
        excessOf({ ...raised, [key]: 2 ** 50 }, rights('skein-access:ada')) ?? '',
        new RegExp(`^--build-${flag} `),
      );
  });

  it("delete no other project's cache for a limit alone", async () => {
    const directory = await mkdtemp(join(tmpdir(), 'skein-caches-'));
    try {
      await writeFile(join(directory, 'other.1.ext4'), 'layers');
      const { blocks, bsize } = await statfs(directory);
      await new Cache(directory, 'own', 2 * blocks * bsize).makeRoom(0);
      assert.deepEqual(await readdir(directory), ['other.1.ext4']);
    } finally {
      await rm(directory, { recursive: true });
    }
  });
});
