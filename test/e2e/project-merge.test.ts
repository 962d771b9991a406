/** Both sides of a partition deploy one project. */
import assert from 'node:assert/strict';
import { eventually } from '../support/eventually.js';
import type { Json } from '../unit/compose/project.js';
import { useCluster } from './harness/cluster.js';
import { run } from './harness/command.js';
import { useProject } from './harness/compose.js';
import { commandLine, MAIN } from './harness/program.js';

const COMMON = { image: 'busybox:skein', restart: 'always', stop_grace_period: '0s', command: 'sleep 9999' };

describe('a project that both sides of a partition have deployed', function () {
  this.timeout(300_000);
  const cluster = useCluster(3);
  const project = useProject(cluster);

  async function skein(host: number, ...words: string[]): Promise<string> {
    const place = ['--project-directory', project.directory, '--kubeconfig', cluster.agent(host).kubeconfig];
    const { program, args, env } = cluster.lab.commandOn(host, commandLine(MAIN, ...words, ...place));
    const { code, stdout, stderr } = await run(program, args, { env, timeoutMs: 120_000 });
    assert.equal(code, 0, stdout + stderr);
    return stdout;
  }
  async function up(host: number, services: object): Promise<void> {
    await project.write({ 'compose.yaml': JSON.stringify({ name: 'shop', services }) });
    await skein(host, 'up');
  }
  const get = async (host: number, what: string): Promise<Json[]> =>
    JSON.parse(await cluster.kubectlMust(host, ['-n', 'shop', 'get', what, '-o', 'json'])).items;
  const templates = async (host: number) =>
    (await get(host, 'deployments')).map(({ metadata, spec }) => [metadata.name, spec.template]);
  const unreachable = (host: number, count: number) =>
    eventually(`host ${host} misses ${count}`, 90_000, async () => {
      const away = (await get(host, 'nodes')).filter(({ spec }) => spec.taints?.length > 0);
      return away.length === count;
    });

  it('ends with the version of the majority alone, and has both in its history', async () => {
    await up(1, { web: COMMON });
    await cluster.lab.split('1 2', '3');
    await Promise.all([unreachable(1, 1), unreachable(3, 2)]);
    await up(1, { web: { ...COMMON, working_dir: '/tmp' }, first: COMMON });
    const expected = await templates(1);
    await up(3, { web: { ...COMMON, user: '1000', environment: { SIDE: 'minority' } }, second: COMMON });
    await cluster.lab.join();
    await eventually('the winner is deployed again', 120_000, async () => {
      const [{ status }] = await get(3, 'projects');
      return status.operation.command === 'rollback' && status.operation.outcome;
    });
    assert.deepEqual([(await get(3, 'projects'))[0].status.phase, await templates(3)], ['Ready', expected]);
    const { versions } = JSON.parse(await skein(3, 'history', '-o', 'json'));
    assert.deepEqual(
      versions.map(({ number, services }: Json) => `${number} ${services.map(({ name }: Json) => name).sort()}`),
      ['3 first,web', '2 second,web', '2 first,web', '1 web'],
    );
  });
});
