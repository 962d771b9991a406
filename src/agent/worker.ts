/**
 * The agent of a worker: the node's parts over a peer's API (ADR 44). It loads no store, no API server, no controller
 * and no libp2p.
 *
 * ```
 * identity -> link to a peer -> mirror -> node
 * ```
 */
import { systemClock } from '../base/clock.js';
import { systemRandom } from '../base/random.js';
import { ClusterIpv6Setting } from '../cluster/cluster-ipv6.js';
import { MachineAddress } from '../platform/host/machine-address.js';
import type { RunOptions } from '../platform/host/run-options.js';
import { listenHostOf } from '../cluster/joining/machine-names.js';
import { machineRangeWarning } from '../cluster/joining/pod-range.js';
import { KernelEvents, ADDRESSES_AND_ROUTES } from '../node/network/kernel-events.js';
import { PrometheusMetrics } from '../platform/observability/metrics.js';
import { runWorkerOn, type WorkerMachine } from '../features/workers/machine/run.js';
import { startingIdentity, createWorker } from '../features/workers/machine/worker.js';
import type { AgentConfig } from './config.js';
import type { NodeSettings } from './node-settings.js';
import { createNode, vacateNode } from './node.js';
import { surviveUncaughtErrors, plainStartError, logOf } from './process.js';

export async function runWorker(config: AgentConfig, options: RunOptions): Promise<void> {
  const metrics = new PrometheusMetrics();
  metrics.collectProcess(systemClock);
  const base = { clock: systemClock, random: systemRandom, log: logOf(config), metrics };
  surviveUncaughtErrors(base);
  const identity = await startingIdentity(config.dataDir);
  const { nodeName, clusterId, clusterCidr, serviceCidr } = identity;
  const kernelEvents = new KernelEvents(base, ADDRESSES_AND_ROUTES);
  const address = await MachineAddress.find({ ...base, events: kernelEvents }, config);
  const rangeWarning = machineRangeWarning(clusterCidr, address.all);
  if (rangeWarning !== undefined) base.log.warn(rangeWarning);
  const listenHost = listenHostOf(config, address);
  const worker = await createWorker(base, { config, identity, address, listenHost });
  const ipv6 = new ClusterIpv6Setting(worker.deps, { prefix: undefined, clusterId });
  const place = { nodeName, clusterCidr, serviceCidr, address, listenHost, kernelEvents, ipv6 };
  const settings = (ingress: boolean): NodeSettings => ({ ...place, ...worker.node, config: { ...config, ingress } });
  const machine: WorkerMachine = {
    config,
    services: [kernelEvents, address],
    clusterServices: [ipv6],
    createNode: (hasIngress) => createNode(worker.deps, settings(hasIngress)),
    vacateNode: () => vacateNode(worker.deps, settings(false)),
    startError: plainStartError,
  };
  await runWorkerOn(machine, worker, options);
}
