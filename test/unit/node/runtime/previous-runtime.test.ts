import assert from 'node:assert/strict';
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { silentLogger } from '../../../../src/base/log.js';
import { leaveFormerRuntime } from '../../../../src/node/runtime/previous-runtime.js';
import type { Runtime } from '../../../../src/node/runtime/runtime.js';

describe('a machine that is told to use another runtime', () => {
  let directory: string;
  beforeEach(async () => (directory = await mkdtemp(join(tmpdir(), 'skein-former-'))));
  afterEach(() => rm(directory, { recursive: true, force: true }));

  /** Starts with a runtime and tells what was ended. */
  const startWith = async (present: 'docker' | 'containerd', answers = true) => {
    const ended: string[] = [];
    const make = (name: string) =>
      ({
        start: () => (answers ? Promise.resolve() : Promise.reject(new Error('away'))),
        stop: () => Promise.resolve(),
        list: () => Promise.resolve({ sandboxes: [{ id: 's', state: 'ready' }], containers: [] }),
        stopSandbox: (id: string) => Promise.resolve(void ended.push(`${name}:${id}`)),
        removeSandbox: () => Promise.resolve(),
      }) as unknown as Runtime;
    await leaveFormerRuntime(directory, present, make, silentLogger).start();
    return ended;
  };

  it('ends what the former one ran, once', async () => {
    assert.deepEqual(await startWith('docker'), []);
    assert.deepEqual(await startWith('docker'), []);
    assert.deepEqual(await startWith('containerd'), ['docker:s']);
    assert.deepEqual(await startWith('containerd'), []);
    assert.equal(await readFile(join(directory, 'name'), 'utf8'), 'containerd');
  });

  it('replaces a record that a power cut left empty', async () => {
    await writeFile(join(directory, 'name'), '');
    assert.deepEqual(await startWith('docker'), []);
    assert.equal(await readFile(join(directory, 'name'), 'utf8'), 'docker');
  });

  it('knows Docker by what earlier releases left, and asks again when it was away', async () => {
    await mkdir(join(directory, 'sandboxes'));
    assert.deepEqual(await startWith('containerd', false), []);
    assert.deepEqual(await startWith('containerd'), ['docker:s']);
  });
});
