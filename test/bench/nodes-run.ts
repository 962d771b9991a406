/**
 * One measurement of the benchmark `nodes`, in a process of its own: `nodes-run.ts COUNT DIRECTORY`. What it has found goes to the
 * parent as a message.
 */
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { isMainThread, workerData, type MessagePort } from 'node:worker_threads';
import { ApiError, isAlreadyExists } from '../../src/api/errors.js';
import { DEPLOYMENTS, NODES, SERVICEACCOUNTS } from '../../src/api/resource.js';
import type { Deployment } from '../../src/api/types/apps-v1.js';
import type { Node } from '../../src/api/types/core-v1.js';
import { silentLogger } from '../../src/base/log.js';
import type { Client } from '../../src/client/client.js';
import { runHollowNodes } from './hollow-kubelets.js';
import { HollowCluster, isReady } from './hollow-nodes.js';

const PODS_A_NODE = 30;
/** Replicas of each Deployment. */
const REPLICAS = 60;
const WAIT_MS = 600_000;

async function until(what: string, isSo: () => Promise<boolean>): Promise<void> {
  for (const endMs = performance.now() + WAIT_MS; !(await isSo()); await sleep(250)) {
    if (performance.now() > endMs) throw new Error(`waited in vain: ${what}`);
  }
}

const deployment = (name: string): Deployment => {
  const labels = { app: name };
  const resources = { requests: { cpu: '100m', memory: '64Mi' } };
  const template = { metadata: { labels }, spec: { containers: [{ name: 'app', image: 'app:1', resources }] } };
  return {
    metadata: { name, namespace: 'default' },
    spec: { replicas: REPLICAS, selector: { matchLabels: labels }, template },
  };
};

/** As clients do: what was not answered in time is asked for again. */
async function createSurely(client: Client, wanted: Deployment): Promise<void> {
  for (;;) {
    try {
      await client.create(DEPLOYMENTS, wanted);
      return;
    } catch (error) {
      if (isAlreadyExists(error)) return;
      if (!(error instanceof ApiError && error.code === 504)) throw error;
    }
  }
}

export interface Measured {
  readonly pods: number;
  readonly seconds: number;
  /** CPU time of everything, in milliseconds. */
  readonly cpuMs: number;
}

async function measure(count: number, directory: string): Promise<Measured> {
  const cluster = new HollowCluster(join(directory, 'store'), silentLogger);
  await cluster.start();
  cluster.startNodes(count);
  const { client } = cluster;
  const takesPods = (node: Node) => isReady(node) && (node.spec?.taints ?? []).length === 0;
  const nodesForPods = async () => (await client.list(NODES, { resourceVersion: '0' })).items.filter(takesPods).length;
  const hasAccount = () =>
    client.get(SERVICEACCOUNTS, 'default', 'default').then(
      () => true,
      () => false,
    );
  await until('the namespace is furnished', hasAccount);
  await until('all nodes take pods', async () => (await nodesForPods()) === count);
  const deployments = Math.ceil((count * PODS_A_NODE) / REPLICAS);
  const pods = deployments * REPLICAS;
  const [beganMs, began] = [performance.now(), process.cpuUsage()];
  for (let i = 0; i < deployments; i++) await createSurely(client, deployment(`app-${i}`));
  await until('all pods run', () => Promise.resolve(cluster.ready === pods));
  const seconds = (performance.now() - beganMs) / 1000;
  const { user, system } = process.cpuUsage(began);
  return { pods, seconds, cpuMs: (user + system) / 1000 };
}

if (isMainThread) {
  process.on('disconnect', () => process.exit(1));
  const [, , count, directory = ''] = process.argv;
  const measured = await measure(Number(count), directory);
  process.send?.(measured, () => process.exit(0));
} else {
  const { port, count } = workerData as { readonly port: MessagePort; readonly count: number };
  await runHollowNodes(port, count);
}
