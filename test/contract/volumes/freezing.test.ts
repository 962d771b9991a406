/** The guard freezes and thaws real processes, with each freezer that this kernel offers. Needs root. */
import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { existsSync, readFileSync, statSync } from 'node:fs';
import { mkdir, mkdtemp, rm, rmdir, symlink, writeFile } from 'node:fs/promises';
import { tmpdir, uptime } from 'node:os';
import { join } from 'node:path';
import { systemCommand, type Command } from '../../../src/platform/host/command.js';
import { machine as endShellGuards } from '../../../src/migrations/0003-shell-guards.js';
import { silentLogger } from '../../../src/base/log.js';
import { watchersOf } from '../../../src/platform/host/guard-directory.js';
import { refusesWrites, unmountBelow } from '../../../src/platform/host/mounts.js';
import { killFencedWriters, WriterGuard } from '../../../src/platform/host/writer-guard.js';
import { directoryWriters, mountWriters } from '../../../src/platform/host/writers.js';
import { eventually } from '../../support/eventually.js';
import { canRun, isFrozen } from '../../support/frozen.js';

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
  const ODD_DIRECTORY = 'data/my [db]';
  const writersOf = (volume: string) =>
    volume === 'directory'
      ? directoryWriters(join(directory, ODD_DIRECTORY))
      : mountWriters((point) => point === join(directory, volume));
  const guardFile = (name: string) => join(directory, 'volumes/guard', name);
  const guards = () => watchersOf(guardFile('')).map(({ pid }) => pid);
  const holdAsBefore = async (seconds: number) =>
    writeFile(guardFile('data.hold'), `${Math.floor(uptime()) + seconds}\n${await writersOf('data')}\n\n`);
  const migrate = () => endShellGuards({ role: 'peer', dataDir: directory, command: systemCommand, log: silentLogger });
  const none = () => Promise.resolve(undefined);
  let subvolumeOf: () => Promise<undefined>;
  let run: Command['run'];
  const guardOf = (dataDir: string) =>
    new WriterGuard(
      {
        command: { run: (...words) => run(...words) },
        monotonicMs: () => performance.now(),
        writersOf,
        subvolumeOf: () => subvolumeOf(),
      },
      dataDir,
    );

  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), 'skein-freezing-'));
    await mkdir(guardFile(''), { recursive: true });
    for (const volume of VOLUMES) {
      for (const name of [volume, `inner-${volume}`]) await mkdir(join(directory, name));
      execFileSync('mount', ['-t', 'tmpfs', 'tmpfs', join(directory, volume)]);
    }
    subvolumeOf = none;
    run = (...words) => systemCommand.run(...words);
    guard = guardOf(directory);
  });

  afterEach(async () => {
    await guard.end('data');
    for (const cleanUp of cleanUps.splice(0)) await cleanUp();
    for (const volume of VOLUMES) await guard.release(volume);
    await unmountBelow(directory);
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
      it('is killed for a hung runtime only if it is frozen', async () => {
        const { pid, exit } = await writer(hierarchy);
        assert.deepEqual(await killFencedWriters(directory), []);
        await writesAgain();
        await guard.pause('data');
        await eventually('the freeze', WAIT_MS, () => isFrozen(pid));
        assert.deepEqual(await killFencedWriters(directory), ['data']);
        assert.deepEqual(await exit, [null, 'SIGKILL']);
      });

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

  it('is not confused with the services of a host that mounts the volume during the search', async () => {
    // A service has a copy of the host's mounts, and gets the new ones too.
    const shared = join(directory, 'wal');
    execFileSync('mount', ['--make-shared', shared]);
    await mkdir(join(shared, 'late'));
    const services = Array.from({ length: 20 }, () =>
      spawn('unshare', ['--mount', '--propagation', 'slave', 'sh', '-c', 'echo; exec sleep 600']),
    );
    cleanUps.push(() => services.forEach((service) => service.kill('SIGKILL')));
    await Promise.all(services.map(({ stdout }) => once(stdout, 'data')));
    const source = `late-${randomBytes(8).toString('hex')}`;
    const loop = `for i in $(seq 100); do mount -t tmpfs ${source} late && umount late || exit; done`;
    const host = spawn('sh', ['-c', loop], { cwd: shared });
    while (host.exitCode === null) await guard.kill('data', ` - tmpfs ${source} `);
    assert.equal(host.exitCode, 0);
    assert.ok(services.every(({ pid }) => canRun(pid!)));
  });

  it('is left alone by a fence whose volume is released meanwhile', async () => {
    const { pid } = await writer(HIERARCHIES[0]);
    // The agent removes the file of a deadline. The guard is held up until then, and has the deadline in memory.
    await guard.hold('wal', 60_000);
    const pids = guards();
    await guard.hold('data', 4_000);
    for (const one of pids) process.kill(one, 'SIGSTOP');
    await eventually('the deadline', WAIT_MS, async () => (await guard.remainingMs('data'))! < 0);
    await rm(guardFile('data.hold'));
    for (const one of pids) process.kill(one, 'SIGCONT');
    await guard.kill('wal', '');
    assert.deepEqual(
      [existsSync(guardFile('data.hold')), await guard.endedAtMs('data'), isFrozen(pid)],
      [false, 0, false],
    );
    await writesAgain();
    await writeFile(join(directory, 'data/from-the-host'), '');
  });

  it('is not taken for a latecomer after its fenced volume was released', async () => {
    await guard.pause('data');
    assert.deepEqual([existsSync(guardFile('data.lapsed')), existsSync(guardFile('data.frozen'))], [true, true]);
    await guard.release('data');
    execFileSync('mount', ['-o', 'remount,bind,rw', join(directory, 'data')]);
    await writer(HIERARCHIES[0]);
    await guard.hold('data', 60_000);
    assert.deepEqual([existsSync(guardFile('data.lapsed')), await guard.endedAtMs('data')], [false, 0]);
    await writesAgain();
  });

  it('is frozen, sealed, thawed and killed on a machine that has no process left', async () => {
    const root = ['/sys/fs/cgroup/pids', '/sys/fs/cgroup'].find((one) => existsSync(join(one, 'cgroup.procs')))!;
    const { pid, exit } = await writer(undefined);
    await guard.hold('data', 60_000);
    const full = join(root, `skein-test-full-${process.pid}`);
    await mkdir(full);
    const pids = guards();
    cleanUps.push(async () => {
      for (const one of pids) await writeFile(join(root, 'cgroup.procs'), String(one));
      await rmdir(full);
    });
    for (const one of pids) await writeFile(join(full, 'cgroup.procs'), String(one));
    await writeFile(join(full, 'pids.max'), '0');
    run = () => Promise.reject(new Error('spawn EAGAIN'));
    await guard.hold('data', 1_000);
    await eventually('a read-only mount', WAIT_MS, () => refusesWrites(join(directory, 'data')));
    assert.ok(isFrozen(pid));
    await guard.hold('data', 60_000);
    await writesAgain();
    await guard.end('data');
    assert.deepEqual(await exit, [null, 'SIGKILL']);
    assert.doesNotMatch(readFileSync(join(full, 'pids.events'), 'utf8'), /^max 0$/m);
  });

  it('is frozen and thawed while the data directory is on a disk that takes no writes', async () => {
    const disk = join(directory, 'disk');
    await mkdir(disk);
    execFileSync('mount', ['-t', 'tmpfs', 'tmpfs', disk]);
    guard = guardOf(disk);
    const { pid } = await writer(HIERARCHIES[0]);
    await guard.hold('data', 60_000);
    execFileSync('mount', ['-o', 'remount,ro', disk]);
    await guard.hold('data', 3_000);
    await eventually('the freeze', WAIT_MS, () => isFrozen(pid));
    await guard.hold('data', 60_000);
    await writesAgain();
  });

  it('is renewed and frozen while its pool does not answer', async () => {
    const { pid } = await writer(HIERARCHIES[0]);
    await guard.hold('data', 60_000);
    subvolumeOf = () => new Promise(() => undefined);
    await guard.hold('data', 600_000);
    assert.ok((await guard.remainingMs('data'))! > 500_000);
    await guard.hold('data', 0);
    await guard.pause('data');
    await eventually('the freeze', WAIT_MS, () => isFrozen(pid));
    subvolumeOf = none;
  });

  it('is searched for about once a second while the sealing of its volume hangs', async () => {
    await writer(HIERARCHIES[0]);
    await guard.hold('data', 60_000);
    const hung = spawn('flock', ['--no-fork', guardFile('data.lock'), 'sh', '-c', 'echo; exec sleep 600']);
    try {
      await once(hung.stdout, 'data');
      const main = guards().find((one) =>
        readFileSync(`/proc/${one}/status`, 'utf8').includes(`PPid:\t${process.pid}\n`),
      );
      const wakeUps = () =>
        Number(/^voluntary_ctxt_switches:\s+(\d+)/m.exec(readFileSync(`/proc/${main}/status`, 'utf8'))?.[1]);
      await guard.hold('data', 0);
      await eventually('the fence', WAIT_MS, () => existsSync(guardFile('data.lapsed')));
      const before = wakeUps();
      // It gives up after 3 s, in which a guard that polls wakes up over a hundred times.
      await guard.pause('data');
      assert.ok(wakeUps() - before < 40, `${wakeUps() - before} wake-ups`);
    } finally {
      hung.kill('SIGKILL');
    }
    await guard.hold('data', 60_000);
    await writesAgain();
  });

  describe('in a root of its own', () => {
    /** `mounts` runs in the new root, before the process changes to it. */
    async function isTakenForUser(mounts: string): Promise<boolean> {
      const script = `mount -t tmpfs tmpfs inner-wal; cd inner-wal
        for one in bin lib lib64 usr; do [ ! -d /$one ] || { mkdir $one; mount --bind /$one $one; }; done
        ${mounts}; exec chroot . sh -c 'echo; exec sleep 600'`;
      const child = spawn('unshare', ['--mount', 'sh', '-ec', script], { cwd: directory });
      cleanUps.push(() => child.kill('SIGKILL'));
      await once(child.stdout, 'data');
      return guard.whileFrozen(['data'], () => Promise.resolve(isFrozen(child.pid)), 60_000);
    }
    const bind = (source: string, point: string) => `mkdir -p ${source} ${point}; mount --rbind ${source} ${point}`;
    const NODE_MOUNTS = [
      'pods/1/volumes/kubernetes.io~csi/data/mount',
      'plugins/kubernetes.io/csi/driver/0a/globalmount',
      'pods/1/volume-subpaths/data/main/0',
    ];

    for (const point of ['srv/kubernetes.io/csi', ...NODE_MOUNTS]) {
      it(`is frozen if it mounts the volume at /${point}`, async () => {
        assert.equal(await isTakenForUser(bind('../data', point)), true);
      });
    }

    it('is frozen if such a name is in its subPath, or below another of its volumes', async () => {
      assert.equal(await isTakenForUser(bind(`../data/${NODE_MOUNTS[0]}`, 'srv')), true);
      assert.equal(await isTakenForUser(`${bind('../wal', 'srv')}; ${bind('../data', 'srv/kubernetes.io/csi')}`), true);
    });

    for (const [where, root] of [
      ['a directory inside the volume', 'srv/jail'],
      ['another mount, and keeps a file of the volume open', 'empty'],
    ] as const) {
      it(`is frozen and killed if it changes that root to ${where}`, async () => {
        const program = 'open(ROWS, ">>srv/rows") or die; chroot($ARGV[0]) or die; $| = 1; print "\\n"; sleep 600';
        const script = `mkdir srv empty data/jail; mount --bind data srv
          mount -t tmpfs tmpfs empty; exec perl -e "$0" "$1"`;
        const child = spawn('unshare', ['--mount', 'sh', '-ec', script, program, root], { cwd: directory });
        cleanUps.push(() => child.kill('SIGKILL'));
        const exit = once(child, 'exit');
        await once(child.stdout, 'data');
        await guard.pause('wal');
        assert.equal(isFrozen(child.pid), false);
        await guard.hold('data', 500);
        await eventually('the freeze', WAIT_MS, () => isFrozen(child.pid));
        await guard.end('data');
        assert.deepEqual(await exit, [null, 'SIGKILL']);
      });
    }

    it("is left alone if it only sees the node's own mounts, as a driver does", async () => {
      const kubelet = NODE_MOUNTS.map((point) => bind('../data', `../wal/${point}`)).join('; ');
      assert.equal(await isTakenForUser(`${kubelet}; ${bind('../wal', 'var/lib/kubelet')}`), false);
    });
  });

  it('has a guard that is locked in memory, and that survives being killed', async () => {
    const { pid } = await writer(HIERARCHIES[0]);
    await guard.hold('data', 3_000);
    const statuses = guards().map((one) => ({ one, status: readFileSync(`/proc/${one}/status`, 'utf8') }));
    const first = statuses.find(({ status }) => status.includes(`PPid:\t${process.pid}\n`))!;
    assert.match(first.status, /VmLck:\s+[1-9]/);
    process.kill(first.one, 'SIGKILL');
    await eventually('the freeze', WAIT_MS, () => isFrozen(pid));
    // The next agent's guard thaws what this one has frozen.
    await guardOf(directory).hold('data', 60_000);
    await writesAgain();
  });

  it('is frozen for the length of some work, but not past its limit', async () => {
    const { pid } = await writer(HIERARCHIES[0]);
    const frozen = () => eventually('the freeze', WAIT_MS, () => isFrozen(pid)).then(() => 'done');
    assert.equal(await guard.whileFrozen(VOLUMES, frozen, 60_000), 'done');
    await writesAgain();
    await assert.rejects(
      guard.whileFrozen(['data'], () => writesAgain(), 50),
      /took too long/,
    );
    await assert.rejects(
      guard.whileFrozen(['data'], () => Promise.reject(new Error('broken')), 60_000),
      /broken/,
    );
    await writesAgain();
    await assert.rejects(
      guard.whileFrozen(['data'], () => writer(HIERARCHIES[0]), 60_000),
      /container started/,
    );
  });

  it('is frozen for a plain directory if it mounts that or something inside it', async () => {
    const pids: (number | undefined)[] = [];
    for (const source of [ODD_DIRECTORY, `${ODD_DIRECTORY}/inner`, `${ODD_DIRECTORY}2`]) {
      await mkdir(join(directory, source));
      const script = 'mount --bind "$0" inner-data; echo; exec sleep 600';
      const child = spawn('unshare', ['--mount', 'sh', '-ec', script, source], { cwd: directory });
      await once(child.stdout, 'data');
      pids.push(child.pid);
    }
    const look = () => Promise.resolve(pids.map((pid) => isFrozen(pid)));
    assert.deepEqual(await guard.whileFrozen(['directory'], look, 60_000), [true, true, false]);
  });

  it('stays frozen through an upgrade from the last shell guard', async () => {
    const { pid } = await writer(HIERARCHIES[0]);
    const script = 'test/fixtures/guard/freezing-guard.sh';
    await holdAsBefore(0);
    const earlier = spawn('sh', [script, 'watch', guardFile('')]);
    cleanUps.push(() => earlier.kill());
    await eventually('the fence', WAIT_MS, () => refusesWrites(join(directory, 'data')));
    await Promise.all([once(earlier, 'exit'), migrate()]);
    await migrate();
    assert.deepEqual([isFrozen(pid), await guard.paused()], [true, ['data']]);
    await guard.hold('data', 60_000);
    await writesAgain();
    assert.equal(await guard.endedAtMs('data'), 0);
  });

  it('leaves its mounts read-only after it was killed, until the next deadline', async () => {
    const { exit } = await writer(HIERARCHIES[0]);
    await guard.hold('data', 60_000);
    await Promise.all([guard.end('data'), exit]);
    // By the time that another volume has been fenced, the guard has looked at this one again.
    await guard.hold('wal', 3_000);
    await eventually('the other fence', WAIT_MS, () => refusesWrites(join(directory, 'wal')));
    assert.ok(await refusesWrites(join(directory, 'data')));
    await guard.hold('data', 60_000);
    assert.ok(!(await refusesWrites(join(directory, 'data'))));
  });

  it('is found although its first thread has exited', async () => {
    const program = `import ctypes, threading, time
threading.Thread(target=time.sleep, args=(600,)).start()
ctypes.CDLL(None).pthread_exit(None)`;
    const script = 'mount --bind data inner-data; exec python3 -c "$0"';
    const child = spawn('unshare', ['--mount', 'sh', '-ec', script, program], { cwd: directory, stdio: 'ignore' });
    cleanUps.push(() => child.kill('SIGKILL'));
    const exit = once(child, 'exit');
    await eventually('the exit', WAIT_MS, () =>
      readFileSync(`/proc/${child.pid}/status`, 'utf8').includes('State:\tZ'),
    );
    await guard.end('data');
    assert.deepEqual(await exit, [null, 'SIGKILL']);
  });

  it('is not frozen when a renewal has come first', async () => {
    const { pid } = await writer(HIERARCHIES[0]);
    await Promise.all([guard.hold('data', 60_000), guard.pause('data')]);
    assert.equal(isFrozen(pid), false);
  });

  it('is killed if nothing can be noted that would thaw it', async () => {
    const { exit } = await writer(HIERARCHIES[0]);
    await guard.hold('wal', 60_000);
    await symlink('/nowhere/at/all', guardFile('data.paused'));
    await guard.pause('data');
    assert.deepEqual(await exit, [null, 'SIGKILL']);
  });

  it('survives an upgrade from a release that kills', async () => {
    const { pid } = await writer(HIERARCHIES[0]);
    const watchAsBefore = () => spawn('sh', ['test/fixtures/guard/killing-guard.sh', 'watch', guardFile('')]);
    await holdAsBefore(60);
    const earlier = watchAsBefore();
    cleanUps.push(() => earlier.kill());
    const isLocked = () => readFileSync('/proc/locks', 'utf8').includes(`:${statSync(guardFile('lock')).ino} `);
    await eventually('the earlier watcher', WAIT_MS, () => existsSync(guardFile('lock')) && isLocked());
    await Promise.all([once(earlier, 'exit'), migrate()]);
    await migrate();
    await holdAsBefore(0);
    await eventually('the freeze', WAIT_MS, () => isFrozen(pid));
    await holdAsBefore(60);
    await writesAgain();
  });
});
