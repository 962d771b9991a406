/** Deployments whose `up`, agent or Git runner is killed, with real containers. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { RUNNER_RELEASE } from '../../src/api/skein/git-sources.js';
import { renewRunners } from '../../src/cli/git/renewal.js';
import { connect } from '../../src/cli/connection.js';
import type { CliContext } from '../../src/cli/context.js';
import { systemClock } from '../../src/base/clock.js';
import { packageVersion } from '../../src/platform/host/package-version.js';
import { useCluster } from '../e2e/harness/cluster.js';
import { run } from '../e2e/harness/command.js';
import { useProject } from '../e2e/harness/compose.js';
import { composeFile, IMAGE, OFTEN, PATIENCE_MS, until, useGit } from '../e2e/harness/git.js';
import { commandLine, MAIN } from '../e2e/harness/program.js';
import { webhookServer } from '../support/alert-servers.js';
import type { Json } from '../unit/compose/project.js';

const PREVIOUS = process.env['SKEIN_PREVIOUS_PROGRAM'];

/** `web` follows `api`, and crashes in the version `bad`. */
function servicesOf(version: string, monitor = '2s') {
  const common = { image: IMAGE, environment: { VERSION: version }, expose: [80], stop_grace_period: '1s' };
  const command = 'httpd -f -p 80';
  return {
    api: { ...common, command, healthcheck: { test: 'true', interval: '1s' }, deploy: { update_config: { monitor } } },
    web: {
      ...common,
      command: version.startsWith('bad') ? 'false' : command,
      restart: 'always',
      depends_on: { api: { condition: 'service_healthy' } },
    },
  };
}

describe('an interrupted deployment', function () {
  this.timeout(2 * PATIENCE_MS);
  const cluster = useCluster(1, { runtime: 'docker', problems: [] });
  const { server, address, git, get, ends, skein } = useGit(cluster);
  const project = useProject(cluster);
  const kubectl = (...args: string[]) => cluster.kubectlMust(1, args);

  const secrets = async (namespace: string): Promise<Json[]> =>
    (await get(`/api/v1/namespaces/${namespace}/secrets`)).items;
  const statusOf = async (name: string) =>
    (await get(`/apis/compose.skein.dev/v1/namespaces/${name}/projects/${name}`)).status;
  const endOf = (name: string) => until(async () => (await statusOf(name)).operation.outcome);
  /** Those of `api` and `web`. */
  async function versions(namespace: string): Promise<string> {
    const { items } = await get(`/apis/apps/v1/namespaces/${namespace}/deployments`);
    const all = await secrets(namespace);
    const names = items.map(({ spec }: Json) => spec.template.spec.containers[0].envFrom[0].secretRef.name);
    return names.map((name: string) => atob(all.find((one) => one.metadata.name === name).data.VERSION)).join();
  }
  const reaches = (namespace: string, wanted: string) => until(async () => (await versions(namespace)) === wanted);

  describe("of a project's user", () => {
    const write = (version: string) =>
      project.write({ 'compose.yaml': composeFile(servicesOf(version), { name: 'shop' }) });
    const kubeconfig = () => join(project.directory, 'user.kubeconfig');
    const lineOf = (main: string, words: readonly string[]) =>
      commandLine(main, ...words, '--project-directory', project.directory, '--kubeconfig', kubeconfig());
    async function user(line: string, main = MAIN): Promise<string> {
      const [program, ...args] = lineOf(main, line.split(' '));
      const { stdout, stderr } = await run(program, args, { timeoutMs: PATIENCE_MS });
      return stdout + stderr;
    }
    async function killAt(command: string, state: string): Promise<void> {
      const [program, ...args] = lineOf(MAIN, [command]);
      const child = spawn(program, args, { stdio: 'ignore' });
      const closed = once(child, 'close');
      await reaches('shop', state).finally(() => child.kill('SIGKILL'));
      await closed;
    }

    before(async () => {
      await kubectl('create', 'namespace', 'shop');
      await kubectl('-n', 'shop', 'create', 'serviceaccount', 'user');
      await kubectl('-n', 'shop', 'create', 'rolebinding', 'user', '--clusterrole=edit', '--serviceaccount=shop:user');
      const token = (await kubectl('-n', 'shop', 'create', 'token', 'user')).trim();
      const config = JSON.parse(await kubectl('config', 'view', '--raw', '--minify', '-o', 'json'));
      config.clusters[0].cluster.server = `https://${cluster.lab.address(1)}:6443`;
      config.users[0].user = { token };
      await writeFile(kubeconfig(), JSON.stringify(config));
      await write('one');
      assert.match(await user('up'), /is up/);
    });
    after(() => user('down'));

    it('is taken back whole without its client', async () => {
      await write('bad');
      await killAt('up', 'bad,bad');
      assert.deepEqual([await endOf('shop'), await versions('shop')], ['Failed', 'one,one']);
      assert.match(await user('history'), /^2 .*system:serviceaccount:shop:user/m);
    });

    it('is finished without its client, and after a restart of the agent', async () => {
      await write('two');
      assert.match(await user('up'), /is up/);
      await killAt('rollback', 'one,two');
      await cluster.agent(1).kill();
      await cluster.agent(1).start();
      await cluster.allReady();
      await kubectl('-n', 'shop', 'wait', 'project/shop', '--for=condition=Ready', '--timeout=55s');
      assert.equal(await versions('shop'), 'one,one');
    });

    it('does not confuse the previous release', async function () {
      if (!PREVIOUS) return this.skip();
      await write('bad');
      await killAt('up', 'bad,bad');
      assert.equal(await endOf('shop'), 'Failed');
      await write('three');
      assert.match(await user('up', PREVIOUS), /is up/);
      assert.equal(await versions('shop'), 'three,three');
      assert.match(await user('rollback'), /is rolled back/);
      assert.equal(await versions('shop'), 'one,one');
    });

    it('needs no room in the quota for its progress', async () => {
      const { length } = await secrets('shop');
      await kubectl('-n', 'shop', 'create', 'quota', 'few', `--hard=secrets=${length + 2}`);
      await until(async () => (await get('/api/v1/namespaces/shop/resourcequotas/few')).status.used);
      await write('four');
      assert.match(await user('up'), /is up/);
      assert.equal(await versions('shop'), 'four,four');

      // This update needs no Secret but that of its version.
      const hard = { secrets: String((await secrets('shop')).length) };
      await kubectl('-n', 'shop', 'patch', 'quota', 'few', '-p', JSON.stringify({ spec: { hard } }));
      await until(async () => {
        const { status } = await get('/api/v1/namespaces/shop/resourcequotas/few');
        return status.hard.secrets === hard.secrets && status.used.secrets === hard.secrets;
      });
      const { api, web } = servicesOf('four');
      const services = { api, web: { ...web, stop_grace_period: '2s' } };
      await project.write({ 'compose.yaml': composeFile(services, { name: 'shop' }) });
      const text = await user('up');
      assert.match(text, /this version could not be recorded.*exceeded quota/);
      assert.match(text, /is up/);
    });
  });

  describe('of a Git runner', () => {
    let receiver: Awaited<ReturnType<typeof webhookServer>>;
    let clone: Awaited<ReturnType<typeof server.create>>;
    const runsOf = (version: string) => receiver.requests.filter(({ path }) => path === `/${version}`).length;
    function push(version: string): Promise<string> {
      // An update is not taken back once a new Job has run.
      const job = version.startsWith('bad') ? 'one' : version;
      const migrate = { image: IMAGE, restart: 'no', command: `wget -qO- ${receiver.url}/${job}` };
      return clone.push({ 'compose.yaml': composeFile({ ...servicesOf(version, '10s'), migrate }) });
    }
    const killRunner = () => kubectl('-n', 'git-bank', 'delete', 'pods', '--all', '--now');

    before(async () => {
      receiver = await webhookServer((response) => response.end(), address());
      clone = await server.create('bank');
      await push('one');
      await git(['add', 'bank', ...server.flags('bank'), ...OFTEN]);
    });
    after(async () => {
      await git(['remove', 'bank', '--yes']);
      await skein('down', '-p', 'bank');
      await receiver.close();
    });

    it('is taken back whole while the runner is replaced', async () => {
      const commit = await push('bad');
      await reaches('bank', 'bad,bad');
      await killRunner();
      await ends('bank', commit, 'Failed');
      assert.match(await git(['logs', 'bank']), /The update was rolled back/);
      assert.deepEqual([await versions('bank'), await endOf('bank'), runsOf('one')], ['one,one', 'Failed', 1]);
    });

    it('is not tried again if it was being taken back', async () => {
      const commit = await push('bad-again');
      await reaches('bank', 'bad-again,bad-again');
      const { id } = (await statusOf('bank')).operation;
      await reaches('bank', 'one,one');
      await killRunner();
      assert.match((await ends('bank', commit, 'Failed')).message ?? '', /^web: it exited with 1/);
      assert.equal((await statusOf('bank')).operation.id, id);
      assert.deepEqual([await versions('bank'), await endOf('bank'), runsOf('one')], ['one,one', 'Failed', 1]);
    });

    it('is finished after an upgrade, which replaces only a runner of another release', async () => {
      const flags = { kubeconfig: cluster.kubeconfig, server: `https://${cluster.lab.address(1)}:6443` };
      const { client } = await connect(flags, { env: {}, clock: systemClock } as CliContext);
      const renew = async () => {
        const lines: string[] = [];
        await renewRunners(client, (line) => lines.push(line));
        return lines.join();
      };
      try {
        const { spec } = await get('/apis/apps/v1/namespaces/git-bank/deployments/runner');
        assert.equal(spec.template.metadata.annotations[RUNNER_RELEASE], packageVersion());
        assert.equal(await renew(), '');
        const patch = { spec: { template: { metadata: { annotations: { [RUNNER_RELEASE]: 'earlier' } } } } };
        await kubectl('-n', 'git-bank', 'patch', 'deployment/runner', '-p', JSON.stringify(patch));
        const commit = await push('two');
        await reaches('bank', 'two,one');
        assert.match(await renew(), /bank restarts with the new release/);
        await ends('bank', commit, 'Deployed');
        assert.deepEqual([await versions('bank'), runsOf('two'), await renew()], ['two,two', 1, '']);
        await ends('bank', await push('three'), 'Deployed');
      } finally {
        client.close();
      }
    });
  });
});
