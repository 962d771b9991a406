/**
 * Every client command of the reference, on a computer without an agent: as a project's user, and as the administrator.
 * Each works, or says what is missing.
 */
import assert from 'node:assert/strict';
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { ROWS, unlistedCommands, WORKS } from '../e2e/harness/client-commands.js';
import { run } from '../e2e/harness/command.js';
import { defaultKubectl } from '../e2e/harness/kubectl.js';
import { ROOT } from '../e2e/harness/lab.js';
import { ADDRESS, localAgents, startTogether, type LocalAgent } from '../e2e/harness/local-agent.js';
import { commandLine, MAIN } from '../e2e/harness/program.js';

describe('the commands of a laptop', function () {
  this.timeout(900_000);
  let folder: string;
  let agents: LocalAgent[] = [];

  before(async () => {
    folder = await mkdtemp(join(tmpdir(), 'skein-client-commands-'));
    agents = await localAgents(1, folder);
    await startTogether(MAIN, agents, ['--runtime', 'process']);
    const [agent] = agents as [LocalAgent];
    const server = ['--server', `https://${ADDRESS}:${agent.ports[0]}`];
    for (const path of ['shop', 'admin/.kube', 'user/.kube']) await mkdir(join(folder, path), { recursive: true });
    await writeFile(
      join(folder, 'admin/.kube/config'),
      await agent.skein(MAIN, 'kubeconfig', '--name=home', ...server),
    );
    await agent.skein(MAIN, 'access', 'grant', 'ci', '--project', 'shop', '-o', join(folder, 'user/.kube/config'));
    const web = {
      image: 'web:1',
      command: ['sh', '-c', 'echo hello; exec sleep $${NAP:-900}'],
      environment: ['NAP'],
      stop_grace_period: '1s',
    };
    await writeFile(join(folder, 'shop/compose.yaml'), JSON.stringify({ services: { web } }));
    const settings = { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name: 'settings' }, data: { a: 'b' } };
    await writeFile(join(folder, 'shop/settings.json'), JSON.stringify(settings));
  });

  after(async () => {
    await Promise.all(agents.map((agent) => agent.stop()));
    await rm(folder, { recursive: true, force: true });
  });

  it('are all listed here', async () => {
    const reference = await readFile(join(ROOT, 'docs/reference/cli.md'), 'utf8');
    assert.deepEqual(unlistedCommands(reference), []);
  });

  for (const who of ['user', 'admin'] as const) {
    it(`work for the ${who}, or say what is missing`, async () => {
      const path = [dirname(defaultKubectl ?? ''), process.env['PATH']].join(':');
      const env = ['-C', join(folder, 'shop'), '-i', `HOME=${join(folder, who)}`, `PATH=${path}`];
      const wrong: string[] = [];
      for (const [line, admin, user] of ROWS) {
        const words = line.split(' ');
        const variables = words[0]!.includes('=') ? words.splice(0, 1) : [];
        const args = [...env, `SKEIN_DATA_DIR=${join(folder, 'none')}`, ...variables, ...commandLine(MAIN, ...words)];
        const { code, stderr } = await run('env', args, { timeoutMs: 60_000 });
        const outcome = who === 'admin' ? admin : user;
        if (outcome === WORKS ? code !== 0 : code === 0 || !outcome.test(stderr))
          wrong.push(`${line}: ${code} ${stderr}`);
      }
      assert.deepEqual(wrong, []);
    });
  }
});
