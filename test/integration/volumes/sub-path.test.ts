/** subPath and fsGroup in a volume that a container changes at the same time (needs root). */
import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { mkdir, mkdtemp, readFile, rename, rm, stat, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { systemCommand } from '../../../src/platform/host/command.js';
import { readFootprint } from '../../../src/installation/observe.js';
import { applyFsGroup } from '../../../src/volumes/claims/ownership.js';
import { mountsBelow, unmountBelow } from '../../../src/platform/host/mounts.js';
import { PodVolumes } from '../../../src/volumes/mounts/pod-volumes.js';
import { bindSubPath, openSubPath } from '../../../src/volumes/mounts/sub-path.js';

(process.getuid?.() === 0 ? describe : describe.skip)('a volume that a container changes (needs root)', () => {
  let directory = '';
  const at = (...parts: string[]) => join(directory, ...parts);
  const unused = () => assert.fail('not used');
  /** Each call stands for another agent process. */
  const agent = (root = at('data')) =>
    new PodVolumes(
      { objects: { configMap: unused, secret: unused, services: unused }, tokens: { token: unused } },
      { root, tmpfs: true },
    );
  const pin = (subPath: string, { isShared = false, root = at('data') } = {}) =>
    agent(root).subPath('uid', {
      volumeName: 'v',
      volumePath: at('volume'),
      subPath,
      container: 'c',
      index: 0,
      isShared,
    });

  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), 'skein-sub-path-'));
    for (const name of ['data', 'volume/sub', 'host']) await mkdir(at(name), { recursive: true });
    await writeFile(at('volume/sub/file'), 'of the volume');
    await writeFile(at('host/file'), 'of the host', { mode: 0o600 });
  });
  afterEach(async () => {
    await unmountBelow(directory);
    await rm(directory, { recursive: true, force: true });
  });

  async function swapInLink(): Promise<void> {
    await rename(at('volume/sub'), at('volume/moved'));
    await symlink(at('host'), at('volume/sub'));
  }

  it('shows the same subPath after a link was swapped in, and refuses the link for the next container', async () => {
    const path = await pin('sub');
    await swapInLink();
    assert.equal(await readFile(join(path, 'file'), 'utf8'), 'of the volume');
    await assert.rejects(pin('sub'), /not within volume path/);
  });

  it('mounts what was opened, when the link comes between opening and mounting', async () => {
    const { file } = await openSubPath(at('volume'), 'sub');
    await swapInLink();
    await bindSubPath(systemCommand, file, at('data/target'), false);
    await file.close();
    assert.equal(await readFile(at('data/target/file'), 'utf8'), 'of the volume');
  });

  it('gives a restarted container what is there now, a file in place of a directory too', async () => {
    await pin('sub');
    await rm(at('volume/sub'), { recursive: true });
    await writeFile(at('volume/sub'), 'a file now');
    assert.equal(await readFile(await pin('sub'), 'utf8'), 'a file now');
    assert.equal((await mountsBelow(directory)).length, 1);
  });

  it('is unmounted by the next agent and keeps its files, also when the data directory is a link', async () => {
    await symlink(at('data'), at('link'));
    await pin('sub', { root: at('link') });
    await agent(at('link')).clean('uid');
    assert.deepEqual([await mountsBelow(directory), existsSync(at('data/pods/uid'))], [[], false]);
    assert.equal(await readFile(at('volume/sub/file'), 'utf8'), 'of the volume');
  });

  it('has its subPath mounts found by uninstall', async () => {
    const path = await pin('sub');
    assert.deepEqual((await readFootprint(systemCommand, at('data'))).mounts, [path]);
  });

  for (const isShared of [false, true]) {
    it(`keeps what the host has mounted below a ${isShared ? 'Bidirectional' : 'private'} subPath`, async () => {
      execFileSync('mount', ['--bind', '--make-shared', at('volume'), at('volume')]);
      const path = await pin('sub', { isShared });
      await mkdir(at('volume/sub/disk'));
      execFileSync('mount', ['-t', 'tmpfs', 'none', at('volume/sub/disk')]);
      await writeFile(at('volume/sub/disk/row'), 'kept');
      assert.equal(await readFile(join(path, 'disk/row'), 'utf8'), 'kept');
      await agent().free('uid');
      assert.deepEqual(await mountsBelow(at('data')), []);
      assert.equal(await readFile(at('volume/sub/disk/row'), 'utf8'), 'kept');
    });
  }

  it('gets its fsGroup, and no file of the host does', async () => {
    const odd = Buffer.from(`${at('volume')}/\xff`, 'latin1');
    await writeFile(odd, '', { mode: 0o4700 });
    const swap = `const fs = require('fs'); console.log();
      for (;;) { fs.renameSync('sub', 'moved'); fs.symlinkSync('../host', 'sub'); fs.unlinkSync('sub'); fs.renameSync('moved', 'sub'); }`;
    const container = spawn(process.execPath, ['-e', swap], {
      cwd: at('volume'),
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    try {
      await once(container.stdout, 'data');
      for (let group = 5_000; group < 5_100; group++)
        await applyFsGroup(at('volume'), { fsGroup: group }, at(`done-${group}`));
    } finally {
      container.kill('SIGKILL');
      await once(container, 'exit');
    }
    const access = async (path: string | Buffer) => stat(path).then(({ gid, mode }) => [gid, mode & 0o7777]);
    assert.deepEqual(await access(at('host/file')), [0, 0o600]);
    assert.equal((await stat(at('host'))).gid, 0);
    assert.deepEqual(await access(odd), [5_099, 0o760]);
    assert.deepEqual(await access(at('volume')), [5_099, 0o2775]);
  });
});
