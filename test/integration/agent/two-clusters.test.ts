/** One user with two clusters of real agents, and the real kubectl. */
import assert from 'node:assert/strict';
import { chown, mkdtemp, readFile, rm, stat, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parse } from 'yaml';
import { must, run } from '../../e2e/harness/command.js';
import { defaultKubectl } from '../../e2e/harness/kubectl.js';
import { localAgents, startTogether, type LocalAgent } from '../../e2e/harness/local-agent.js';
import { commandLine, MAIN } from '../../e2e/harness/program.js';

describe('a user with two clusters', function () {
  this.timeout(180_000);
  let folder: string;
  let agents: LocalAgent[] = [];
  let production: LocalAgent;
  let staging: LocalAgent;

  function skein(files: readonly string[], ...words: string[]) {
    const [program, ...args] = commandLine(MAIN, ...words);
    return run(program, args, { env: { KUBECONFIG: files.join(':') } });
  }
  const kubectl = (files: readonly string[], ...args: string[]) =>
    must(defaultKubectl ?? 'kubectl', args, { env: { KUBECONFIG: files.join(':'), HOME: folder } });
  const nodeOf = (files: readonly string[], ...flags: string[]) =>
    kubectl(files, ...flags, 'get', 'nodes', '-o', 'jsonpath={.items[*].metadata.name}');
  const nameOf = async (agent: LocalAgent) => `skein-${(await agent.status()).cluster.id.slice(0, 8)}`;

  async function saved(name: string, text: string): Promise<string> {
    await writeFile(join(folder, name), text);
    return join(folder, name);
  }

  const printed = async (agent: LocalAgent, name: string) =>
    saved(name, await agent.skein(MAIN, 'kubeconfig', '--name', name));

  /** The file that 0.4.0 wrote, with its context renamed. */
  async function ofEarlierRelease(agent: LocalAgent, context: string): Promise<string> {
    const { clusters, users } = parse(await readFile(agent.kubeconfig, 'utf8'));
    const content = {
      apiVersion: 'v1',
      kind: 'Config',
      clusters: [{ ...clusters[0], name: 'skein' }],
      users: [{ ...users[0], name: 'kubernetes-admin' }],
      contexts: [{ name: context, context: { cluster: 'skein', user: 'kubernetes-admin', namespace: 'shop' } }],
      'current-context': context,
    };
    return saved(`earlier-${context}`, JSON.stringify(content));
  }

  before(async () => {
    folder = await mkdtemp(join(tmpdir(), 'skein-two-clusters-'));
    agents = await localAgents(2, folder);
    [production, staging] = agents as [LocalAgent, LocalAgent];
    await Promise.all(agents.map((agent) => startTogether(MAIN, [agent])));
  });
  after(async () => {
    await Promise.all(agents.map((agent) => agent.kill()));
    await rm(folder, { recursive: true, force: true });
  });

  it('removes a project only from the cluster of the context, and says which that is', async () => {
    const files = [await printed(production, 'production'), await printed(staging, 'staging')];
    const compose = await saved('compose.yaml', 'name: shop\nservices:\n  web:\n    image: web\n');
    for (const context of ['production', 'staging']) {
      const { code, stderr } = await skein(files, 'up', '-f', compose, '--context', context);
      assert.equal(code, 0, stderr);
    }
    const { code, stderr } = await skein(files, 'down', '-f', compose, '--context', 'staging');
    assert.equal(code, 0, stderr);
    assert.match(stderr, new RegExp(`^Cluster: ${await nameOf(staging)} at \\S+ \\(context staging\\)\n`));
    const deployed = (context: string) => kubectl(files, '--context', context, '-n', 'shop', 'get', 'deploy', '-oname');
    assert.deepEqual([await deployed('production'), await deployed('staging')], ['deployment.apps/web\n', '']);
    assert.equal((await skein(files, 'get', 'nodes')).stderr, '');
  });

  it('refuses the files of 0.4.0 together, and takes each alone', async () => {
    const files = [await ofEarlierRelease(production, 'production'), await ofEarlierRelease(staging, 'staging')];
    for (const command of ['down -p shop', 'kubectl delete namespace shop', 'login']) {
      const { code, stderr } = await skein(files, ...command.split(' '), '--context', 'staging');
      assert.equal(code, 1, command);
      assert.match(stderr, /the cluster name "skein" means one cluster in \S+production and another in \S+staging/);
    }
    assert.match((await skein(files, 'context', 'list')).stdout, /staging +<ambiguous>/);
    assert.match((await skein(files.slice(1), 'get', 'nodes')).stdout, /^peer-2 /m);
  });

  it('keeps the context of 0.4.0, unless it means two clusters', async () => {
    assert.equal(await nodeOf([staging.kubeconfig], '--context', 'kubernetes-admin@skein'), 'peer-2');
    const both = [production.kubeconfig, staging.kubeconfig];
    for (const context of ['kubernetes-admin@skein', 'skein']) {
      assert.match((await skein([staging.kubeconfig], 'get', 'nodes', '--context', context)).stdout, /^peer-2 /m);
      assert.match((await skein(both, 'get', 'nodes', '--context', context)).stderr, /means one cluster in/);
    }
    assert.equal(await nodeOf(both, '--context', await nameOf(staging)), 'peer-2');
  });

  it('merges into a file, which keeps its other credentials and its owner', async () => {
    const file = await ofEarlierRelease(production, 'mine');
    await kubectl([file], 'config', 'set-credentials', 'work', '--token=only-copy');
    const owner = process.getuid?.() || 1234;
    await chown(file, owner, -1);
    await staging.skein(MAIN, 'kubeconfig', '-o', file, '--name', 'staging');
    assert.deepEqual([await nodeOf([file]), await nodeOf([file], '--context', 'mine')], ['peer-2', 'peer-1']);
    const { uid, mode } = await stat(file);
    assert.deepEqual([uid, mode & 0o777], [owner, 0o600]);

    const before = await readFile(file, 'utf8');
    assert.match(before, /token: only-copy/);
    await assert.rejects(production.skein(MAIN, 'kubeconfig', '-o', file, '--name', 'staging'), /for another cluster/);
    await staging.skein(MAIN, 'kubeconfig', '-o', file, '--name', 'staging');
    assert.equal(await readFile(file, 'utf8'), before);
  });

  it('renews the credentials of a context that 0.4.0 wrote', async () => {
    const file = await ofEarlierRelease(production, 'renewed');
    await kubectl([file], 'config', 'unset', 'users.kubernetes-admin');
    await production.skein(MAIN, 'kubeconfig', '-o', file);
    assert.equal(await nodeOf([file], '--context', 'renewed'), 'peer-1');
    assert.match((await skein([file], 'context', 'list')).stdout, /renewed .* shop$/m);
  });

  it('leaves a file alone that is no kubeconfig', async () => {
    for (const text of ['services: {}\n', 'kind: Pod\n', 'notes\n', '{', 'clusters: 3\n']) {
      const file = await saved('other', text);
      await assert.rejects(staging.skein(MAIN, 'kubeconfig', '-o', file), /cannot change the kubeconfig/);
      assert.equal(await readFile(file, 'utf8'), text);
    }
  });

  it('switches the context, for kubectl too', async () => {
    const files = [await printed(production, 'production'), await printed(staging, 'staging')];
    assert.match((await skein(files, 'context', 'use', 'staging')).stdout, /^Switched to context "staging"/);
    assert.match(
      (await skein(files, 'context', 'list')).stdout,
      new RegExp(`^\\* +staging +${await nameOf(staging)} `, 'm'),
    );
    assert.match((await skein(files, 'context', 'use', 'stagign')).stderr, /context "stagign" does not exist/);
    assert.equal(await nodeOf(files), 'peer-2');
  });
});
