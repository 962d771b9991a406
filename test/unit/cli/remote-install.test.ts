import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { appendFile, mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { INSTALL } from '../../../src/cli/remote-install/scripts.js';
import { sumOf } from '../../../src/installation/program.js';

describe('the script of `skein install --ssh`', () => {
  let folder: string;
  beforeEach(async () => void (folder = await mkdtemp(join(tmpdir(), 'skein-remote-'))));
  afterEach(() => rm(folder, { recursive: true }));

  it('runs an archive only if it is the one that was sent', async () => {
    const [archive, mark] = [join(folder, 'release'), join(folder, 'ran')];
    await mkdir(join(folder, 'skein/bin'), { recursive: true });
    // Its failure ends the script.
    await writeFile(join(folder, 'skein/bin/node'), `#!/bin/sh\ntouch ${mark}; exit 7\n`, { mode: 0o755 });
    assert.equal(spawnSync('tar', ['-czf', archive, '-C', folder, 'skein']).status, 0);
    const hash = await sumOf(archive);
    const install = () => spawnSync('sh', ['-c', INSTALL, 'sh', folder, hash, 'cluster'], { encoding: 'utf8' });
    assert.deepEqual([install().status, existsSync(mark)], [7, true]);

    await Promise.all([rm(mark), appendFile(archive, '\0')]);
    assert.match(install().stderr, /did not arrive as it was sent: nothing was installed/);
    assert.ok(!existsSync(mark));
  });
});
