/** A cluster of real hosts, each with a Docker Engine and an agent of the build: what containers do counts. */
import { readFile, writeFile } from 'node:fs/promises';
import { Cluster as HostCluster } from '../../e2e/harness/cluster.js';
import { noHostsReason } from '../../e2e/harness/lab.js';
import { copyImages } from '../../e2e/harness/containerd.js';
import type { Cluster } from './cluster.js';
import { loadImages } from './helper/images.js';
import { openCluster } from './kubeconfig.js';

const READY_MS = 120_000;

/** Starts them and waits until all are Ready and have the images. Rejects where there can be no hosts. */
export async function startHosts(count = 3): Promise<Cluster> {
  const reason = noHostsReason();
  if (reason !== undefined) throw new Error(reason);
  const hosts = new HostCluster();
  try {
    await hosts.openHosts(count);
    const numbers = hosts.agents.map(({ host }) => host);
    await Promise.all([
      hosts.startAgents(READY_MS),
      loadImages(numbers.map((host) => hosts.lab.dockerHost(host))).then((names) =>
        copyImages(hosts.lab, numbers, names),
      ),
    ]);
    const shared = await readFile(hosts.kubeconfig, 'utf8');
    const kubeconfigs = hosts.agents.map(async ({ address, host }) => {
      const path = `${hosts.lab.dataDir(host)}.kubeconfig`;
      await writeFile(path, shared.replace(/server: \S+/, `server: https://${address}:6443`), { mode: 0o600 });
      return path;
    });
    const cluster = await openCluster(await Promise.all(kubeconfigs), { runsContainers: true });
    // Free addresses of the hosts' link, so that Gateways and load balancers have some of their own.
    const link = hosts.lab.address(1).replace(/\d+$/, '');
    await cluster.api.call('POST', '/api/v1/namespaces/kube-system/configmaps', {
      body: { metadata: { name: 'skein-address-pools' }, data: { default: `${link}100-${link}250` } },
    });
    const stop = async () => {
      await cluster.stop();
      await hosts.close();
      await hosts.forgetLogs();
    };
    return { ...cluster, description: `${count} hosts with a Docker Engine each`, stop };
  } catch (error) {
    process.stdout.write(`${await hosts.describe()}\n`);
    await hosts.close();
    throw error;
  }
}
