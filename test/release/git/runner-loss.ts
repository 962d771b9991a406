/** The runner is cut off, and its machine dies, while a migration runs. It leaves one host dead. */
import assert from 'node:assert/strict';
import type { Cluster } from '../../e2e/harness/cluster.js';
import { type Clone } from '../../e2e/harness/git-server.js';
import { composeFile, IMAGE, OFTEN, until, useGit, WEB } from '../../e2e/harness/git.js';
import { webhookServer } from '../../support/alert-servers.js';

export function runnerLoss(cluster: Cluster): void {
  const { server, address, git, get, status, ends, serves } = useGit(cluster);
  const kubectl = (...args: string[]) => cluster.kubectlMust(1, args);
  let receiver: Awaited<ReturnType<typeof webhookServer>>;
  let clone: Clone;
  /** The migration of this version may end. */
  let released = 'first';
  const runsOf = (version: string) => receiver.requests.filter(({ path }) => path === `/run/${version}`).length;

  function push(version: string): Promise<string> {
    const deploy = { placement: { constraints: [`node.hostname == ${cluster.agent(1).name}`] } };
    const script = `wget -qO- ${receiver.url}/run/${version}; until wget -qO- ${receiver.url} | grep ${version}; do sleep 1; done`;
    const migrate = { image: IMAGE, command: ['sh', '-c', script], deploy };
    const web = {
      ...WEB,
      ports: ['8082:80'],
      deploy,
      depends_on: { migrate: { condition: 'service_completed_successfully' } },
    };
    return clone.push({ 'compose.yaml': composeFile({ migrate, web }), 'www/index.html': version });
  }

  async function interrupted(version: string, fault: (host: number) => Promise<unknown>): Promise<number> {
    const [runner] = await until('there is one runner', async () => {
      const { items } = await get('/api/v1/namespaces/git-bank/pods');
      return items.length === 1 && items;
    });
    const host = cluster.agents.find(({ name }) => name === runner.spec.nodeName)?.host ?? 0;
    const commit = await push(version);
    await until('the migration has begun', () => runsOf(version));
    await fault(host);
    released = version;
    await ends('bank', commit, 'Deployed');
    await serves(':8082', version);
    assert.equal(runsOf(version), 1);
    return host;
  }

  before(async () => {
    receiver = await webhookServer((response) => response.end(released), address());
    clone = await server.create('bank');
    await push('first');
    // The application is on the first host, and the runner never is.
    const { name } = cluster.agent(1);
    const adding = git(['add', 'bank', ...server.flags('bank'), ...OFTEN]);
    const terms = [{ matchExpressions: [{ key: 'kubernetes.io/hostname', operator: 'NotIn', values: [name] }] }];
    const affinity = { nodeAffinity: { requiredDuringSchedulingIgnoredDuringExecution: { nodeSelectorTerms: terms } } };
    await until(() =>
      kubectl(
        'patch',
        '-n',
        'git-bank',
        'deployment/runner',
        '-p',
        JSON.stringify({ spec: { template: { spec: { affinity } } } }),
      ),
    );
    await adding;
  });
  after(() => receiver.close());

  it('lets the majority finish when the runner is cut off, and the minority writes nothing', async () => {
    const host = await interrupted('second', (cut) => cluster.lab.split(`1 ${5 - cut}`, `${cut}`));
    try {
      const runners = await cluster.lab.docker(host, 'ps', '-aq', '--filter', 'name=runner');
      const logs = await Promise.all(
        runners
          .trim()
          .split('\n')
          .map((id) => cluster.lab.exec(host, ['docker', 'logs', id])),
      );
      assert.match(logs.map(({ stderr }) => stderr).join(), /cannot renew its Lease/);
      assert.equal((await status('bank', host)).deployments[0]?.result, 'Deploying');
      assert.equal((await get('/apis/apps/v1/namespaces/bank/deployments/web', host)).metadata.generation, 1);
    } finally {
      await cluster.restore();
    }
    assert.equal((await status('bank', host)).deployments[0]?.result, 'Deployed');
    assert.equal(runsOf('second'), 1);
  });

  it("finishes on another machine when the runner's dies, and runs no Job twice", () =>
    interrupted('third', (host) => cluster.lab.run('kill', host)));
}
