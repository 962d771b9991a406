/** Mounts below the directories of pods (needs root): whatever a killed agent left mounted, the data behind it stays. */
import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { existsSync } from 'node:fs';
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { removeTree, unmountBelow } from '../../../src/platform/host/mounts.js';

(process.getuid?.() === 0 ? describe : describe.skip)('mounts below a pod (needs root)', () => {
  let directory = '';
  const data = () => join(directory, 'data');
  const pod = () => join(directory, 'pod of\tsomebody');

  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), 'skein-mounts-'));
    for (const path of [data(), join(pod(), 'mount'), join(pod(), 'files')]) await mkdir(path, { recursive: true });
    await writeFile(join(data(), 'row'), 'kept');
  });
  afterEach(async () => {
    await unmountBelow(directory);
    await rm(directory, { recursive: true, force: true });
  });

  it('are undone, one on the other, before the directory goes', async () => {
    const point = join(pod(), 'mount');
    execFileSync('mount', ['--bind', data(), point]);
    execFileSync('mount', ['--bind', data(), point]);
    await writeFile(join(pod(), 'files', 'config'), 'gone');
    await unmountBelow(pod());
    await removeTree(pod());
    assert.equal(existsSync(pod()), false);
    assert.equal(await readFile(join(data(), 'row'), 'utf8'), 'kept');
  });

  it('are undone while somebody still uses them', async () => {
    const point = join(pod(), 'mount');
    execFileSync('mount', ['-t', 'tmpfs', 'none', point]);
    const script = 'cd "$1" && echo there >file && echo && exec sleep 60';
    const user = spawn('sh', ['-c', script, 'user', point], { stdio: ['ignore', 'pipe', 'inherit'] });
    try {
      await new Promise((resolve) => user.stdout.once('data', resolve));
      await unmountBelow(pod());
      await removeTree(pod());
      assert.equal(existsSync(pod()), false);
    } finally {
      user.kill('SIGKILL');
    }
  });

  it('keep the directory when they came after all', async () => {
    const point = join(pod(), 'mount');
    execFileSync('mount', ['-t', 'tmpfs', 'none', point]);
    await writeFile(join(point, 'row'), 'kept');
    await assert.rejects(removeTree(pod()), /is on another file system: not removed/);
    assert.equal(await readFile(join(point, 'row'), 'utf8'), 'kept');
  });
});
