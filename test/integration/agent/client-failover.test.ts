/** A laptop's commands outlive the peer of its kubeconfig (P28), with real agents and the real kubectl. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { connect, createServer, type AddressInfo, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { CONFIGMAPS } from '../../../src/api/resource.js';
import { systemClock } from '../../../src/base/clock.js';
import { connect as connectCli } from '../../../src/cli/connection.js';
import { run } from '../../e2e/harness/command.js';
import { defaultKubectl } from '../../e2e/harness/kubectl.js';
import { ADDRESS, localAgents, startTogether, type LocalAgent } from '../../e2e/harness/local-agent.js';
import { commandLine, MAIN } from '../../e2e/harness/program.js';
import { waiter } from '../../support/eventually.js';

const until = waiter(60_000);
const FLAGS = ['--runtime', 'process'];

function contextOf(homeDir: string, env: Record<string, string>, said: string[]) {
  const sink = { write: (text: string | Buffer) => said.push(String(text)) > 0, once: () => undefined };
  return { stdin: process.stdin, stdout: sink, stderr: sink, env, homeDir, clock: systemClock };
}

describe('a laptop whose peer fails', function () {
  this.timeout(180_000);
  let folder: string;
  let agents: LocalAgent[] = [];
  let first: LocalAgent;
  let last: LocalAgent;
  let laptops = 0;

  /** A home directory with a kubeconfig that names only this server. */
  async function laptop(server = `https://${ADDRESS}:${first.ports[0]}`) {
    const home = await mkdtemp(join(folder, `laptop-${++laptops}-`));
    const file = join(home, 'config');
    await writeFile(file, await last.skein(MAIN, 'kubeconfig', '--server', server));
    const path = [dirname(defaultKubectl ?? ''), process.env['PATH']].join(':');
    const env = { HOME: home, KUBECONFIG: file, PATH: path };
    const skein = (...words: string[]) => {
      const [program, ...args] = commandLine(MAIN, ...words);
      return run(program, args, { env });
    };
    return { home, env, skein };
  }

  async function restartFirst(): Promise<void> {
    await first.kill();
    await first.start(MAIN, ...FLAGS);
    await Promise.all(agents.map((agent) => agent.ready(3)));
  }

  before(async () => {
    folder = await mkdtemp(join(tmpdir(), 'skein-client-failover-'));
    agents = await localAgents(3, folder);
    [first, , last] = agents as [LocalAgent, LocalAgent, LocalAgent];
    await startTogether(MAIN, agents, FLAGS);
  });
  after(async () => {
    if (last.running)
      await (await last.open()).send('DELETE', '/api/v1/namespaces/default/pods/counter?gracePeriodSeconds=0');
    await Promise.all(agents.map((agent) => agent.stop()));
    await rm(folder, { recursive: true, force: true });
  });

  it('does a write once if its peer is lost between the write and the answer', async () => {
    let losesAnswers = false;
    const sockets = new Set<Socket>();
    const front = createServer((client) => {
      const peer = connect(first.ports[0], ADDRESS);
      for (const one of [client, peer]) sockets.add(one.on('error', () => undefined));
      client.pipe(peer).on('data', (data: Buffer) => losesAnswers || client.write(data));
    });
    await once(front.listen(0, '127.0.0.1'), 'listening');
    const { home, env } = await laptop(`https://127.0.0.1:${(front.address() as AddressInfo).port}`);
    const said: string[] = [];
    const { client } = await connectCli({}, contextOf(home, env, said));
    const made = async () =>
      (await (await last.open()).list('/api/v1/namespaces/default/configmaps?labelSelector=once')) as object[];
    try {
      await client.list(CONFIGMAPS, { namespace: 'default' });
      losesAnswers = true;
      const metadata = { namespace: 'default', generateName: 'once-', labels: { once: 'true' } };
      const created = client.create(CONFIGMAPS, { metadata });
      await until('the write is done', async () => (await made()).length > 0);
      front.close();
      for (const socket of sockets) socket.destroy();
      const { name } = (await created).metadata;
      assert.deepEqual(
        (await made()).map((one) => (one as { metadata: { name: string } }).metadata.name),
        [name],
      );
      assert.match(said.join(''), /127\.0\.0\.1:\d+ does not answer; using /);
    } finally {
      client.close();
      front.close();
    }
  });

  it('is refused a repeat whose first outcome nobody can know', async () => {
    const headers = { 'idempotency-key': 'k', 'skein-repeated': 'true' };
    const { client } = await connectCli({ dataDir: last.dataDir }, contextOf(folder, {}, []));
    for (const [method, path] of [
      ['POST', '/skein/v1/sessions'],
      ['DELETE', '/api/v1/namespaces/default/configmaps'],
    ] as const)
      await assert.rejects(client.connection.request({ method, path, headers }), /the outcome is unknown/);
    client.close();
  });

  it('leaves a peer that hangs, as one without power does', async () => {
    const { skein } = await laptop();
    assert.equal((await skein('get', 'nodes')).code, 0);
    process.kill(first.pid, 'SIGSTOP');
    try {
      const { code, stdout, stderr } = await skein('get', 'nodes');
      assert.equal(code, 0, stderr);
      assert.match(stdout, /peer-3/);
      assert.match(stderr, /does not answer; using /);
      assert.equal((await skein('get', 'nodes')).stderr, '', 'the next command begins at the peer that answered');
    } finally {
      await restartFirst();
    }
  });

  it('leaves a drain to the cluster at Ctrl-C, and follows it again through the loss of its peer', async () => {
    const { env, skein } = await laptop();
    const api = await last.open();
    const labels = { app: 'guarded' };
    const spec = { nodeName: last.name, containers: [{ name: 'main', image: 'busybox', command: ['sleep', '600'] }] };
    const pods = '/api/v1/namespaces/default/pods';
    const budgets = '/apis/policy/v1/namespaces/default/poddisruptionbudgets';
    await api.call('POST', pods, { metadata: { name: 'guarded', labels }, spec });
    const budget = { minAvailable: 1, selector: { matchLabels: labels } };
    await api.call('POST', budgets, { metadata: { name: 'guarded' }, spec: budget });
    await until('the pod runs', async () => (await api.get(`${pods}/guarded`)).status.phase === 'Running');
    const refused = await skein('drain', last.name, '--yes');
    assert.equal(refused.code, 1);
    assert.match(refused.stderr, /is not drained\. Add --force.*\n +pod default\/guarded has no controller/);

    const blocked = async (...flags: string[]) => {
      const [program, ...args] = commandLine(MAIN, 'drain', last.name, '--timeout=2m', ...flags);
      const child = spawn(program, args, { env });
      let text = '';
      for (const output of [child.stdout, child.stderr]) output.on('data', (data: Buffer) => (text += data.toString()));
      const ended = once(child, 'close').then(([code]) => `${text}exit ${code}`);
      await until('it names the budget', () => text.includes('The disruption budget guarded'));
      return { child, ended };
    };
    const interrupted = await blocked('--force', '--yes');
    interrupted.child.kill('SIGINT');
    assert.match(await interrupted.ended, /The drain goes on in the cluster.*skein uncordon peer-3\nexit 130$/);
    const { ended } = await blocked();
    await first.kill();
    try {
      await until('the budget is deleted', async () => (await api.send('DELETE', `${budgets}/guarded`)).status === 404);
      assert.match(
        await ended,
        /node peer-3 is drained, but .*\n +a majority without peer-3 needs peer peer-1[^]*exit 0$/,
      );
      assert.equal((await api.send('GET', `${pods}/guarded`)).status, 404);
      assert.equal((await skein('uncordon', last.name)).code, 0);
      assert.equal((await skein('drain', '--status', last.name)).stdout, 'node peer-3 has no drain\n');
    } finally {
      await restartFirst();
    }
  });

  it('follows logs without a gap or a repeat, and goes on with skein and kubectl', async () => {
    const command = ['sh', '-c', 'for i in $(seq 600); do echo line $i; sleep 0.2; done'];
    const spec = { nodeName: last.name, containers: [{ name: 'main', image: 'busybox', command }] };
    const pod = { metadata: { name: 'counter', labels: { app: 'counter' } }, spec };
    const api = await last.open();
    await api.call('POST', '/api/v1/namespaces/default/pods', pod);
    await until(
      'the pod runs',
      async () => (await api.get('/api/v1/namespaces/default/pods/counter')).status.phase === 'Running',
    );
    const [watcher, user, other] = [await laptop(), await laptop(), await laptop()];
    for (const { skein } of [user, other]) assert.equal((await skein('kubectl', 'get', 'nodes')).code, 0);
    const followers = [['counter'], ['-l', 'app=counter']].map((words) => {
      const [program, ...args] = commandLine(MAIN, 'logs', '-f', ...words);
      const child = spawn(program, args, { env: { ...process.env, ...watcher.env } });
      let text = '';
      child.stdout.on('data', (data: Buffer) => (text += data.toString()));
      return { child, numbers: () => Array.from(text.matchAll(/line (\d+)\n/g), ([, number]) => Number(number)) };
    });
    try {
      await until('both show lines', () => followers.every(({ numbers }) => numbers().length > 3));
      await first.kill();
      const { code, stderr } = await user.skein('delete', 'configmaps', '-l', 'once');
      assert.equal(code, 0, stderr);
      assert.match((await other.skein('kubectl', 'get', 'nodes')).stdout, /peer-3/);
      const seen = Math.max(...followers.map(({ numbers }) => numbers().length));
      await until('both go on', () => followers.every(({ numbers }) => numbers().length > seen + 10));
      for (const shown of followers.map(({ numbers }) => numbers()))
        assert.deepEqual(
          shown,
          shown.map((_, index) => index + 1),
        );
    } finally {
      for (const { child } of followers) child.kill();
    }
    const pinned = await user.skein('get', 'nodes', '--server', `https://${ADDRESS}:${first.ports[0]}`);
    assert.match(pinned.stderr, /was refused/);
  });
});
