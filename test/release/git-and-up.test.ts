/**
 * Deploys every project of the Compose comparison from Git, and then with `skein up` and from Git in turn. Each finds
 * the objects of the other equal to its own, and no pod is replaced.
 */
import assert from 'node:assert/strict';
import { writeFile } from 'node:fs/promises';
import { skeinEngine } from '../e2e/comparison/engines.js';
import { copyProject, PROJECTS, variablesOf } from '../e2e/comparison/projects.js';
import { useCluster } from '../e2e/harness/cluster.js';
import { must } from '../e2e/harness/command.js';
import { PATIENCE_MS, useGit } from '../e2e/harness/git.js';

/** What a project needs beyond the defaults. The others prove that they need nothing. */
const GRANTS: Readonly<Record<string, (outside: string) => string[]>> = {
  storage: (outside) => ['--allow-path', outside, '--adopt', 'storage'],
  process: () => ['--privileged'],
  network: () => ['--privileged'],
  neighbours: () => ['--privileged'],
  tuning: () => ['--privileged'],
};
/** Two builders make two images, so these are built once beforehand. */
const BUILDS: Readonly<Record<string, readonly (readonly string[])[]>> = {
  storage: [['storage:1', '.']],
  build: [
    ['built:1', 'context', '-f', 'context/Recipe', '--target', 'wanted', '--add-host', 'built.test:127.0.0.9'],
    ['configured:1', '.'],
  ],
};

describe('the projects of the comparison, from Git and with up', function () {
  this.timeout(3 * PATIENCE_MS);
  const cluster = useCluster(2, { agents: false });
  const { server, git } = useGit(cluster);

  before(async () => {
    for (const agent of cluster.agents)
      Object.assign(agent.env, { SKEIN_VOLUME_GIGABYTES: '2', SKEIN_ALLOWED_UNSAFE_SYSCTLS: 'net.ipv4.ip_forward' });
    cluster.agent(1).env['SKEIN_DEVICES'] = 'zero=/dev/zero as=/dev/extra';
    await cluster.startAgents(180_000);
  });

  async function withoutBuilds(name: string, directory: string): Promise<void> {
    const builds = BUILDS[name];
    if (!builds) return;
    for (const { host } of cluster.agents) {
      const env = { DOCKER_HOST: cluster.lab.dockerHost(host), DOCKER_BUILDKIT: '0' };
      for (const [tag = '', ...args] of builds)
        await must('env', ['-C', directory, 'docker', 'build', '--network', 'none', '-t', tag, ...args], { env });
    }
    const services = name === 'build' ? ['built', 'configured'] : ['store'];
    const lines = services.map((one) => `  ${one}: { build: !reset null, pull_policy: never }\n`);
    await writeFile(`${directory}/compose.override.yaml`, `services:\n${lines.join('')}`);
  }

  for (const { name } of PROJECTS) {
    it(`${name}: neither changes what the other has deployed`, async () => {
      const engine = skeinEngine(cluster);
      const clone = await server.create(name);
      const outside = server.file(`outside-${name}`);
      const env = variablesOf(1, engine.address, outside);
      await copyProject(name, clone.directory);
      await withoutBuilds(name, clone.directory);
      await clone.push({});
      await writeFile(
        server.file('variables'),
        Object.entries(env).map((one) => `${one.join('=')}\n`),
      );
      await engine.prepare(name);
      const flags = [...server.flags(name), '--env-file', server.file('variables'), '--accept'];
      await git(['add', name, ...flags, ...(GRANTS[name]?.(outside) ?? [])]);
      const pods = async () => (await engine.instances(name)).map(({ id }) => id).sort();
      const before = await pods();
      const place = { name, directory: clone.directory, env };
      assert.match(await git(['sync', name, '--force']), /^No changes\.$/m);
      assert.match(await engine.up(place), /^No changes\.$/m);
      assert.match(await git(['sync', name, '--force']), /^No changes\.$/m);
      assert.deepEqual(await pods(), before);
      await git(['remove', name, '--yes']);
      await engine.down(place, '--volumes');
    });
  }
});
