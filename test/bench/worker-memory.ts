/** The memory of one real worker in a large cluster whose other nodes and pods are only objects. */
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Api } from '../e2e/harness/api.js';
import { Cluster } from '../e2e/harness/cluster.js';
import type { Bench, Context, Figure } from './bench.js';
import { addressOf, nameOf } from './hollow-kubelets.js';
import {
  figure,
  memoryOf,
  PODS,
  PODS_PER_DEPLOYMENT,
  REAL_PODS,
  SETTLE_MS,
  startPeers,
  startRealWorker,
  WORKERS,
} from './worker-cluster.js';

/** Nodes without a kubelet, and Services whose endpoints are written by hand: all that a worker sees of other workers and their pods. */
async function writeObjects(api: Api): Promise<void> {
  for (let number = 1; number <= WORKERS; number++) {
    const status = { addresses: [{ type: 'InternalIP', address: addressOf(number) }] };
    await api.call('POST', '/api/v1/nodes', { metadata: { name: nameOf(number) }, status });
  }
  for (let done = 0; done < PODS; done += PODS_PER_DEPLOYMENT) {
    const name = `app-${done}`;
    const endpoints = Array.from({ length: Math.min(PODS_PER_DEPLOYMENT, PODS - done) }, (_, at) => {
      const node = 1 + ((done + at) % WORKERS);
      return {
        addresses: [`10.${244 + ((node + 1) >> 8)}.${(node + 1) & 255}.${2 + Math.floor((done + at) / WORKERS)}`],
        conditions: { ready: true, serving: true, terminating: false },
        nodeName: nameOf(node),
        targetRef: { kind: 'Pod', name: `${name}-${at}`, uid: randomUUID() },
      };
    });
    await api.call('POST', '/apis/discovery.k8s.io/v1/namespaces/default/endpointslices', {
      metadata: { name, labels: { 'kubernetes.io/service-name': name } },
      addressType: 'IPv4',
      ports: [{ name: '', port: 80 }],
      endpoints,
    });
    await api.call('POST', '/api/v1/namespaces/default/services', {
      metadata: { name },
      spec: { ports: [{ port: 80 }] },
    });
  }
}

async function runMemory(context: Context): Promise<Figure[]> {
  const cluster = new Cluster();
  context.defer(() => cluster.forgetLogs());
  context.defer(() => cluster.close());
  await cluster.openHosts(2, 'public:1,2');
  const [peer, worker] = [cluster.agent(1), cluster.agent(2)];
  await startPeers(cluster, [peer]);
  await startRealWorker(cluster, worker, await peer.createToken('--worker'));
  const alone = await memoryOf(worker);
  context.log(`${WORKERS} Nodes and ${PODS} endpoints are written`);
  await writeObjects(await cluster.api(1));
  await sleep(SETTLE_MS + context.seconds * 1000);
  const { resident, own } = await memoryOf(worker);
  return [
    figure(`a worker's memory with ${REAL_PODS} pods`, alone.resident, 'MiB', 100),
    figure(`the same among ${WORKERS} Nodes and ${PODS} endpoints`, resident, 'MiB', 100),
    figure('of that, not the code of Node.js', own, 'MiB'),
  ];
}

export const workerMemory: Bench = {
  name: 'worker-memory',
  about: `the memory of a real worker among ${WORKERS} Nodes and ${PODS} endpoints that are only objects`,
  hosts: true,
  limitSeconds: 900,
  run: runMemory,
};
