/** The cluster's own registry, with real Docker as its client and as the nodes' runtime. */
import assert from 'node:assert/strict';
import { mkdir, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Json } from './harness/api.js';
import { useCluster } from './harness/cluster.js';
import { run } from './harness/command.js';
import { waiter } from '../support/eventually.js';

const PATIENCE_MS = 90_000;

describe("the cluster's registry", function () {
  this.timeout(2 * PATIENCE_MS);
  const cluster = useCluster(3, {
    problems: [
      /^Node h1 does not answer/,
      /^Cluster has an agent that is stopped/,
      /^Pod other\/(cached|named) cannot pull/,
    ],
  });
  const kubectl = (...args: string[]) => cluster.kubectlMust(2, args);
  const until = waiter(PATIENCE_MS, { mostPollMs: 500 });
  const blobsOn = (host: number) =>
    readdir(join(cluster.agent(host).dataDir, 'registry/blobs')).catch((): string[] => []);
  const certificates = () => `/etc/docker/certs.d/${cluster.agent(2).address}:6443`;
  let first = '';

  function skein(...words: string[]) {
    const { program, args, env } = cluster.agent(1).skein('image', ...words, '--kubeconfig', cluster.kubeconfig);
    return run(program, args, { env });
  }

  /** An image on the first host with one layer more than `base`. */
  async function build(name: string, base: string, text: string): Promise<void> {
    const id = (
      await cluster.lab.docker(1, 'run', '-d', '--network=none', base, 'sh', '-c', `echo ${text} >/text`)
    ).trim();
    await cluster.lab.docker(1, 'wait', id);
    await cluster.lab.docker(1, 'commit', id, name);
  }

  async function start(name: string, image: string, host: number, namespace = 'default'): Promise<Json> {
    const overrides = JSON.stringify({ spec: { nodeName: cluster.agent(host).name } });
    const line = [
      'run',
      name,
      '-n',
      namespace,
      `--image=${image}`,
      '--restart=Never',
      `--overrides=${overrides}`,
      '--',
      'cat',
      '/text',
    ];
    await until('the pod is created', () => kubectl(...line).then(() => true));
    return until(`${name} has run or is refused`, async () => {
      const [status] = JSON.parse(await kubectl('get', 'pod', name, '-n', namespace, '-o', 'json')).status
        .containerStatuses;
      // A pull that fails while the cluster elects a sequencer is tried again.
      const { terminated, waiting } = status.state;
      return (terminated || (namespace !== 'default' && waiting?.message)) && status;
    });
  }

  after(() => (cluster.agents.length > 0 ? rm(certificates(), { recursive: true, force: true }) : undefined));

  it('takes an image from skein image push, and has each blob on two machines when it says so', async () => {
    await build('web:1', 'busybox:skein', 'one');
    const { code, stdout, stderr } = await skein('push', 'web:1');
    assert.equal(code, 0, stderr);
    assert.match(stderr, /^Sent 3 of 3 blobs/);
    first = stdout.trim();
    const copies = (await Promise.all([1, 2, 3].map(blobsOn))).flat();
    assert.equal(new Set(copies).size, 4);
    for (const name of copies) assert.ok(copies.filter((other) => other === name).length >= 2, name);
  });

  it('runs it on another node, by tag and by digest', async () => {
    const { imageID } = await start('tagged', 'skein.internal/default/web:1', 3);
    assert.equal(imageID, first.replace(':1@', '@'));
    await start('pinned', first, 2);
    assert.deepEqual([await kubectl('logs', 'tagged'), await kubectl('logs', 'pinned')], ['one\n', 'one\n']);
  });

  it('is sent only the new layer of the next version', async () => {
    await build('web:2', 'web:1', 'two');
    assert.match((await skein('push', 'web:2')).stderr, /^Sent 2 of 4 blobs/);
    assert.match(
      (await skein('list')).stdout,
      /^IMAGE .*\nskein.internal\/default\/web +1 .*\nskein.internal\/default\/web +2 /,
    );
  });

  it('keeps an image from pods of other namespaces, also where the node has it', async () => {
    await cluster.createNamespace('other', 2);
    const named = await start('named', 'skein.internal/default/web:1', 3, 'other');
    assert.match(named.state.waiting.message, /only the images of its own namespace/);
    const cached = await start(
      'cached',
      first.replace('skein.internal', '127.0.0.1:7450').replace(':1@', '@'),
      3,
      'other',
    );
    assert.match(cached.state.waiting.message, /is reserved/);
  });

  it('takes docker push with a token, into the namespaces that it may write', async () => {
    const registry = `${cluster.agent(2).address}:6443`;
    await mkdir(certificates(), { recursive: true });
    await writeFile(
      join(certificates(), 'ca.crt'),
      await kubectl('get', 'configmap', 'kube-root-ca.crt', '-o', 'jsonpath={.data.ca\\.crt}'),
    );
    await kubectl('create', 'serviceaccount', 'ci');
    await kubectl(
      'create',
      'rolebinding',
      'ci',
      '--clusterrole',
      'skein:image-pusher',
      '--serviceaccount',
      'default:ci',
    );
    const docker = (args: string[], input = '') =>
      cluster.lab.exec(1, ['docker', '--config', join(cluster.agent(1).dataDir, '../docker-client'), ...args], {
        input,
      });
    const login = ['login', registry, '--username', 'ci', '--password-stdin'];
    assert.equal((await docker(login, 'wrong')).code, 1);
    assert.equal((await docker(login, await kubectl('create', 'token', 'ci'))).code, 0);
    await build(`${registry}/default/built:1`, 'busybox:skein', 'pushed');
    const pushed = await docker(['push', `${registry}/default/built:1`]);
    assert.equal(pushed.code, 0, pushed.stderr);
    await docker(['tag', 'web:1', `${registry}/other/web:1`]);
    assert.equal((await docker(['push', `${registry}/other/web:1`])).code, 1);
    await start('built', 'skein.internal/default/built:1', 3);
    assert.equal(await kubectl('logs', 'built'), 'pushed\n');
  });

  it('serves an image after the machine that took the push is gone', async () => {
    const digest = first.slice(first.indexOf('sha256:'));
    await cluster.agent(1).kill();
    await start('later', 'skein.internal/default/web:2', 3);
    assert.equal(await kubectl('logs', 'later'), 'two\n');
    const { text } = await (await cluster.api(2)).send('GET', '/v2/default/web/manifests/1');
    const holder = (await blobsOn(2)).includes(digest.slice(7)) ? 2 : 3;
    assert.equal(text, await readFile(join(cluster.agent(holder).dataDir, 'registry/blobs', digest.slice(7)), 'utf8'));
  });
});
