import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { mkdtemp } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { applyAction, type Action } from '../../../src/installation/actions.js';
import { HOME } from '../../../src/installation/layout.js';
import { protect } from '../../../src/installation/program.js';
import { planSwitch } from '../../../src/installation/upgrade.js';
import { nativeScript } from '../../../src/platform/host/native.js';

const noCommand = { run: () => Promise.reject(new Error('nothing is to be run')) };

/** A machine's `/opt/skein` with two builds, in a folder of its own, and the real start script. */
class Machine {
  private constructor(private readonly home: string) {}

  static async create(): Promise<Machine> {
    const home = await mkdtemp(join(tmpdir(), 'skein-trial-'));
    for (const build of ['old', 'new']) {
      mkdirSync(join(home, 'builds', build, 'bin'), { recursive: true });
      writeFileSync(join(home, 'builds', build, 'bin/skein'), `#!/bin/sh\nprintf ${build}\n`, { mode: 0o755 });
    }
    symlinkSync('builds/old', join(home, 'current'));
    writeFileSync(
      join(home, 'start'),
      nativeScript('shell/service-start.sh')
        .replaceAll(HOME, home)
        .replace(/sleep .*/, ':'),
      { mode: 0o755 },
    );
    return new Machine(home);
  }

  /** What systemd starts: the name of the build that runs then. */
  start = () => execFileSync(join(this.home, 'start'), { encoding: 'utf8' });
  /** What systemd does once the agent is ready. */
  ready = () => void execFileSync(join(this.home, 'start'), ['ready']);
  read = (name: string) => readFileSync(join(this.home, name), 'utf8');
  has = (name: string) => existsSync(join(this.home, name));
  files = () => readdirSync(this.home).toSorted();
  destroy = () => rmSync(this.home, { recursive: true });

  /** The first steps of an upgrade; all of them unless told. */
  async upgrade(steps = Number.POSITIVE_INFINITY): Promise<void> {
    const moved = (path: string) => path.replace(HOME, this.home);
    for (const action of planSwitch('old', 'new').slice(0, steps)) {
      if (action.do === 'run') continue;
      await applyAction(noCommand, { ...action, path: moved(action.path) } as Action);
    }
  }
}

describe('the upgrade of a machine', () => {
  let machine: Machine;
  beforeEach(async () => {
    machine = await Machine.create();
  });
  afterEach(() => machine.destroy());

  it('leaves one build that runs, wherever the machine loses its power', async () => {
    const link = planSwitch('old', 'new').findIndex((action) => action.do === 'link');
    for (let steps = 0; steps <= planSwitch('old', 'new').length; steps++) {
      await machine.upgrade(steps);
      assert.equal(machine.start(), steps > link ? 'new' : 'old', `after ${steps} steps`);
      // Once more before it was ready: a second start is not yet a failure.
      assert.equal(machine.start(), steps > link ? 'new' : 'old', `after ${steps} steps and another loss`);
      machine.ready();
      assert.deepEqual(machine.files(), ['builds', 'current', 'start'], `after ${steps} steps`);
      // The upgrade is asked for again, from the beginning.
      await machine.upgrade();
      assert.equal(machine.start(), 'new');
      machine.ready();
      machine.destroy();
      machine = await Machine.create();
    }
  });

  it('is taken back when the new build does not get ready, and says so until the next one', async () => {
    await machine.upgrade();
    assert.deepEqual([machine.start(), machine.start(), machine.start()], ['new', 'new', 'old']);
    assert.match(machine.read('failed'), /^new did not become ready in 2 starts: see journalctl -u skein$/m);
    assert.deepEqual([machine.has('trial'), machine.has('tries')], [false, false]);
    machine.ready();
    assert.equal(machine.start(), 'old');
    await machine.upgrade();
    assert.equal(machine.has('failed'), false);
    assert.equal(machine.start(), 'new');
  });
});

describe('a build from an archive in which everybody may write', () => {
  it('can be changed only by its owner', async () => {
    const root = await mkdtemp(join(tmpdir(), 'skein-modes-'));
    const shell = (script: string) => execFileSync('sh', ['-ec', script], { cwd: root, encoding: 'utf8' });
    try {
      shell(
        'mkdir bundle; touch bundle/main.js run; chmod 666 bundle/main.js; chmod 777 . bundle run; ln -s /none link',
      );
      await protect(root);
      assert.equal(shell('stat -c %a . bundle bundle/main.js run'), '755\n755\n644\n755\n');
    } finally {
      rmSync(root, { recursive: true });
    }
  });
});
