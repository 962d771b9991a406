/** `skein access` with real agents: what the holder of a grant can do, and cannot. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdir, mkdtemp, readFile, rm, stat, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { NAMESPACES } from '../../../src/api/resource.js';
import { systemClock } from '../../../src/base/clock.js';
import { connect } from '../../../src/cli/connection.js';
import { refuseRaisingGrants } from '../../../src/cli/git/access.js';
import { eventually } from '../../support/eventually.js';
import { run } from '../../e2e/harness/command.js';
import { defaultKubectl } from '../../e2e/harness/kubectl.js';
import { localAgents, startTogether, type LocalAgent } from '../../e2e/harness/local-agent.js';
import { commandLine, MAIN } from '../../e2e/harness/program.js';

describe('access to one project', function () {
  this.timeout(180_000);
  let folder: string;
  let agents: LocalAgent[] = [];
  let first: LocalAgent;
  let second: LocalAgent;

  const fileOf = (user: string) => (user === 'admin' ? second.kubeconfig : join(folder, `${user}.kubeconfig`));
  const envOf = (user: string) => ({ KUBECONFIG: fileOf(user), HOME: join(folder, user) });
  function skein(user: string, ...words: string[]) {
    const [program, ...args] = commandLine(MAIN, ...words);
    return run(program, args, { env: envOf(user) });
  }
  async function must(user: string, ...words: string[]): Promise<string> {
    const { code, stdout, stderr } = await skein(user, ...words);
    assert.equal(code, 0, `${words.join(' ')}: ${stderr}`);
    return stdout + stderr;
  }
  async function refused(user: string, ...words: string[]): Promise<string> {
    const { code, stderr } = await skein(user, ...words);
    assert.notEqual(code, 0, words.join(' '));
    return stderr;
  }
  const grant = (name: string, ...flags: string[]) =>
    first.skein(MAIN, 'access', 'grant', name, '-o', fileOf(name), ...flags);
  async function project(name: string, more = ''): Promise<string[]> {
    await mkdir(join(folder, name), { recursive: true });
    const file = join(folder, name, 'compose.yaml');
    await writeFile(
      file,
      `services:\n  web:\n    image: web\n    command: [sh, -c, 'echo hello; sleep 9999']\n${more}`,
    );
    return ['-f', file];
  }

  before(async () => {
    folder = await mkdtemp(join(tmpdir(), 'skein-access-'));
    agents = await localAgents(2, folder);
    [first, second] = agents as [LocalAgent, LocalAgent];
    await startTogether(MAIN, agents);
    await must('admin', 'up', ...(await project('bank')));
    await grant('ci', '--project', 'shop');
    await grant('guest', '--project', 'shop', '--view', '--expires', '8h');
  });
  after(async () => {
    await Promise.all(agents.map((agent) => agent.kill()));
    await rm(folder, { recursive: true, force: true });
  });

  it('lets its holder deploy and operate that project', async () => {
    assert.equal((await stat(fileOf('ci'))).mode & 0o777, 0o600);
    assert.match(await must('ci', 'up', ...(await project('shop'))), /Project shop is up/);
    const shop = await project('shop', '    environment: {A: b}\n');
    for (const command of ['up', 'ps', 'restart', 'stop', 'start', 'rollback']) await must('ci', command, ...shop);
    assert.match(await must('ci', 'logs', 'deploy/web'), /hello/);
    assert.match(await must('ci', 'run', ...shop, '--rm', 'web', 'echo', 'once'), /once/);
    assert.match(await must('ci', 'ui', '--no-open'), /#token=[\w.-]+&\/\?namespace=shop$/m);
    for (const words of ['logs --project-name shop', 'volume list', 'image list', 'history deploy/web'])
      await must('ci', ...words.split(' '));
    assert.match(await must('ci', 'status'), /namespace shop has no problems[^]*may not see the machines/);
  });

  it('shows nothing of another project, and says so', async () => {
    assert.doesNotMatch(await must('ci', 'ls'), /bank/);
    assert.match(await refused('ci', 'up', ...(await project('bank'))), /namespace "bank"\nYour grant does not allow/);
    assert.match(await refused('ci', 'get', 'secrets', '-n', 'bank'), /Forbidden/);
    assert.match(await refused('ci', 'access', 'grant', 'more', '--project', 'shop'), /Forbidden/);
  });

  it('keeps its holder off the machines', async () => {
    const spec = { hostPID: true, containers: [{ name: 'main', image: 'web' }] };
    const input = JSON.stringify({ apiVersion: 'v1', kind: 'Pod', metadata: { name: 'root' }, spec });
    const create = (user: string, ...flags: string[]) =>
      run(defaultKubectl ?? 'kubectl', ['create', '-f', '-', ...flags], { env: envOf(user), input });
    assert.match((await create('ci')).stderr, /violates PodSecurity/);
    assert.equal((await create('admin', '-n', 'bank')).code, 0);
    assert.match(await refused('admin', 'access', 'grant', 'x', '-p', 'bank'), /could not start again[^]*--privileged/);
    assert.match(await refused('admin', 'access', 'grant', 'x', '-p', 'skein-access'), /the cluster's own/);
    assert.match(await refused('admin', 'access', 'grant', 'x', '--all-projects'), /can take over the cluster/);
  });

  it('can be limited to viewing', async () => {
    assert.match(await must('guest', 'ps', '-p', 'shop'), /web/);
    await refused('guest', 'stop', '-p', 'shop');
    assert.match(await refused('guest', 'get', 'secrets'), /Forbidden/);
    assert.match(await must('admin', 'access', 'list'), /^ci +deploy +shop +20.*\nguest +view +shop +20/m);
  });

  it('ends at once when it is revoked, and does not return with a new grant of that name', async () => {
    await writeFile(fileOf('former'), await readFile(fileOf('guest')));
    assert.match(await refused('admin', 'access', 'grant', 'guest', '-p', 'shop'), /add --replace/);
    await first.skein(MAIN, 'access', 'revoke', 'guest');
    assert.match(await refused('guest', 'get', 'pods'), /must be logged in/);
    await rm(fileOf('guest'));
    await grant('guest', '--all-projects', '--view');
    assert.match(await must('guest', 'ls'), /bank/);
    assert.match(await refused('former', 'get', 'pods'), /must be logged in/);
  });

  it('ends its open watches, logs and tunnels when it is revoked, and no others', async () => {
    await grant('leaver', '--project', 'shop');
    const commands = [
      ['get', 'secrets', '--watch'],
      ['logs', '--follow', 'deploy/web'],
      ['port-forward', 'deploy/web', ':80'],
    ];
    async function begin(user: string) {
      const children = commands.map((words) =>
        spawn(defaultKubectl ?? 'kubectl', words, { env: { ...process.env, ...envOf(user) } }),
      );
      await Promise.all(children.map(({ stdout }) => once(stdout, 'data')));
      return children;
    }
    const [leaving, staying] = [await begin('leaver'), await begin('ci')];
    try {
      await must('admin', 'access', 'revoke', 'leaver');
      await eventually('all have ended', 30_000, () => leaving.every(({ exitCode }) => exitCode !== null));
      assert.ok(staying.every(({ exitCode }) => exitCode === null));
    } finally {
      for (const child of [...leaving, ...staying]) child.kill();
    }
  });

  it('is not replaced if the new kubeconfig cannot be saved', async () => {
    const replace = ['access', 'grant', 'ci', '-p', 'shop', '--replace', '-o', join(fileOf('guest'), 'below')];
    assert.match(await refused('admin', ...replace), /cannot change the kubeconfig/);
    await must('ci', 'get', 'pods');
  });

  it('is not made root by a Git source that takes over its project', async () => {
    const context = { env: {}, homeDir: folder, clock: systemClock, stderr: process.stderr };
    const source = await connect({ kubeconfig: fileOf('admin') }, context as never);
    const { metadata } = await source.client.get(NAMESPACES, '', 'shop');
    const add = (settings: object) => refuseRaisingGrants(source as never, metadata, settings as never);
    await assert.rejects(add({ isPrivileged: true }), /ci may deploy to shop, and would become root/);
    await assert.rejects(add({ allowedPaths: ['/srv'] }), /would reach \/srv/);
    await add({});
  });

  it('works on a new machine although the peer that made it is gone', async () => {
    await grant('late', '--project', 'shop', '--view');
    await first.stop();
    assert.match(await must('late', 'get', 'deployments'), /web[^]*does not answer; using/);
  });
});
