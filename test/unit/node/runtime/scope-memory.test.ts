import assert from 'node:assert/strict';
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { silentLogger } from '../../../../src/base/log.js';
import { ScopeMemory } from '../../../../src/node/runtime/scope-memory.js';
import { ManualClock } from '../../../simulator/manual-clock.js';

const RELOADED = { 'memory.max': '33554432', 'memory.swap.max': 'max', 'memory.oom.group': '0' };
const INTACT = { ...RELOADED, 'memory.swap.max': '0', 'memory.oom.group': '1' };

describe('the memory settings that systemd resets', () => {
  const many = Array.from({ length: 20 }, (_, index) => `docker-${100 + index}.scope`);
  let root: string;
  let clock: ManualClock;
  let service: ScopeMemory;

  async function put(scope: string, files: Record<string, string>) {
    const directory = join(root, 'kubepods.slice', scope);
    await mkdir(directory, { recursive: true });
    for (const [name, value] of Object.entries(files)) await writeFile(join(directory, name), `${value}\n`);
  }
  const valueOf = async (scope: string, file: string) =>
    (await readFile(join(root, 'kubepods.slice', scope, file), 'utf8').catch(() => 'absent')).trim();
  const swapAndGroup = async (scope: string) =>
    `${await valueOf(scope, 'memory.swap.max')} ${await valueOf(scope, 'memory.oom.group')}`;

  async function check() {
    await service.start();
    await clock.advance(5_000);
    await service.stop();
  }

  beforeEach(async () => {
    root = await mkdtemp(join(tmpdir(), 'skein-scopes-'));
    await writeFile(join(root, 'cgroup.controllers'), 'memory\n');
    clock = new ManualClock();
    service = new ScopeMemory({ clock, log: silentLogger }, root);
  });
  afterEach(() => rm(root, { recursive: true }));

  it('are back in all containers of every runtime after one check', async () => {
    const scopes = [...many, 'skein-a.scope', 'crio-b.scope', 'kubepods-pod1_2.slice/cri-containerd-c.scope'];
    for (const scope of scopes) await put(scope, RELOADED);
    await check();
    for (const scope of scopes) assert.equal(await swapAndGroup(scope), '0 1', scope);
  });

  it('are back in a single resized container when its turn comes', async () => {
    for (const scope of many) await put(scope, INTACT);
    await put('docker-fff.scope', RELOADED);
    for (let round = 0; round < 3; round++) await check();
    assert.equal(await swapAndGroup('docker-fff.scope'), '0 1');
  });

  it('are not given to what never had them', async () => {
    await put('docker-a.scope', { ...RELOADED, 'memory.max': 'max' });
    await put('docker-b.scope', { 'memory.max': '33554432', 'memory.oom.group': '0' });
    await put('crio-conmon-c.scope', RELOADED);
    await check();
    assert.equal(await swapAndGroup('docker-a.scope'), 'max 1');
    assert.equal(await swapAndGroup('docker-b.scope'), 'absent 1');
    assert.equal(await swapAndGroup('crio-conmon-c.scope'), 'max 0');
  });
});
