import assert from 'node:assert/strict';
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { RuntimeDaemons } from '../../../../../src/node/kubelet/server/runtime-use.js';
import type { Pod } from '../../../../../src/api/types/core-v1.js';
import { StatsSummary } from '../../../../../src/node/kubelet/server/summary.js';
import type { Container, Runtime } from '../../../../../src/node/runtime/runtime.js';
import { ManualClock } from '../../../../simulator/manual-clock.js';
import { stored } from '../../../../support/stored.js';

interface Summary {
  node: { fs?: { capacityBytes: number; usedBytes: number; inodes: number } };
  pods: { volume?: { name: string; usedBytes: number; inodesFree: number; pvcRef: object }[] }[];
}

describe('the summary of a node', () => {
  const pod = stored<Pod>({
    metadata: { name: 'db-0', namespace: 'shop', uid: 'u' },
    spec: {
      containers: [],
      volumes: [
        { name: 'data', persistentVolumeClaim: { claimName: 'data-db-0' } },
        { name: 'scratch', ephemeral: { volumeClaimTemplate: { spec: {} } } },
        { name: 'other', persistentVolumeClaim: { claimName: 'elsewhere' } },
        { name: 'config', configMap: { name: 'c' } },
      ],
    },
  });
  const use = { usedBytes: 30, capacityBytes: 100, availableBytes: 70, inodes: { total: 10, free: 4 } };
  const deps = {
    pods: { list: () => [pod], find: () => undefined },
    runtime: { imageDirectory: () => Promise.resolve(undefined) } as Runtime,
    clock: new ManualClock(),
    nodeName: 'one',
    root: tmpdir(),
    volumeUse: (namespace: string, claim: string) =>
      namespace === 'shop' && claim !== 'elsewhere' ? { ...use, usedBytes: claim.length } : undefined,
  };

  it('names the volumes of claims with their use, and the disk', async () => {
    const { node, pods } = (await new StatsSummary(deps).read()) as Summary;
    assert.deepEqual(
      pods[0]?.volume?.map(({ name, usedBytes, inodesFree, pvcRef }) => ({ name, usedBytes, inodesFree, pvcRef })),
      [
        { name: 'data', usedBytes: 9, inodesFree: 4, pvcRef: { name: 'data-db-0', namespace: 'shop' } },
        { name: 'scratch', usedBytes: 12, inodesFree: 4, pvcRef: { name: 'db-0-scratch', namespace: 'shop' } },
      ],
    );
    assert.ok(node.fs && node.fs.capacityBytes > node.fs.usedBytes);
  });

  it('leaves that out for those who measure CPU and memory', async () => {
    const { node, pods } = (await new StatsSummary(deps).read(true)) as Summary;
    assert.equal(node.fs, undefined);
    assert.equal(pods[0]?.volume, undefined);
  });

  it("adds up the runtime's daemons, but not those that run in containers", async () => {
    const proc = await mkdtemp(join(tmpdir(), 'proc-'));
    const add = async (pid: number, name: string, ids = String(pid)) => {
      await mkdir(join(proc, String(pid)));
      await writeFile(
        join(proc, `${pid}/stat`),
        `${pid} (${name}) S 1 1 1 0 -1 0 7 0 2 0 30 20 0 0 20 0 9 0 ${pid}00 0`,
      );
      await writeFile(join(proc, `${pid}/status`), `NSpid:\t${ids}\nVmRSS:\t 10 kB\n`);
    };
    await Promise.all([add(1, 'init'), add(2, 'dockerd'), add(3, 'containerd'), add(4, 'dockerd', '4\t1')]);
    const use = await new RuntimeDaemons('docker', proc).read();
    await rm(proc, { recursive: true });
    assert.deepEqual(use, {
      startedAfterMs: 2000,
      cpuNanoseconds: 1e9,
      rssBytes: 20_480,
      pageFaults: 18,
      majorPageFaults: 4,
    });
  });

  it('has the CPU rate between two readings, and counts files at most once a minute', async () => {
    const clock = new ManualClock();
    const container = { id: 'c1', name: 'c', state: 'running', pid: 0, startedAtMs: clock.nowMs() };
    const used = { cpuNanoseconds: 0, memoryBytes: 100 };
    let counts = 0;
    const runtime = {
      imageDirectory: () => Promise.resolve(undefined),
      stats: () => Promise.resolve(used),
      diskUse: () => Promise.resolve({ writtenBytes: ++counts, logBytes: 10, writtenInodes: 3, logInodes: 1 }),
    } as unknown as Runtime;
    const limited = { ...pod, spec: { containers: [{ name: 'c', resources: { limits: { memory: '1k' } } }] } };
    const observed = { sandboxes: [], containers: [container as Container] };
    const pods = { list: () => [limited], find: () => ({ pod: limited, observed }) };
    const summary = new StatsSummary({ ...deps, clock, runtime, pods });
    const after = async (ms: number, cpuSeconds: number) => {
      await clock.advance(ms);
      used.cpuNanoseconds += cpuSeconds * 1e9;
      const [{ cpu, memory, containers, 'ephemeral-storage': disk }] = JSON.parse(
        JSON.stringify(await summary.read()),
      ).pods;
      assert.deepEqual([containers[0].rootfs.inodesUsed, containers[0].logs.inodesUsed, disk.inodesUsed], [3, 1, 4]);
      return [cpu.usageNanoCores, memory.availableBytes, disk.usedBytes];
    };
    assert.deepEqual(await after(10_000, 5), [5e8, 900, 11]);
    assert.deepEqual(await after(10_000, 1), [1e8, 900, 11]);
    assert.deepEqual(await after(10, 0), [1e8, 900, 11]);
    assert.deepEqual(await after(60_000, 0), [0, 900, 12]);
  });
});
