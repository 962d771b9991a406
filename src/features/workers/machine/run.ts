/** The life of a worker: when its node starts and starts again, and what follows a promotion, a removal or a clone. */
import { EventEmitter, once } from 'node:events';
import { existsSync } from 'node:fs';
import { NODES } from '../../../api/resource.js';
import { servesIngresses } from '../../../api/workers/nodes.js';
import { waitAtMost } from '../../../base/at-most.js';
import { ServiceGroup, type Service } from '../../../base/lifecycle.js';
import { isMachineShutdown, type RunOptions } from '../../../platform/host/run-options.js';
import { markSecondInstance, SecondInstanceError } from '../../../platform/host/second-instance.js';
import { RemovedError } from '../../../platform/host/removed.js';
import { TRIAL } from '../../../installation/trial.js';
import { RoleChange } from '../role.js';
import type { Ending, Worker } from './worker.js';

/**
 * How long startup waits for a peer before it uses the state on disk: the worker's pods may have been moved meanwhile.
 */
const PATIENCE_MS = 5_000;
/** How long the agent waits at its end for the answer to an upgrade or promotion. */
const ANSWER_MS = 3_000;

interface WorkerNode extends Service {
  shutDown(): Promise<void>;
}

export interface WorkerMachine {
  readonly config: { readonly dataDir: string; readonly ingress: boolean };
  /** These start first. */
  readonly services: readonly Service[];
  /** These start once the cluster's objects can be read. */
  readonly clusterServices: readonly Service[];
  createNode(hasIngress: boolean): Promise<WorkerNode>;
  vacateNode(): Promise<void>;
  /** Puts a service's failure to start into words. */
  startError(error: unknown): unknown;
}

/**
 * Runs until the signal aborts; containers keep running unless the machine shuts down. Throws with one clear line when
 * it cannot start or go on.
 */
export async function runWorkerOn(
  machine: WorkerMachine,
  worker: Worker,
  { signal, onProgress, onReady }: RunOptions,
): Promise<void> {
  const { session, hasCopy, ended, admin } = worker;
  const { clock, log } = worker.deps;
  const { nodeName, clusterId } = worker.identity;
  const { dataDir, ingress } = machine.config;
  if (signal.aborted) return;
  signal.addEventListener('abort', () => ended.resolve('stopped'), { once: true });
  const events = new EventEmitter<{ ingress: [] }>();
  const wantsIngress = () => ingress && session.node !== undefined && servesIngresses(session.node);
  session.mirror.listen(NODES.resource, () => {
    if (wantsIngress()) events.emit('ingress');
  });
  const running: Service[] = [];
  const start = async (service: Service) => {
    await service.start().catch((error: unknown) => Promise.reject(machine.startError(error)));
    running.push(service);
    onProgress?.();
  };
  let ending: Ending | undefined;
  try {
    await start(new ServiceGroup('worker', [...machine.services, ...worker.services], log));
    // A new build has to show that it reaches a peer, or it is rolled back.
    const patience = hasCopy && !existsSync(TRIAL) ? [clock.sleep(PATIENCE_MS, signal).catch(() => undefined)] : [];
    ending = await Promise.race([ended.promise, Promise.race([session.synced, ...patience]).then(() => undefined)]);
    if (ending === undefined)
      await start(new ServiceGroup('worker-parts', [...machine.clusterServices, worker.registry.service], log));
    // The node restarts when the worker is assigned to serve Ingresses; until then it loads none of that code.
    for (let isFirst = true; ending === undefined; isFirst = false) {
      if (!isFirst) await running.pop()?.stop();
      const hasIngress = wantsIngress();
      const ingressEnabled = hasIngress ? [] : [once(events, 'ingress').then(() => undefined)];
      const node = await machine.createNode(hasIngress);
      await start(node);
      if (isFirst) log.info('ready', { worker: nodeName, cluster: clusterId });
      if (isFirst) onReady?.();
      ending = await Promise.race([ended.promise, ...ingressEnabled]);
      if (isMachineShutdown(signal) && ending === 'stopped') await node.shutDown();
    }
  } finally {
    await waitAtMost(clock, ANSWER_MS, admin.answered());
    for (const service of running.toReversed()) await service.stop();
    log.info('stopped');
  }
  if (ending === 'promoted') throw new RoleChange('peer');
  if (ending === 'duplicate') {
    await markSecondInstance(dataDir);
    await machine.vacateNode();
    throw new SecondInstanceError(nodeName, dataDir);
  }
  if (ending !== 'removed') return;
  // The worker's pods run elsewhere by now.
  await worker.forget();
  await machine.vacateNode();
  throw new RemovedError('this worker was removed from the cluster; to bring it back, join with a new worker token');
}
