/** In-place resize: the pod's status and the containers' own cgroups agree with the spec. */
import assert from 'node:assert/strict';
import type { Context, Rows } from '../framework/context.js';
import type { Json } from '../framework/http.js';
import { idle, isReady, Pods, type Pod } from '../framework/pods.js';

const MIB = 1 << 20;
/** The CPU quota and the memory limit, on either version of cgroups. */
const LIMITS =
  'cd /sys/fs/cgroup; cat cpu.max cpu/cpu.cfs_quota_us memory.max memory/memory.limit_in_bytes 2>/dev/null | cut -d" " -f1';

/** Millicores and MiB. */
type Amounts = { readonly cpu?: number; readonly memory?: number };
type Size = { readonly requests?: Amounts; readonly limits?: Amounts };

const listOf = ({ cpu, memory }: Amounts) => ({
  ...(cpu ? { cpu: `${cpu}m` } : {}),
  ...(memory ? { memory: `${memory}Mi` } : {}),
});
const resourcesOf = ({ requests, limits }: Size): Json => ({
  ...(requests ? { requests: listOf(requests) } : {}),
  ...(limits ? { limits: listOf(limits) } : {}),
});
const exactly = (cpu: number, memory: number): Size => ({ requests: { cpu, memory }, limits: { cpu, memory } });
const nameOf = (index: number) => `c${index}`;

async function start(t: Context, sizes: readonly Size[], more: readonly Json[] = []): Promise<[Pods, Pod]> {
  const pods = await Pods.open(t, 'resize');
  const containers = sizes.map((size, index) =>
    idle({ name: nameOf(index), resources: resourcesOf(size), ...more[index] }),
  );
  const pod = await pods.create({ restartPolicy: 'OnFailure', containers });
  await expectSizes(pod, await pod.get(), sizes);
  return [pods, pod];
}

async function expectSizes(pod: Pod, written: Json, sizes: readonly Size[], restarts: readonly number[] = []) {
  const { status } = await pod.until(
    'resized',
    (one) =>
      isReady(one) &&
      one.status.observedGeneration === written.metadata.generation &&
      !one.status.conditions.some(({ type }: Json) => String(type).startsWith('PodResize')),
  );
  for (const [index, size] of sizes.entries()) {
    const { resources, allocatedResources, restartCount } = status.containerStatuses[index];
    const wanted = resourcesOf(size);
    assert.deepEqual(resourcesOf(size), written.spec.containers[index].resources);
    assert.deepEqual([resources, allocatedResources, restartCount], [wanted, wanted.requests, restarts[index] ?? 0]);
    const [quota, memory] = (await pod.run(LIMITS, nameOf(index))).trim().split('\n');
    const { cpu, memory: mebibytes } = size.limits ?? {};
    // systemd rounds a quota up to whole percents.
    const quotas = cpu ? [Math.max(1000, cpu * 100), Math.ceil(cpu / 10) * 1000].map(String) : ['max', '-1'];
    assert.ok(quotas.includes(quota!), `${nameOf(index)} has the quota ${quota}`);
    if (mebibytes) assert.equal(Number(memory), mebibytes * MIB);
  }
}

async function resize([pods, pod]: [Pods, Pod], sizes: readonly Size[], restarts?: readonly number[]): Promise<void> {
  const containers = sizes.map((size, index) => ({ name: nameOf(index), resources: resourcesOf(size) }));
  const written = await pods.resource.patch(pod.name, { spec: { containers } }, 'strategic', 'resize');
  await expectSizes(pod, written, sizes, restarts);
}

async function burstable(t: Context): Promise<void> {
  const between = (low: number, high: number): Size => ({
    requests: { cpu: low, memory: low + 15 },
    limits: { cpu: high, memory: high + 15 },
  });
  const restarting = { resizePolicy: [{ resourceName: 'memory', restartPolicy: 'RestartContainer' }] };
  const started = await start(
    t,
    [{}, { requests: { cpu: 20 } }, between(20, 40), between(20, 40)],
    [{}, {}, {}, restarting],
  );
  await resize(
    started,
    [{ requests: { cpu: 20, memory: 35 } }, between(20, 40), between(10, 30), between(30, 50)],
    [0, 0, 0, 1],
  );
}

async function equivalents(t: Context): Promise<void> {
  const started = await start(t, [{ requests: { cpu: 2 }, limits: { cpu: 10 } }]);
  await resize(started, [{ requests: { cpu: 1 }, limits: { cpu: 5 } }]);
}

async function replace(t: Context): Promise<void> {
  const [pods, pod] = await start(t, [exactly(20, 35)]);
  const change = (one: Json) => void (one.spec.containers[0].resources = resourcesOf(exactly(30, 45)));
  await expectSizes(pod, await pods.resource.update(pod.name, change, 'resize'), [exactly(30, 45)]);
  const [whole, part] = [await pod.get(), await pods.resource.get(pod.name, 'resize')];
  assert.deepEqual([part.kind, part.metadata.uid, part.spec], ['Pod', whole.metadata.uid, whole.spec]);
}

export const rows: Rows = {
  'resize-burstable': burstable,
  'resize-equivalents': equivalents,
  'resize-replace': replace,
};
