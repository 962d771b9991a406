/** `skein link` between real agents and a witness. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { LinkSummary } from '../../../src/api/skein/links.js';
import { systemClock as clock } from '../../../src/base/clock.js';
import { HttpConnection } from '../../../src/client/http-connection.js';
import { ADDRESS, localAgents, type LocalAgent } from '../../e2e/harness/local-agent.js';
import { commandLine, MAIN } from '../../e2e/harness/program.js';
import { eventually } from '../../support/eventually.js';
import { skein } from '../../unit/cli/terminal.js';

const WAIT_MS = 60_000;

describe('linked agents', function () {
  this.timeout(240_000);
  let folder: string;
  let a: LocalAgent, b: LocalAgent, third: LocalAgent;

  const attempt = (agent: LocalAgent, ...words: string[]) => skein([...words, '--data-dir', agent.dataDir]);
  async function must(agent: LocalAgent, ...words: string[]): Promise<string> {
    const { code, out, err } = await attempt(agent, ...words);
    assert.equal(code, 0, err);
    return out.trim();
  }
  const links = async (agent: LocalAgent) =>
    (JSON.parse(await must(agent, 'link', 'list', '-o', 'json')) as { items: LinkSummary[] }).items;
  const connected = (agent: LocalAgent, name: string) =>
    eventually(`the link ${name}`, WAIT_MS, async () =>
      (await links(agent)).some((link) => link.name === name && link.connected),
    );

  before(async () => {
    folder = await mkdtemp(join(tmpdir(), 'skein-links-'));
    [a, b, third] = (await localAgents(3, folder)) as [LocalAgent, LocalAgent, LocalAgent];
    for (const agent of [a, b]) await agent.start(MAIN);
    for (const agent of [a, b]) {
      await agent.ready(1);
      await eventually('the namespaces', WAIT_MS, async () => {
        const accounts = ['default', 'kube-system'].map((name) => attempt(agent, 'get', 'sa', 'default', '-n', name));
        return (await Promise.all(accounts)).every(({ code }) => code === 0);
      });
    }
    assert.doesNotMatch(await must(a, 'get', 'crd', '-o', 'name'), /multicluster/);
    const token = await must(a, 'link', 'token', 'b', '--share', 'default');
    await must(b, 'link', 'add', 'a', token, '--share', 'default');
    await connected(a, 'b');
    await connected(b, 'a');
  });
  after(async () => {
    await Promise.all([a.kill(), b.kill()]);
    await rm(folder, { recursive: true, force: true });
  });

  it('show each other in `link list`, as a ClusterProfile and by a ClusterProperty', async () => {
    const { clusterId } = (await links(a))[0]!;
    assert.match(await must(a, 'link', 'list'), new RegExp(`^b +Connected +1 +default +default +${clusterId}$`, 'm'));
    await eventually('the profile', WAIT_MS, async () =>
      /^b +True +v1\./m.test((await attempt(a, 'get', 'clusterprofiles', '-n', 'kube-system')).out),
    );
    await eventually('the property', WAIT_MS, async () =>
      (await attempt(b, 'get', 'clusterproperties')).out.includes(clusterId),
    );
  });

  it('refuse the link commands to anybody but a cluster administrator', async () => {
    const api = await a.open();
    await api.call('POST', '/apis/rbac.authorization.k8s.io/v1/namespaces/default/rolebindings', {
      metadata: { name: 'owner' },
      roleRef: { apiGroup: 'rbac.authorization.k8s.io', kind: 'ClusterRole', name: 'cluster-admin' },
      subjects: [{ kind: 'ServiceAccount', name: 'default', namespace: 'default' }],
    });
    const { status } = await api.call('POST', '/api/v1/namespaces/default/serviceaccounts/default/token', { spec: {} });
    const server = `https://${ADDRESS}:${a.ports[0]}`;
    const owner = new HttpConnection({ clock }, { server, token: status.token, insecureSkipTlsVerify: true });
    try {
      await owner.json({ path: '/api/v1/namespaces/default/secrets' });
      for (const call of ['GET links', 'POST links', 'POST link-tokens', 'PATCH links/b', 'DELETE links/b']) {
        const [method, path] = call.split(' ') as [string, string];
        await assert.rejects(owner.request({ method, path: `/skein/v1/${path}` }), { code: 403 }, call);
      }
    } finally {
      owner.close();
    }
  });

  it('protect a namespace, move it and end the protection', async () => {
    await eventually('the definition', WAIT_MS, async () => (await attempt(a, 'get', 'protections')).code === 0);
    const api = await a.open();
    await api.call('POST', '/api/v1/namespaces', { metadata: { name: 'shop' } });
    await api.call('POST', '/api/v1/namespaces/shop/configmaps', { metadata: { name: 'prices' } });
    await api.call('POST', '/api/v1/namespaces', { metadata: { name: 'wiki' } });
    await api.call('POST', '/api/v1/namespaces/wiki/persistentvolumeclaims', {
      metadata: { name: 'pages' },
      spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Mi' } } },
    });
    assert.match((await attempt(a, 'protect', 'wiki', '--standby', 'b')).err, /has the claim pages, so choose a mode/);
    assert.match(
      (await attempt(a, 'protect', 'shop', '--standby', 'b')).err,
      /not shared: run "skein link share b shop"/,
    );
    await must(a, 'link', 'share', 'b', 'shop');
    await must(b, 'link', 'share', 'a', 'shop');
    await must(a, 'protect', 'shop', '--standby', 'b', '--replicas', 'deployment/web=1');
    await eventually('the standby', WAIT_MS, async () =>
      /^shop +Available +Home \(Active\) +b +1 +ready to take over, data \d+ s old$/m.test(await must(a, 'status')),
    );
    assert.match((await attempt(a, 'link', 'remove', 'b')).err, /protects the namespace "shop"/);
    assert.match((await attempt(b, 'move', 'shop', '--to', 'a')).err, /this cluster is the standby/);
    // On a busy machine one slow report makes the standby unready for a moment.
    assert.match(await must(a, 'move', 'shop', '--to', 'b', '--force'), /namespace "shop" runs in cluster b$/);
    await eventually('the new home', WAIT_MS, async () =>
      /^shop +Available +Home \(Active\)/m.test(await must(b, 'status')),
    );
    await must(b, 'unprotect', 'shop');
    await must(b, 'get', 'configmap', 'prices', '-n', 'shop');
    assert.match((await attempt(a, 'get', 'configmap', 'prices', '-n', 'shop')).err, /not found/);
    await eventually(
      'the status of the former standby',
      WAIT_MS,
      async () => !/PROTECTED/.test(await must(a, 'status')),
    );
    await must(a, 'link', 'share', 'b', 'shop', '--withdraw');
    await must(b, 'link', 'share', 'a', 'shop', '--withdraw');
  });

  it('link to a witness, which keeps its links across a restart', async () => {
    const flags = ['--data-dir', third.dataDir, '--port', String(third.ports[0]), '--listen-address', ADDRESS];
    const [program, ...args] = commandLine(MAIN, 'link', 'witness', ...flags);
    const whileRunning = async (use: () => Promise<unknown>) => {
      const child = spawn(program, args, { stdio: ['ignore', 'ignore', 'pipe'] });
      const ended = once(child, 'exit');
      let log = '';
      child.stderr.on('data', (text) => (log += String(text)));
      try {
        await eventually('the witness', WAIT_MS, () => Promise.resolve(/\bready\b/.test(log)));
        await use();
      } finally {
        child.kill('SIGKILL');
        await ended;
      }
    };
    await whileRunning(async () => {
      await must(a, 'link', 'add', 'third', await must(third, 'link', 'witness', '--token', 'a'));
      await connected(a, 'third');
      assert.match(await must(a, 'link', 'list'), /^third \(witness\) +Connected/m);
    });
    await whileRunning(async () => {
      assert.match((await attempt(third, 'link', 'witness', '--token', 'a')).err, /"a" already exists/);
      await must(third, 'link', 'witness', '--remove', 'a');
    });
    await must(a, 'link', 'remove', 'third');
  });
});
