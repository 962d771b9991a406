/** Other projects' clients, unmodified. `scripts/release-check tools` installs them in SKEIN_TOOLS and runs this. */
import assert from 'node:assert/strict';
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { must, run } from '../e2e/harness/command.js';
import { localAgents, startTogether, type LocalAgent } from '../e2e/harness/local-agent.js';
import { MAIN } from '../e2e/harness/program.js';
import { eventually } from '../support/eventually.js';

const TOOLS = process.env['SKEIN_TOOLS'] ?? assert.fail('run this with scripts/release-check tools');
const FILES = fileURLToPath(new URL('../../scripts/release-check.d/', import.meta.url));

describe('tools that people use with Kubernetes', function () {
  this.timeout(300_000);
  let home: string;
  let agents: LocalAgent[] = [];
  let options: { env: Record<string, string>; timeoutMs: number };
  const tool = (name: string, ...args: string[]) => must(join(TOOLS, name), args, options);

  before(async () => {
    home = await mkdtemp(join(tmpdir(), 'skein-tools-'));
    agents = await localAgents(1, home);
    await startTogether(MAIN, agents);
    options = { env: { HOME: home, KUBECONFIG: agents[0]?.kubeconfig ?? '' }, timeoutMs: 120_000 };
  });
  after(async () => {
    await Promise.all(agents.map((agent) => agent.kill()));
    await rm(home, { recursive: true, force: true });
  });

  it('Helm 4 installs, upgrades, rolls back and uninstalls a chart', async () => {
    assert.match(await tool('helm', 'version', '--short'), /^v4\./);
    const helm = (...args: string[]) => tool('helm', ...args, '--namespace', 'shop', '--wait');
    const shown = (what: string, path: string) =>
      tool('kubectl', 'get', '-n', 'shop', what, '-o', `jsonpath={${path}}`);
    const image = () => shown('deployment/web', '.spec.template.spec.containers[0].image');
    await helm('install', 'shop', join(FILES, 'chart'), '--create-namespace');
    assert.equal(await shown('backup/nightly', '.spec.keep'), '7');
    assert.equal(await shown('configmap/hook', '.data.kubernetes'), '36');
    await helm('upgrade', 'shop', join(FILES, 'chart'), '--set', 'image=nginx:1.28');
    assert.equal(await image(), 'nginx:1.28');
    await helm('rollback', 'shop', '1');
    assert.equal(await image(), 'nginx:1.27');
    await helm('uninstall', 'shop');
    assert.equal(await shown('deployments', '.items'), '[]');
  });

  it("Flux's prerequisites are met, and its manifests are accepted", async () => {
    const { code, stderr } = await run(join(TOOLS, 'flux'), ['check', '--pre'], options);
    assert.equal(code, 0, stderr);
    assert.match(stderr, /Kubernetes 1\.36\.\d+\+skein/);
    const input = await tool('flux', 'install', '--export');
    const applied = await must(join(TOOLS, 'kubectl'), ['apply', '--server-side', '-f', '-'], { ...options, input });
    assert.match(applied, /deployment.apps\/source-controller serverside-applied/);
  });

  it('k9s shows pods, describes one, and shows nodes', async () => {
    const tmux = (...args: string[]) => must('tmux', ['-S', join(home, 'tmux'), ...args], options);
    const sees = (text: RegExp) =>
      eventually(
        `k9s to show ${text}`,
        60_000,
        async () => (assert.match(await tmux('capture-pane', '-p'), text), true),
        { mostPollMs: 500 },
      );
    await tool('kubectl', 'run', 'seen', '--image', 'nginx:1.27');
    const k9s = [join(TOOLS, 'k9s'), '--splashless', '--namespace', 'default', '--logFile', join(home, 'k9s.log')];
    await tmux('new-session', '-d', '-x', '200', '-y', '50', ...k9s);
    try {
      await sees(/K8s Rev: v1\.36[^]*seen .*Running/);
      await tmux('send-keys', 'd');
      await sees(/Image: +nginx:1\.27/);
      await tmux('send-keys', 'Escape');
      await sees(/seen .*Running/);
      await tmux('send-keys', ':', 'nodes', 'Enter');
      await sees(/peer-1 +Ready/);
    } finally {
      await tmux('kill-server');
    }
    assert.doesNotMatch(await readFile(join(home, 'k9s.log'), 'utf8'), /panic|Failed to watch/i);
  });

  it("Debian's Python client lists every kind, watches, and writes back what it read", async () => {
    assert.match(await must('/usr/bin/python3', [join(FILES, 'python-client.py')], options), /^read [4-9]\d lists/);
  });
});
