/** Which image a Compose service runs when its tag moves, its machine dies and its registry is away, on three hosts. */
import assert from 'node:assert/strict';
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { HTPASSWD, LOGIN } from '../contract/runtime/registry-servers.js';
import type { Json } from '../e2e/harness/api.js';
import { useCluster } from '../e2e/harness/cluster.js';
import { useProject } from '../e2e/harness/compose.js';
import { waiter } from '../support/eventually.js';

const HOSTS = [1, 2, 3];
/** Engines trust this address without TLS, so each host has a server for the same files. */
const REGISTRY = '127.0.0.1:5000';
const SHOW = `init: true, command: [sh, -c, 'cat /version; exec sleep 9999']`;
const COMPOSE = `name: shop
services:
  db: {image: ${REGISTRY}/db, ${SHOW}, volumes: ['data:/data'], restart: always}
  web: {image: ${REGISTRY}/web, ${SHOW}, healthcheck: {test: 'true'}}
  own: {image: 'own:1', pull_policy: never, ${SHOW}, healthcheck: {test: 'true'}}
volumes: {data: {x-skein: {size: 100m, max_loss: 60s}}}
`;

describe('the images of a Compose project on three hosts', function () {
  this.timeout(300_000);
  const cluster = useCluster(3);
  const project = useProject(cluster);
  const until = waiter(120_000, { mostPollMs: 500 });
  let servers: ChildProcess[] = [];
  const file = (name: string) => join(cluster.agent(1).dataDir, '..', name);
  const docker = (host: number, ...args: string[]) => cluster.lab.docker(host, '--config', file('client'), ...args);

  async function openRegistry(): Promise<void> {
    const auth = { htpasswd: { realm: 'test', path: file('htpasswd') } };
    const storage = { filesystem: { rootdirectory: file('registry') } };
    await writeFile(file('htpasswd'), HTPASSWD);
    await writeFile(file('registry.yml'), JSON.stringify({ version: '0.1', storage, auth, http: { addr: REGISTRY } }));
    for (const host of HOSTS) {
      const { program, args, env } = cluster.lab.commandOn(host, ['docker-registry', 'serve', file('registry.yml')]);
      servers.push(spawn(program, args, { env: { ...process.env, ...env }, stdio: 'ignore' }));
      const ask = ['curl', '-s', `http://${REGISTRY}/v2/`];
      await until('the registry answers', async () => (await cluster.lab.exec(host, ask)).code === 0);
    }
  }
  async function closeRegistry(): Promise<void> {
    await Promise.all(servers.filter((one) => one.kill()).map((one) => once(one, 'exit')));
    servers = [];
  }
  after(closeRegistry);

  async function build(host: number, name: string, version: string): Promise<void> {
    const script = `echo ${version} >/version`;
    const id = (await docker(host, 'run', '-d', '--network=none', 'busybox:skein', 'sh', '-c', script)).trim();
    await docker(host, 'wait', id);
    await docker(host, 'commit', id, name);
    await docker(host, 'rm', id);
  }
  /** Leaves the host without the image. */
  async function publish(name: string, version: string): Promise<void> {
    await build(1, `${REGISTRY}/${name}`, version);
    await docker(1, 'push', `${REGISTRY}/${name}`);
    await docker(1, 'rmi', `${REGISTRY}/${name}`);
  }

  async function podOf(service: string, asked = 1): Promise<Json> {
    const selector = `compose.skein.dev/service=${service}`;
    const { items } = JSON.parse(
      await cluster.kubectlMust(asked, ['get', 'pods', '-n', 'shop', '-l', selector, '-o', 'json']),
    );
    return items.find(
      ({ metadata, status }: Json) => !metadata.deletionTimestamp && status.containerStatuses?.[0].ready,
    );
  }
  const hostOf = (pod: Json) => HOSTS.find((host) => cluster.agent(host).name === pod.spec.nodeName)!;
  const versionOf = async (service: string, asked = 1) =>
    (await cluster.kubectlMust(asked, ['logs', '-n', 'shop', (await podOf(service, asked)).metadata.name])).trim();
  async function holdersOf(pod: Json): Promise<number[]> {
    const container = pod.status.containerStatuses[0].containerID.split('//')[1];
    const id = (await docker(hostOf(pod), 'inspect', '--format={{.Image}}', container)).trim();
    const lists = await Promise.all(HOSTS.map((host) => docker(host, 'images', '-aq', '--no-trunc')));
    return HOSTS.filter((_, at) => lists[at]!.includes(id));
  }

  before(async () => {
    await openRegistry();
    await docker(1, 'login', REGISTRY, '-u', LOGIN.username, '-p', LOGIN.password);
    for (const name of ['db', 'web']) await publish(name, '1');
    for (const host of HOSTS) await build(host, 'own:1', `of-${host}`);
    await cluster.createNamespace('shop', 1);
    const login = [
      `--docker-server=${REGISTRY}`,
      `--docker-username=${LOGIN.username}`,
      `--docker-password=${LOGIN.password}`,
    ];
    await cluster.kubectlMust(1, ['create', 'secret', 'docker-registry', 'login', '-n', 'shop', ...login]);
    await cluster.kubectlMust(1, [
      'patch',
      'sa',
      'default',
      '-n',
      'shop',
      '-p',
      '{"imagePullSecrets":[{"name":"login"}]}',
    ]);
    await project.write({ 'compose.yaml': COMPOSE });
    await project.must('up', '-d');
  });

  it('stay through up, run and down when their tags move, until somebody pulls', async () => {
    const shown = async () => (await project.must('run', '--rm', '-T', 'web', 'cat', '/version')).stdout.trim();
    for (const name of ['db', 'web']) await publish(name, '2');
    const { metadata } = await podOf('db');
    await project.must('up', '-d');
    assert.deepEqual([(await podOf('db')).metadata.uid, await shown()], [metadata.uid, '1']);
    await project.must('down');
    await project.must('up', '-d');
    assert.deepEqual([await versionOf('db'), await versionOf('web')], ['1', '1']);
    await project.must('pull', 'web');
    assert.deepEqual([await shown(), await versionOf('web')], ['2', '1']);
    await project.must('up', '-d');
    assert.deepEqual([await versionOf('db'), await versionOf('web')], ['1', '2']);
  });

  it("come along when their machine dies while the registry is away, in place of a machine's own of that tag", async () => {
    const services = ['db', 'web', 'own'];
    const versions = await Promise.all(services.map((one) => versionOf(one)));
    for (const service of services)
      await until(
        `two hosts have the image of ${service}`,
        async () => (await holdersOf(await podOf(service))).length >= 2,
      );
    await until('the volume has a copy', async () =>
      /skein.dev\/Copied=True/.test(
        await cluster.kubectlMust(1, [
          'get',
          'pvc',
          'data',
          '-n',
          'shop',
          '-o',
          'jsonpath={range .status.conditions[*]}{.type}={.status} {end}',
        ]),
      ),
    );
    await closeRegistry();
    const dead = hostOf(await podOf('db'));
    const alive = HOSTS.find((host) => host !== dead)!;
    const moved = (service: string) =>
      until(`${service} runs on another host`, async () => {
        const pod = await podOf(service, alive);
        return pod && hostOf(pod) !== dead && versionOf(service, alive);
      });
    await cluster.agent(dead).kill();
    await cluster.lab.run('kill', dead);
    const found = [];
    for (const service of services) found.push(await moved(service));
    assert.deepEqual(found, versions);
    const { metadata } = await podOf('db', alive);
    const events = ['get', 'events', '-n', 'shop', `--field-selector=involvedObject.uid=${metadata.uid}`];
    assert.doesNotMatch(await cluster.kubectlMust(alive, events), /Pulling/);
    const scale = ['scale', 'deployment', 'own', '-n', 'shop', '--replicas=4'];
    await cluster.kubectlMust(alive, scale);
    await cluster.kubectlMust(alive, ['rollout', 'status', 'deployment/own', '-n', 'shop']);
    const logs = await cluster.kubectlMust(alive, [
      'logs',
      '-n',
      'shop',
      '-l',
      'compose.skein.dev/service=own',
      '--ignore-errors',
    ]);
    assert.deepEqual([...new Set(logs.match(/^of-\d$/gm))], [versions[2]]);
  });
});
