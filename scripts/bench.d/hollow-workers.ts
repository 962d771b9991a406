/**
 * Simulated workers in a process of their own: `hollow-workers.ts TOKEN FIRST COUNT`. Each joins, follows its feed, renews its Lease and
 * runs a real kubelet over make-believe containers, all over HTTPS as a real one does. They share a machine, so they keep only their own
 * objects, and the digests of the shared ones.
 */
import { joinAsWorker, type WorkerJoin } from '../../src/workers/machine/enrol.js';
import type { KubeObject } from '../../src/api/object.js';
import { NODES } from '../../src/api/resource.js';
import type { Node } from '../../src/api/types/core-v1.js';
import { systemClock } from '../../src/base/clock.js';
import { silentLogger } from '../../src/base/log.js';
import { noMetrics } from '../../src/base/metrics.js';
import { seededRandom } from '../../src/base/random.js';
import { Informer } from '../../src/client/informer.js';
import { newNode } from '../../src/node/kubelet/node-identity.js';
import { JoinError } from '../../src/security/ca/token.js';
import { newWorkerKey } from '../../src/workers/machine/identity.js';
import { WorkerSession } from '../../src/workers/machine/session.js';
import { addressOf, nameOf, startNode } from './hollow-kubelets.js';

const TOGETHER = 10;
const NOTHING: KubeObject = { metadata: { namespace: '-', resourceVersion: '0' } };

/** As a service does, which is started again after a join that timed out. */
async function joined(token: string, request: WorkerJoin): ReturnType<typeof joinAsWorker> {
  try {
    return await joinAsWorker(systemClock, token, request);
  } catch (error) {
    if (!(error instanceof JoinError) || !['unreachable', 'failed'].includes(error.code)) throw error;
    await systemClock.sleep(1_000);
    return joined(token, request);
  }
}

async function startWorker(token: string, number: number): Promise<void> {
  const base = { clock: systemClock, random: seededRandom(number), log: silentLogger, metrics: noMetrics };
  const nodeName = nameOf(number);
  const node = newNode({ nodeName, addresses: [addressOf(number)], labels: { hollow: 'true' } }, 'amd64');
  const { identity } = await joined(token, { node, keyPem: newWorkerKey() });
  const session = new WorkerSession({ ...base, save: () => Promise.resolve(), onRemoved: () => undefined }, identity);
  const { mirror, client } = session;
  const apply = mirror.apply.bind(mirror);
  mirror.apply = (message) =>
    apply('hash' in message ? { type: 'put', key: message.key, hash: message.hash, object: NOTHING } : message);
  for (const service of session.services) await service.start();
  await session.synced;
  while (!session.node?.spec?.podCIDR) await systemClock.sleep(100);
  const nodes = new Informer<Node>({ ...base, client }, NODES, { fieldSelector: `metadata.name=${nodeName}` });
  await nodes.start();
  await startNode(client, number, nodes, session.node.spec.podCIDR.replace(/\.0\/24$/, ''));
}

const [token = '', first, count] = process.argv.slice(2);
const numbers = Array.from({ length: Number(count) }, (_, at) => Number(first) + at);
await Promise.all(
  Array.from({ length: TOGETHER }, async () => {
    for (let number = numbers.shift(); number !== undefined; number = numbers.shift()) await startWorker(token, number);
  }),
);
