import assert from 'node:assert/strict';
import { mkdir, mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { linkSharedMemory } from '../../../src/migrations/0005-shared-memory.js';
import { SharedMemory } from '../../../src/node/runtime/containerd/shared-memory.js';

describe('the migration of shared memory', () => {
  let root: string;
  beforeEach(async () => void (root = await mkdtemp(join(tmpdir(), 'skein-shm-'))));
  afterEach(() => rm(root, { recursive: true }));

  it("lets a running pod keep its directory, and never erases another agent's", async () => {
    const [machine, links] = [join(root, 'shm'), join(root, 'runtime/shm')];
    await mkdir(join(root, 'runtime/containers'), { recursive: true });
    for (const name of ['skein.a.example.own', 'skein.b.other', 'unrelated']) {
      await mkdir(join(machine, name), { recursive: true });
      await writeFile(join(machine, name, 'segment'), name);
    }
    for (let times = 0; times < 2; times++) await linkSharedMemory(root, machine);
    const memory = new SharedMemory(
      { run: () => Promise.resolve({ code: 32, stdout: '', stderr: 'not mounted' }) },
      links,
    );
    await memory.sweep(new Set(['own']));
    assert.deepEqual(await readdir(links), ['own']);
    assert.equal(await readFile(join(memory.pathOf('own'), 'segment'), 'utf8'), 'skein.a.example.own');
    assert.deepEqual(await readdir(join(machine, 'skein.b.other')), ['segment']);
  });
});
