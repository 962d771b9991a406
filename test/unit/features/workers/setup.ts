/** A real API pipeline on a memory store, with two workers `w1` and `w2` that have joined. */
import { createTokenStore } from '../../../../src/admin/tokens.js';
import { DEFAULT_ADMISSION } from '../../../../src/security/admission/default-plugins.js';
import { workerGuards } from '../../../../src/features/workers/guards.js';
import { joinWorker } from '../../../../src/features/workers/peer/join.js';
import type { KubeObject } from '../../../../src/api/object.js';
import { NAMESPACES, NODES, PODS, SERVICEACCOUNTS, type ResourceRef } from '../../../../src/api/resource.js';
import { workerUser, type WorkerName } from '../../../../src/api/workers/nodes.js';
import { workerIdOfKey } from '../../../../src/api/workers/protocol.js';
import { silentLogger } from '../../../../src/base/log.js';
import { noMetrics } from '../../../../src/base/metrics.js';
import { seededRandom } from '../../../../src/base/random.js';
import { InProcessClient } from '../../../../src/control/apiserver/client.js';
import { createApiPipeline, createWritePipeline } from '../../../../src/control/apiserver/pipeline.js';
import type { UserInfo } from '../../../../src/security/authn/user.js';
import { createToken, parseToken } from '../../../../src/security/ca/token.js';
import { FORMATS } from '../../../../src/api/formats.js';
import { ManualClock } from '../../../simulator/manual-clock.js';
import { MemoryStore } from '../../../simulator/memory-store.js';
import { newWorkerKey, publicKeyOf } from '../../../../src/features/workers/machine/identity.js';
import { registry } from '../../control/apiserver/setup.js';

export async function clusterWithWorkers() {
  const random = seededRandom(7);
  const clock = new ManualClock();
  const base = { clock, random, log: silentLogger, metrics: noMetrics };
  const writes = createWritePipeline({ registry, random }, { ...DEFAULT_ADMISSION, workers: workerGuards });
  const store = new MemoryStore({ clock, executor: writes.executor });
  const pipeline = createApiPipeline({ ...base, registry, store, writes, clusterSecret: random.bytes(32) });
  await pipeline.followers.start();
  const { client, reads } = pipeline;
  const clientOf = (user: UserInfo) =>
    new InProcessClient({ store: pipeline.admitting(store), reads, random }, { user });
  const create = (resource: ResourceRef, name: string, fields: object = {}, namespace = 'default') =>
    client.create(resource, {
      metadata: { name, ...(resource.namespaced ? { namespace } : {}) },
      ...fields,
    } as KubeObject);
  for (const name of ['default', 'other', 'kube-system']) {
    await create(NAMESPACES, name);
    await create(SERVICEACCOUNTS, 'default', {}, name);
  }
  const tokens = createTokenStore(client);
  const newToken = async (role: { worker?: boolean; node?: string } = { worker: true }) =>
    parseToken(
      await createToken({ ...base, store: tokens }, { addresses: ['a:1'], caHash: 'h', ttlMs: 60_000, ...role }),
      0,
    );
  const deps = {
    ...base,
    tokens,
    client,
    clientOf,
    facts: { clusterId: 'c', clusterCidr: '10.244.0.0/14', serviceCidr: '10.96.0.0/12' },
    issue: () => Promise.resolve({ client: '', serving: '' }),
    info: () => ({ ca: '', servers: [] }),
    isPeer: (name: string) => name === 'peer',
    refusal: () => undefined,
    level: () => FORMATS.newest,
  };
  const token = await newToken();

  async function join(name: string, { keyPem = newWorkerKey(), fields = {}, with: used = token } = {}) {
    const publicKey = publicKeyOf(keyPem);
    const request = {
      tokenId: used.id,
      tokenSecret: used.secret,
      publicKey: publicKey.toString('base64'),
      node: { metadata: { name } },
      formats: [FORMATS.oldest, FORMATS.newest],
      ...fields,
    };
    const { status, body } = await joinWorker(deps, Buffer.from(JSON.stringify(request)));
    const { message = '' } = JSON.parse(body) as { message?: string };
    return { status, message, keyPem, name, id: workerIdOfKey(publicKey) };
  }

  const [w1, w2] = [await join('w1'), await join('w2')];
  await client.patch(NODES, '', 'w1', 'merge', { spec: { podCIDR: '10.244.1.0/24' } });
  await client.patch(NODES, '', 'w2', 'merge', { spec: { podCIDR: '10.244.2.0/24' } });
  const runPod = (name: string, nodeName: string, spec: object = {}, namespace = 'default') => {
    const containers = [{ name: 'c', image: 'nginx', env: [{ name: 'PASSWORD', value: `of-${name}` }] }];
    return create(
      PODS,
      name,
      { spec: { nodeName, automountServiceAccountToken: false, containers, ...spec } },
      namespace,
    );
  };
  const as = (worker: WorkerName) => clientOf(workerUser(worker));
  return { ...base, store, pipeline, client, clientOf, create, newToken, join, runPod, as, w1, w2 };
}

export type WorkerCluster = Awaited<ReturnType<typeof clusterWithWorkers>>;

export const mounting = (...sources: object[]) => ({
  volumes: sources.map((source, at) => ({ name: `v${at}`, ...source })),
});
