/** Follows what `npm start` prints. `scripts/release-check clone` does so on fresh machines, and with containers. */
import assert from 'node:assert/strict';
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { dirname } from 'node:path';
import { Api } from '../../e2e/harness/api.js';
import { must } from '../../e2e/harness/command.js';
import { ROOT } from '../../e2e/harness/lab.js';
import { eachGoesOn } from '../../e2e/harness/steps.js';
import { waiter } from '../../support/eventually.js';

const PATIENCE_MS = 180_000;
const textAt = async (url: string) => (await fetch(url)).text();

describe('npm start', function () {
  this.timeout(2 * PATIENCE_MS);
  eachGoesOn();
  let npm: ChildProcess;
  let ended: Promise<unknown>;
  let output = '';
  let podUrls: string[];
  const until = waiter(PATIENCE_MS, { describe: () => output });
  const isRunning = () => npm.exitCode === null && npm.signalCode === null;
  const printed = (label: string) => output.split(`\n  ${label}  `)[1]!.split('\n')[0]!.trim();
  const kubeconfig = () => printed('kubeconfig').replace('export KUBECONFIG=', '');

  async function pressCtrlC(): Promise<void> {
    if (isRunning()) process.kill(-npm.pid!, 'SIGINT');
    await ended;
  }

  before(async () => {
    npm = spawn('npm', ['start', '--', '--loopback'], { cwd: ROOT, detached: true });
    ended = once(npm, 'close');
    for (const stream of [npm.stdout, npm.stderr]) stream?.on('data', (chunk) => (output += String(chunk)));
    await until('the cluster', () => output.includes('Ctrl-C') || !isRunning());
    assert(isRunning(), output);
  });
  after(pressCtrlC);

  it('prints a page, a dashboard and a kubeconfig that work', async () => {
    assert.match(await textAt(printed('page')), /^web-/);
    const { hostname, port, pathname } = new URL(printed('dashboard'));
    const api = await Api.open(kubeconfig(), hostname, Number(port));
    const [dashboard, pods] = [await api.send('GET', pathname), await api.list('/api/v1/namespaces/default/pods')];
    api.close();
    assert.match(dashboard.text, /<!doctype html>/i);
    podUrls = pods.map(({ spec, status }) => `http://${status.podIP}:${spec.containers[0].ports[0].containerPort}/`);
    assert.equal(new Set(await Promise.all(podUrls.map(textAt))).size, 3);
  });

  it('keeps the page after a peer is killed', async () => {
    await must('bash', ['-c', printed('kill a peer')]);
    await until('the page', async () => (await textAt(printed('page'))).startsWith('web-'));
  });

  it("leaves nothing after Ctrl-C, not even the killed peer's pod", async () => {
    await pressCtrlC();
    assert(!existsSync(dirname(kubeconfig())), output);
    for (const url of [printed('page'), ...podUrls]) await assert.rejects(textAt(url), TypeError, url);
  });
});
