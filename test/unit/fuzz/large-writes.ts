/** Writes large objects in every way, in a namespace with a quota, a LimitRange and Pod Security warnings. */
import assert from 'node:assert/strict';
import { seededRandom } from '../../../src/base/random.js';
import type { KubeObject, Stored } from '../../../src/api/object.js';
import { NAMESPACES, RESOURCEQUOTAS, SERVICEACCOUNTS, type ResourceRef } from '../../../src/api/resource.js';
import { KindRegistry } from '../../../src/api/schema/registry.js';
import { createWritePipeline } from '../../../src/control/apiserver/pipeline.js';
import { SYSTEM_USER } from '../../../src/control/apiserver/writes/executor.js';
import type { WriteRequest } from '../../../src/control/apiserver/writes/write-request.js';
import { podInfoOf } from '../../../src/control/scheduler/pod-info.js';
import type { Pod } from '../../../src/api/types/core-v1.js';
import { ManualClock } from '../../simulator/manual-clock.js';
import { MemoryStore } from '../../simulator/memory-store.js';

const registry = KindRegistry.load();
const LIMITRANGES: ResourceRef = { ...RESOURCEQUOTAS, resource: 'limitranges', kind: 'LimitRange' };

/** Returns the work, so that the preparation is not measured. */
export async function prepareWrites(
  resource: ResourceRef,
  object: KubeObject,
  createOnly = false,
): Promise<() => Promise<void>> {
  const { executor } = createWritePipeline({ registry, random: seededRandom(1) });
  const store = new MemoryStore({ clock: new ManualClock(), executor });
  let requests = 0;
  const write = async (of: ResourceRef, part: Partial<WriteRequest>, body: unknown) => {
    const id = String(++requests);
    const reply = await store.write(id, {
      id,
      group: of.group,
      version: of.version,
      resource: of.resource,
      subresource: '',
      name: '',
      namespace: of.namespaced ? 'default' : '',
      user: SYSTEM_USER,
      dryRun: false,
      force: true,
      fieldManager: `manager-${id}`,
      fieldValidation: 'Warn',
      contentType: 'application/json',
      verb: 'create',
      ...part,
      body: Buffer.from(JSON.stringify(body)),
    });
    assert.ok(reply.code < 400, `${part.verb} ${part.patch}: ${JSON.stringify(reply.body).slice(0, 400)}`);
    return reply.body as KubeObject;
  };
  const labels = { 'pod-security.kubernetes.io/warn': 'restricted' };
  await write(NAMESPACES, {}, { metadata: { name: 'default', labels } });
  await write(SERVICEACCOUNTS, {}, { metadata: { name: 'default' } });
  const limits = [
    { type: 'Container', default: { cpu: '1m' } },
    { type: 'Pod', max: { cpu: '1M' } },
  ];
  await write(LIMITRANGES, {}, { metadata: { name: 'l' }, spec: { limits } });
  const hard = { cpu: '1M' };
  const quota = await write(RESOURCEQUOTAS, {}, { metadata: { name: 'q' }, spec: { hard } });
  await write(
    RESOURCEQUOTAS,
    { verb: 'update', name: 'q', subresource: 'status' },
    { ...quota, status: { hard, used: { cpu: '0' } } },
  );
  const { name = '' } = object.metadata;
  return async () => {
    const stored = await write(resource, {}, object);
    if (resource.kind === 'Pod') podInfoOf(stored as Stored<Pod>);
    if (createOnly) return;
    const { resourceVersion: _, managedFields: __, ...metadata } = stored.metadata;
    const changed = (value: string) => ({
      ...stored,
      metadata: { ...metadata, labels: { ...metadata.labels, value } },
    });
    await write(resource, { verb: 'update', name, dryRun: true }, changed('a'));
    await write(resource, { verb: 'patch', patch: 'strategic', name, dryRun: true }, changed('b'));
    await write(resource, { verb: 'patch', patch: 'apply', name, dryRun: true }, changed('c'));
  };
}
