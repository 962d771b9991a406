import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { appendFile, mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { INSTALL, PROBE } from '../../../src/cli/remote-install/scripts.js';
import { Ssh } from '../../../src/cli/remote-install/ssh.js';
import type { CliContext } from '../../../src/cli/context.js';
import { sumOf } from '../../../src/installation/program.js';

describe('the script of `skein install --ssh`', () => {
  let folder: string;
  beforeEach(async () => void (folder = await mkdtemp(join(tmpdir(), 'skein-remote-'))));
  afterEach(() => rm(folder, { recursive: true }));

  async function withProgram(name: string, script: string) {
    await writeFile(join(folder, name), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
    return { PATH: `${folder}:${process.env['PATH']}` };
  }

  it('tells a 32-bit system from its 64-bit kernel, as install.sh does', async () => {
    await withProgram('mktemp', 'echo directory');
    const options = { env: await withProgram('getconf', 'echo 32'), encoding: 'utf8' } as const;
    assert.match(spawnSync('sh', ['-c', PROBE], options).stdout, /^skein-probe Linux 32-bit-\w+ /);
    assert.match(spawnSync('sh', ['packaging/install.sh'], options).stderr, /install its 64-bit image/);
  });

  it('shows what a login that is turned off has printed', async () => {
    let said = '';
    const env = await withProgram('ssh', 'echo Please login as the user debian; echo skein-file; echo key; exit 142');
    const context = { env, stderr: { write: (text: string) => (said += text) } } as unknown as CliContext;
    await assert.rejects(new Ssh('root@one', folder, context).read(PROBE), /fix the cause above/);
    assert.equal(said, 'Please login as the user debian\n');
  });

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
