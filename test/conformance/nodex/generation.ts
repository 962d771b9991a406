/** A pod's generation counts the changes of its spec, and its node says which one it has seen. */
import assert from 'node:assert/strict';
import { ENTRYPOINT_IMAGE } from '../clusters/helper/images.js';
import type { Context, Rows } from '../framework/context.js';
import type { Json } from '../framework/http.js';
import { idle, Pods, shell, type Pod } from '../framework/pods.js';

const observed = (pod: Pod, generation: number) =>
  pod.until(`at generation ${generation}`, ({ status }) => status.observedGeneration === generation);

async function updates(t: Context): Promise<void> {
  const pods = await Pods.open(t, 'generation');
  const pod = await pods.create({ initContainers: [shell('true', { name: 'init' })], containers: [idle()] });
  assert.equal((await pod.ready()).metadata.generation, 1);
  const changes: readonly [generation: number, change: (one: Json) => unknown][] = [
    [1, () => undefined],
    [2, ({ spec }) => spec.tolerations.push({ key: 'example.com/any', operator: 'Exists' })],
    [3, ({ spec }) => (spec.activeDeadlineSeconds = 5_000)],
    [4, ({ spec }) => (spec.containers[0].image = ENTRYPOINT_IMAGE)],
    [5, ({ spec }) => (spec.initContainers[0].image = ENTRYPOINT_IMAGE)],
    [5, ({ metadata }) => (metadata.annotations = { note: 'no spec' })],
    [5, ({ metadata }) => (metadata.generation = 1)],
  ];
  for (const [generation, change] of changes) {
    assert.equal((await pods.resource.update(pod.name, (one) => void change(one))).metadata.generation, generation);
    const { status } = await observed(pod, generation);
    assert.equal(status.conditions.find(({ type }: Json) => type === 'Ready').observedGeneration, generation);
  }
}

async function deletion(t: Context): Promise<void> {
  const pods = await Pods.open(t, 'generation');
  // It ignores the signal, and so stays for its grace period.
  const pod = await pods.create({ containers: [shell('sleep 100000')] }, { generation: 100 });
  t.cleanup(() => pod.delete({ gracePeriodSeconds: 0 }));
  assert.equal((await pod.ready()).metadata.generation, 1);
  assert.equal((await pod.delete({ gracePeriodSeconds: 300 })).metadata.generation, 2);
  await observed(pod, 2);
}

async function manyUpdates(t: Context): Promise<void> {
  const pods = await Pods.open(t, 'generation');
  const pod = await pods.create({ activeDeadlineSeconds: 5_000, containers: [idle()] });
  await pod.ready();
  for (let count = 1; count < 500; count++) {
    await pods.resource.patch(pod.name, { spec: { activeDeadlineSeconds: 5_000 - count } });
  }
  assert.equal((await observed(pod, 500)).metadata.generation, 500);
}

export const rows: Rows = { 'podgen-500': manyUpdates, 'podgen-delete': deletion, 'podgen-updates': updates };
