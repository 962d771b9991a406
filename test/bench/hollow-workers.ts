/**
 * Simulated workers in a process of their own: `hollow-workers.ts TOKEN FIRST COUNT`. Each joins, follows its feed,
 * renews its Lease and reports its Node with a real worker's code, over HTTPS. They share a machine, so they keep only
 * their own objects and the digests of the shared ones, and `hollow-pods.ts` stands in for the kubelet.
 */
import { joinAsWorker, type WorkerJoin } from '../../src/features/workers/machine/enrol.js';
import { NODES } from '../../src/api/resource.js';
import type { Node } from '../../src/api/types/core-v1.js';
import { systemClock } from '../../src/base/clock.js';
import { silentLogger } from '../../src/base/log.js';
import { noMetrics } from '../../src/base/metrics.js';
import { seededRandom } from '../../src/base/random.js';
import { VERSION } from '../../src/api/features/build-version.js';
import { readyCondition } from '../../src/api/readiness.js';
import { NodeRegistration } from '../../src/node/kubelet/node-registration.js';
import { FakeRuntime } from '../../src/node/runtime/fake/fake-runtime.js';
import { shellProgram } from '../../src/node/runtime/fake/shell-program.js';
import { newNode } from '../../src/node/kubelet/node-identity.js';
import { JoinError } from '../../src/security/ca/token.js';
import { newWorkerKey } from '../../src/features/workers/machine/identity.js';
import { WorkerSession } from '../../src/features/workers/machine/session.js';
import { addressOf, machineAt, nameOf } from './hollow-kubelets.js';
import { HollowMirror } from './hollow-mirror.js';
import { hollowPods } from './hollow-pods.js';

const TOGETHER = 8;
const NO_NETWORK = {
  handOver: () => Promise.resolve(),
  reserve: () => Promise.resolve([]),
  attach: () => Promise.resolve([]),
  detach: () => Promise.resolve(),
};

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
  const deps = { ...base, save: () => Promise.resolve(), onRemoved: () => undefined };
  const session = new WorkerSession(deps, identity, new HollowMirror(nodeName));
  const { mirror, client } = session;
  for (const service of session.services) await service.start();
  await session.synced;
  while (!session.node?.spec?.podCIDR) await systemClock.sleep(100);
  const address = addressOf(number);
  const runtime = new FakeRuntime({ ...base, network: NO_NETWORK }, { programs: shellProgram, images: ['app:1'] });
  const options = { nodeName, addresses: [address], kubeletVersion: VERSION.gitVersion, kubeletPort: 10_250 };
  await hollowPods(base, session, address, session.node.spec.podCIDR.replace(/\.0\/24$/, '')).start();
  const registration = new NodeRegistration(
    { ...base, client, runtime, machine: machineAt(address), watchedNode: () => session.node },
    options,
  );
  mirror.listen(NODES.resource, (now) => {
    if (now && readyCondition(now as Node)?.status === 'Unknown') registration.refresh();
  });
  await registration.start();
}

const [token = '', first, count] = process.argv.slice(2);
const numbers = Array.from({ length: Number(count) }, (_, at) => Number(first) + at);
await Promise.all(
  Array.from({ length: TOGETHER }, async () => {
    for (let number = numbers.shift(); number !== undefined; number = numbers.shift()) await startWorker(token, number);
  }),
);
