/** Who reaches the ports of a Compose project at home, while a neighbour and a rented server join. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import type { Json } from './harness/api.js';
import { useCluster } from './harness/cluster.js';
import { useProject } from './harness/compose.js';
import { waiter } from '../support/eventually.js';

const until = waiter(90_000, { pollMs: 300 });
const [HOME, NEIGHBOUR, SERVER] = [1, 2, 3];
/** It answers with the client's address. */
const SERVE = `mkdir -p /tmp/w/cgi-bin; cd /tmp/w; printf '#!/bin/sh\\necho; echo $$REMOTE_ADDR' >cgi-bin/ip; chmod +x cgi-bin/ip; exec httpd -f -p 0.0.0.0:80`;
const web = { image: 'busybox:skein', command: ['sh', '-c', SERVE], stop_grace_period: '0s' };

describe('the published ports of a project at home', function () {
  this.timeout(240_000);
  const cluster = useCluster(3, { agents: false, sites: 'nat:1,2 public:3' });
  const project = useProject(cluster);
  const { lab } = cluster;
  const write = (service: object) =>
    project.write({ 'compose.yaml': JSON.stringify({ name: 'shop', services: { web: { ...web, ...service } } }) });
  const curl = (at: string) => ['curl', '-s', '--noproxy', '*', '--max-time', '2', `http://${at}/cgi-bin/ip`];
  const from = async (host: number, at: string) => (await lab.exec(host, curl(at))).stdout.trim();
  const fromInternet = (at: string) => lab.run('internet', 'sh', '-c', '"$@" || true', 'sh', ...curl(at));
  const podNodes = async () =>
    (await (await cluster.api(HOME)).list('/api/v1/namespaces/shop/pods')).map(
      ({ spec, status }: Json) => `${spec.nodeName} ${status.phase}`,
    );
  let server: string;

  it('follow to a neighbour, but not to a server that joins, even with the pod', async () => {
    server = await lab.run('address', SERVER, '--public');
    await cluster.agent(HOME).start();
    await cluster.ready(HOME);
    await write({ ports: ['8080:80', '80'] });
    assert.match((await project.must('up')).stdout, /8080\/TCP at 192\.168\.1\.10 /);
    const api = await cluster.api(HOME);
    const { nodePort } = (await api.get('/api/v1/namespaces/shop/services/web-node-ports')).spec.ports[0];
    await cluster.agent(NEIGHBOUR).start('--join', await cluster.agent(HOME).createToken());
    await cluster.agent(SERVER).start('--join', await cluster.agent(HOME).createToken('--dial', server));
    await cluster.allReady();
    for (const port of [8080, nodePort])
      await until(`the neighbour opens ${port}`, () => from(HOME, `192.168.1.11:${port}`));

    await cluster.kubectlMust(HOME, ['cordon', 'h1', 'h2']);
    await cluster.kubectlMust(HOME, ['-n', 'shop', 'delete', 'pods', '--all']);
    await until('the pod runs on the server', async () => (await podNodes()).join() === 'h3 Running');
    await until('it answers there at localhost', () => from(SERVER, '127.0.0.1:8080'));
    await until('it answers at home', () => from(NEIGHBOUR, '192.168.1.10:8080'));
    for (const port of [8080, nodePort]) assert.equal(await fromInternet(`${server}:${port}`), '');
    for (const command of ['up', 'ps']) assert.ok(!(await project.must(command)).stdout.includes(server));
  });

  it("open there with the key, and show a stranger's own address or a public one", async () => {
    await write({ ports: ['8080:80'], 'x-skein': { public: true } });
    await project.must('up');
    assert.match(await until('the server answers', () => fromInternet(`${server}:8080`)), /^203\.0\.113\./);
    await cluster.kubectlMust(HOME, ['uncordon', 'h1', 'h2']);
    await cluster.kubectlMust(HOME, ['-n', 'shop', 'delete', 'pods', '--all']);
    await until('the pod runs at home', async () => (await podNodes()).join() === 'h1 Running');
    assert.equal(await until('the server forwards', () => fromInternet(`${server}:8080`)), '192.88.99.1');
  });

  it('leave a port to the program that has it on one machine, and make up fail', async () => {
    const listen = `require('http').createServer((_, answer) => answer.end('program')).listen(2222)`;
    const { program, args, env } = lab.commandOn(NEIGHBOUR, [process.execPath, '-e', listen]);
    const child = spawn(program, args, { env: { ...process.env, ...env }, stdio: 'ignore' });
    try {
      await until('the program listens', () => from(HOME, '192.168.1.11:2222'));
      await write({ ports: ['2222:80'] });
      const { code, stderr } = await project.skein('up');
      assert.equal(code, 1);
      assert.match(stderr, /port 2222\/tcp is not published on h2: a program there listens on it/);
      for (const host of [HOME, NEIGHBOUR]) assert.equal(await from(host, '192.168.1.11:2222'), 'program');
    } finally {
      if (child.kill()) await once(child, 'exit');
    }
    await project.must('up');
    assert.match(await lab.run('router', HOME, ...curl('192.168.1.11:2222')), /^(10|192\.168)\./);
  });
});
