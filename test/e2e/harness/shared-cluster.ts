/**
 * One cluster of two hosts for the suites that break nothing, each in a namespace of its own. It stays up until another suite needs
 * the lab, or the run ends. List such a file under [shared cluster] in test/selection.txt, so that they follow each other.
 */
import { eventually } from '../../support/eventually.js';
import { Cluster } from './cluster.js';
import { Lab, noHostsReason } from './lab.js';
import { assertOnlyProblems } from './problems.js';
import { dump, loudlySkipped } from './report.js';

const HOSTS = 2;
const cluster = new Cluster();
let isOpen = false;
let hasFailed = false;

async function close(): Promise<void> {
  if (!isOpen) return;
  isOpen = false;
  await cluster.close();
  if (!hasFailed) await cluster.forgetLogs();
  cluster.agents.length = 0;
}

async function open(): Promise<void> {
  if (isOpen) return;
  await cluster.openHosts(HOSTS);
  isOpen = true;
  Lab.vacate = close;
  await cluster.startAgents();
}

async function withLogsOnFailure(work: () => Promise<void>): Promise<void> {
  try {
    await work();
  } catch (error) {
    hasFailed = true;
    dump(await cluster.describe());
    // The next suite starts with a new cluster.
    await close();
    throw error;
  }
}

after('the shared cluster is gone', function () {
  this.timeout(120_000);
  return close();
});

/** As `useCluster`. The suite must leave no problem behind. */
export function useSharedCluster(namespace: string): Cluster {
  let failed = false;
  before('the shared cluster has a namespace for this suite', async function () {
    this.timeout(180_000);
    const reason = noHostsReason();
    if (reason !== undefined) {
      loudlySkipped(reason);
      this.skip();
    }
    await withLogsOnFailure(async () => {
      await open();
      await cluster.createNamespace(namespace, 1);
      const account = `/api/v1/namespaces/${namespace}/serviceaccounts/default`;
      for (const { host } of cluster.agents)
        await eventually(account, 60_000, async () => (await cluster.api(host)).get(account));
    });
  });
  afterEach('show the logs of a failure', async function () {
    this.timeout(10_000);
    if (this.currentTest?.state !== 'failed') return;
    failed = hasFailed = true;
    dump(await cluster.describe());
  });
  after('the suite has left no problem', async function () {
    this.timeout(240_000);
    if (failed) return close();
    if (!isOpen) return;
    await withLogsOnFailure(async () => {
      await assertOnlyProblems(cluster.agents, []);
      await (await cluster.api(1)).call('DELETE', `/api/v1/namespaces/${namespace}`);
    });
  });
  return cluster;
}
