/** The guard freezes and thaws real processes, with each freezer that this kernel offers. Needs root. */
import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { existsSync, readFileSync, statSync } from 'node:fs';
import { mkdir, mkdtemp, rm, rmdir, symlink, writeFile } from 'node:fs/promises';
import { tmpdir, uptime } from 'node:os';
import { join, resolve } from 'node:path';
import { systemCommand } from '../../../src/platform/host/command.js';
import { takeOverGuard, WriterGuard } from '../../../src/platform/host/writer-guard.js';
import { mountWriters } from '../../../src/platform/host/writers.js';
import { eventually } from '../../support/eventually.js';
import { isFrozen } from '../../support/frozen.js';

const HIERARCHIES = ['/sys/fs/cgroup', '/sys/fs/cgroup/unified', '/sys/fs/cgroup/freezer'].filter((root) =>
  existsSync(join(root, 'cgroup.procs')),
);
const WAIT_MS = 20_000;
const VOLUMES = ['data', 'wal'];

(process.getuid?.() === 0 ? describe : describe.skip)('a writer past its deadline (needs root)', function () {
  this.timeout(60_000);
  const cleanUps: (() => unknown)[] = [];
  let directory: string;
  let guard: WriterGuard;
  const writersOf = (volume: string) => mountWriters((point) => point === join(directory, volume));
  const guardFile = (name: string) => join(directory, 'volumes/guard', name);

  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), 'skein-freezing-'));
    await mkdir(guardFile(''), { recursive: true });
    for (const volume of VOLUMES) {
      for (const name of [volume, `inner-${volume}`]) await mkdir(join(directory, name));
      execFileSync('mount', ['-t', 'tmpfs', 'tmpfs', join(directory, volume)]);
    }
    const subvolumeOf = () => Promise.resolve(undefined);
    guard = new WriterGuard(
      { command: systemCommand, monotonicMs: () => performance.now(), writersOf, subvolumeOf },
      directory,
    );
  });

  afterEach(async () => {
    await guard.end('data');
    for (const cleanUp of cleanUps.splice(0)) await cleanUp();
    for (const volume of VOLUMES) await guard.release(volume);
    for (const volume of VOLUMES) execFileSync('umount', ['--lazy', join(directory, volume)]);
    await rm(directory, { recursive: true, maxRetries: 3 });
  });

  /** Has both volumes, forks all the time, and exits if a write fails. */
  async function writer(hierarchy: string | undefined) {
    const group = hierarchy && join(hierarchy, `skein-test-${randomBytes(32).toString('hex')}`);
    if (group) {
      await mkdir(group);
      cleanUps.push(() =>
        eventually('an empty cgroup', WAIT_MS, () =>
          rmdir(group).then(
            () => true,
            () => false,
          ),
        ),
      );
    }
    const script = `[ -z "$0" ] || echo $$ >"$0/cgroup.procs"
      mount --bind data inner-data; mount --bind wal inner-wal; echo >inner-data/rows; echo
      while echo >>inner-data/rows; do sleep 0.01; done`;
    const child = spawn('unshare', ['--mount', 'sh', '-ec', script, group ?? ''], { cwd: directory });
    await once(child.stdout, 'data');
    return { pid: child.pid, exit: once(child, 'exit') };
  }
  const rows = () => statSync(join(directory, 'data/rows')).size;
  const writesAgain = (before = rows()) => eventually('a write', WAIT_MS, () => rows() > before);

  for (const hierarchy of [...HIERARCHIES, undefined]) {
    describe(hierarchy ? `in a cgroup of ${hierarchy}` : 'outside a container', () => {
      it('is frozen until each of its volumes has a new deadline', async () => {
        const { pid } = await writer(hierarchy);
        await Promise.all(VOLUMES.map((volume) => guard.pause(volume)));
        await eventually('the freeze', WAIT_MS, () => isFrozen(pid));
        assert.ok(readFileSync(guardFile('data.paused'), 'utf8').includes(hierarchy ?? String(pid)));
        const before = rows();
        await guard.hold('data', 60_000);
        assert.deepEqual([isFrozen(pid), rows(), await guard.paused()], [true, before, ['wal']]);
        await guard.hold('wal', 60_000);
        await writesAgain();
        assert.deepEqual([await guard.paused(), await guard.endedAtMs('data')], [[], 0]);
      });

      it('is killed without another write', async () => {
        const { pid, exit } = await writer(hierarchy);
        await guard.pause('data');
        await eventually('the freeze', WAIT_MS, () => isFrozen(pid));
        const before = rows();
        await guard.end('data');
        assert.deepEqual([await exit, rows()], [[null, 'SIGKILL'], before]);
      });
    });
  }

  it('is not confused with the processes of a host that mounts the volume during the search', async () => {
    // The guard runs `timeout` between its looks at its own mounts and at those of others.
    await writeFile(join(directory, 'timeout'), '#!/bin/sh\nmount -t tmpfs late inner-data; shift 3; exec "$@"', {
      mode: 0o755,
    });
    const script = `sleep 600 & PATH=$PWD:$PATH sh "$0" end ' - tmpfs late ' && kill $! || exit; wait $!; echo $?`;
    // In a PID namespace, a guard that errs can kill nothing else.
    const args = ['--pid', '--fork', '--mount-proc', 'sh', '-c', script, resolve('native/shell/volume-guard.sh')];
    assert.equal(execFileSync('unshare', args, { cwd: directory, encoding: 'utf8', stdio: 'pipe' }), '143\n');
  });

  it('is left alone by a fence whose volume is released during the search', async () => {
    const { pid } = await writer(HIERARCHIES[0]);
    await writeFile(guardFile('data.hold'), `${Math.floor(uptime())}\n${await writersOf('data')}\n\n`);
    const release = `#!/bin/sh\nrm -f ${guardFile('data.hold')}; shift 3; exec "$@"`;
    await writeFile(join(directory, 'timeout'), release, { mode: 0o755 });
    const env = { ...process.env, PATH: `${directory}:${process.env['PATH']}` };
    execFileSync('sh', ['native/shell/volume-guard.sh', 'fence', guardFile('data')], { env, stdio: 'pipe' });
    assert.deepEqual(
      [existsSync(guardFile('data.hold')), existsSync(guardFile('data.ended')), isFrozen(pid)],
      [false, false, false],
    );
    await writesAgain();
    await writeFile(join(directory, 'data/from-the-host'), '');
  });

  for (const mark of ['data.lapsed', 'data.frozen']) {
    it(`is not taken for a latecomer when ${mark} is removed during the search`, async () => {
      await writer(HIERARCHIES[0]);
      // No watcher looks into this directory.
      await writeFile(join(directory, mark), '');
      const release = `#!/bin/sh\nrm -f ${join(directory, mark)}; shift 3; exec "$@"`;
      await writeFile(join(directory, 'timeout'), release, { mode: 0o755 });
      const env = { ...process.env, PATH: `${directory}:${process.env['PATH']}` };
      const args = ['native/shell/volume-guard.sh', 'resume', join(directory, 'data'), await writersOf('data'), ''];
      execFileSync('sh', args as string[], { env, stdio: 'pipe' });
      assert.deepEqual([existsSync(join(directory, mark)), existsSync(join(directory, 'data.ended'))], [false, false]);
      await writesAgain();
    });
  }

  it('is not frozen when a renewal has come first', async () => {
    const { pid } = await writer(HIERARCHIES[0]);
    await Promise.all([guard.hold('data', 60_000), guard.pause('data')]);
    assert.equal(isFrozen(pid), false);
  });

  it('is killed if nothing can be noted that would thaw it', async () => {
    const { exit } = await writer(HIERARCHIES[0]);
    await symlink('/nowhere/at/all', guardFile('data.paused'));
    await guard.pause('data');
    assert.deepEqual(await exit, [null, 'SIGKILL']);
  });

  it('survives an upgrade from a release that kills, and a rollback to it', async () => {
    const { pid } = await writer(HIERARCHIES[0]);
    const holdAsBefore = async (seconds: number) =>
      writeFile(guardFile('data.hold'), `${Math.floor(uptime()) + seconds}\n${await writersOf('data')}\n\n`);
    const watchAsBefore = () => spawn('sh', ['test/fixtures/guard/killing-guard.sh', 'watch', guardFile('')]);
    await holdAsBefore(60);
    const earlier = watchAsBefore();
    cleanUps.push(() => earlier.kill());
    const isLocked = () => readFileSync('/proc/locks', 'utf8').includes(`:${statSync(guardFile('lock')).ino} `);
    await eventually('the earlier watcher', WAIT_MS, () => existsSync(guardFile('lock')) && isLocked());
    await Promise.all([once(earlier, 'exit'), takeOverGuard(directory)]);
    await holdAsBefore(0);
    await eventually('the freeze', WAIT_MS, () => isFrozen(pid));
    assert.deepEqual(await once(watchAsBefore(), 'exit'), [0, null]);
    await holdAsBefore(60);
    await writesAgain();
  });
});
