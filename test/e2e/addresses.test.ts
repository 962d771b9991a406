/** Machines whose addresses change, with agents that were told none. */
import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { useCluster } from './harness/cluster.js';
import { kubectl } from './harness/kubectl.js';
import { note } from './harness/report.js';
import { eventually } from '../support/eventually.js';

describe('machines that move', function () {
  this.timeout(180_000);
  const cluster = useCluster(2, { agents: false, problems: [] });
  const elsewhere = (host: number, shift: number) =>
    cluster.agent(host).address.replace(/\d+$/, (last) => String(Number(last) + shift));

  const move = async (host: number, to: string) => {
    const agent = cluster.agent(host);
    await cluster.lab.readdress(host, agent.address, to);
    agent.address = to;
  };

  before('agents find their addresses', async () => {
    for (const agent of cluster.agents) agent.toldAddress = false;
    await cluster.startAgents(60_000);
    await cluster.createNamespace('moving', 1);
    await (
      await cluster.api(1)
    ).call('POST', '/api/v1/namespaces/moving/pods', {
      metadata: { name: 'talker' },
      spec: {
        nodeName: 'h2',
        terminationGracePeriodSeconds: 0,
        containers: [{ name: 'c', image: 'busybox:1.36', command: ['sh', '-c', 'echo here I am; sleep 3600'] }],
      },
    });
    await eventually('the pod runs', 30_000, async () => {
      const { status } = await (await cluster.api(1)).get('/api/v1/namespaces/moving/pods/talker');
      return status.phase === 'Running';
    });
  });

  it('serve kubectl at a new address while the agent runs, and the others find them there', async () => {
    const [old, now] = [cluster.agent(2).address, elsewhere(2, 10)];
    const { uid } = (await (await cluster.api(1)).get('/api/v1/namespaces/moving/pods/talker')).metadata;
    await move(2, now);
    const { tookMs } = await eventually('kubectl is served at the new address', 60_000, async () => {
      const { code } = await kubectl(cluster.agent(2).kubeconfig, now, ['get', 'nodes']);
      return code === 0;
    });
    note(`served at the new address after ${Math.round(tookMs)} ms`);
    await cluster.allReady();
    // What the agent wrote leads there by itself.
    assert.match(await readFile(cluster.agent(2).kubeconfig, 'utf8'), new RegExp(`https://${now}:6443`));
    const { program, args, env } = cluster.agent(2).skein('status', '--data-dir', cluster.agent(2).dataDir);
    const status = await cluster.lab.exec(2, args.slice(2), { env });
    assert.equal(status.code, 0, `${program}: ${status.stderr}`);
    assert.match(status.stdout, new RegExp(now.replaceAll('.', '\\.')));
    for (const at of [1, 2]) {
      await eventually('the node has its new address', 60_000, async () => {
        const wide = await cluster.kubectlMust(at, ['get', 'nodes', '-o', 'wide']);
        assert(wide.includes(` ${now} `) && !wide.includes(` ${old} `), wide);
        return true;
      });
      assert.match(await cluster.kubectlMust(at, ['-n', 'moving', 'logs', 'talker']), /here I am/);
      assert.match(await cluster.kubectlMust(at, ['-n', 'moving', 'exec', 'talker', '--', 'echo', 'hello']), /hello/);
    }
    const pod = await (await cluster.api(1)).get('/api/v1/namespaces/moving/pods/talker');
    assert.equal(pod.metadata.uid, uid);
  });

  it('find each other again when all of them were off and have new addresses', async () => {
    await Promise.all(cluster.agents.map((agent) => agent.stop()));
    for (const { host } of cluster.agents) await move(host, elsewhere(host, 20));
    await Promise.all(cluster.agents.map((agent) => agent.start()));
    const began = performance.now();
    await cluster.allReady(60_000);
    note(`one cluster again after ${Math.round(performance.now() - began)} ms`);
  });
});
