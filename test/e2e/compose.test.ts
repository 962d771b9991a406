/** `skein up` and `skein down` with real containers. test/release/compose-postgres.test.ts adds load and the loss of a machine. */
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { join } from 'node:path';
import { compare, readRecord } from './comparison/compare.js';
import { skeinEngine } from './comparison/engines.js';
import { SAMPLE } from './comparison/projects.js';
import { runScript, SCRIPT } from './comparison/script.js';
import { useCluster } from './harness/cluster.js';
import { must } from './harness/command.js';
import { useProject } from './harness/compose.js';
import { eventually } from '../support/eventually.js';

const compose = (store: string, extra = '') => `name: shop
services:
  ${store}:
    build: {context: ., args: {OWNER: '70:71'}}
    user: keeper
    command: httpd -f -p 7000 -h /data
    volumes: [data:/data]
    networks: {default: {aliases: [the_store.local]}}
    healthcheck: {test: wget -qO- ${store}:7000/seed}
    stop_grace_period: 1s
  web:
    image: busybox:skein
    command: [sh, -c, '[ "$$MODE" != broken ] || { echo no such mode; exit 3; }; exec httpd -f -p 80 -h /site', '$$(MODE) $$$$']
    environment: [MODE]
    ports: ['8080:80']
    volumes: [./site:/site:ro]
    secrets: [key]
    depends_on: {${store}: {condition: service_healthy}}
    stop_grace_period: 1s
${extra}
volumes: {data: }
secrets: {key: {environment: KEY}}
`;

const SETUP = `  setup:
    image: busybox:skein
    restart: 'no'
    command: sh -c 'echo kept >/data/written'
    volumes: [data:/data]
    depends_on: {my_store: {condition: service_healthy}}`;

describe('a Compose project', function () {
  this.timeout(360_000);
  const cluster = useCluster(1, { problems: [] });
  const project = useProject(cluster);
  const kubectl = (...args: string[]) => cluster.kubectlMust(1, ['-n', 'shop', ...args]);
  const names = async (kinds: string) => (await kubectl('get', kinds, '-o', 'name')).trim().split('\n');
  const up = ['up', '--storage-class', 'skein-local'] as const;
  const inWeb = async (script: string) =>
    (
      await eventually(`web runs ${script}`, 60_000, async () => {
        const [pod] = await cluster.readyPods(1, 'shop', 'compose.skein.dev/service=web');
        return { output: await kubectl('exec', pod.metadata.name, '--', 'sh', '-c', script) };
      })
    ).value.output;

  it('is built, and started in the order of its dependencies', async () => {
    await project.write({
      'compose.yaml': compose('my_store', SETUP),
      '.env': 'MODE=first\nKEY=hidden\n',
      'site/index.html': 'one\n',
      'data/seed': 'from the image\n',
      passwd: 'root:x:0:0::/:/bin/sh\nkeeper:x:70:71::/:/bin/sh\n',
      Dockerfile: 'FROM busybox:skein\nCOPY passwd /etc/passwd\nARG OWNER\nCOPY --chown=$OWNER data /data\n',
    });
    const { stdout } = await project.must(...up);
    assert.match(stdout, /web: waiting for my_store\n[^]*setup: completed\n[^]*web: 8080\/TCP at \d/);
    assert.equal(await inWeb(`timeout 3 wget -qO- ${cluster.agent(1).address}:8080`), 'one\n');
  });

  it('reaches services on undeclared ports, by names with underscores and by aliases', async () => {
    assert.equal(
      await inWeb('timeout 3 wget -qO- my_store:7000/seed the_store.local:7000/written'),
      'from the image\nkept\n',
    );
  });

  it("gives a new volume the image's owner, and runs as a user by name", async () => {
    const script = 'id -u; stat -c %u:%g /data /data/seed';
    assert.equal(await kubectl('exec', 'my-store-0', '--', 'sh', '-c', script), '70\n70:71\n70:71\n');
  });

  it('has secrets, and copies of project files', async () => {
    assert.equal(
      await inWeb('test -f /site/index.html && test ! -L /site/index.html && cat /run/secrets/key'),
      'hidden',
    );
  });

  it("runs a one-off command with a service's volume and user, and passes on its output and the end of its input", async () => {
    const script = 'cat - /data/written; id -u >&2; exit 7';
    const { code, stdout, stderr } = await project.skein('run', '--rm', 'my_store', 'sh', '-c', script);
    assert.deepEqual([code, stdout, stderr.split('\n').at(-2)], [7, 'kept\n', '70']);
    assert.doesNotMatch(await kubectl('get', 'pods', '-o', 'name'), /-run-/);
    const inside = await project.skein('exec', 'my_store', 'sh', '-c', script);
    assert.deepEqual([inside.code, inside.stdout, inside.stderr], [7, 'kept\n', '70\n']);
  });

  it('prints the logs of a service by its name', async () => {
    await project.must('exec', 'web', 'sh', '-c', 'echo one >/proc/1/fd/1; echo two >/proc/1/fd/1');
    const tail = async () => (await project.must('logs', '--tail', '1', 'my_store', 'web')).stdout;
    await eventually('the last line', 30_000, async () => /^web-\w{5} +\| two\n$/.test(await tail()));
  });

  it('rolls back an update that fails, with its variables and files', async () => {
    const before = await names('configmaps,secrets');
    await project.write({ '.env': 'MODE=broken\nKEY=hidden\n', 'site/index.html': 'two\n' });
    const { code, stdout, stderr } = await project.skein(...up, '--timeout', '2m');
    assert.equal(code, 1);
    assert.match(
      stdout,
      /my_store: sent 0 of \d blobs.*\nupdate deployment\/web\n {4}~ variable MODE\n {4}~ file \/site\/index.html\n\w+:/,
    );
    assert.match(stderr, /error: web: it exited with 3[^]*The update was rolled back\.\n$/);
    const after = await names('configmaps,secrets');
    const failures = after.filter((name) => name.includes('.failure.'));
    assert.deepEqual([failures.length, after.filter((name) => !failures.includes(name))], [1, before]);
    assert.equal(await inWeb('echo $MODE; cat /site/index.html'), 'first\none\n');
  });

  it('is not updated with an image for another CPU, whether that is built or found on the node', async () => {
    const other = process.arch === 'arm64' ? 'amd64' : 'arm64';
    // `docker import` of older engines ignores --platform. The one layer is an empty archive.
    const layer = '\0'.repeat(1024);
    const rootfs = { type: 'layers', diff_ids: [`sha256:${createHash('sha256').update(layer).digest('hex')}`] };
    await project.write({
      'image/layer.tar': layer,
      'image/config.json': JSON.stringify({ os: 'linux', architecture: other, config: {}, rootfs }),
      'image/manifest.json': JSON.stringify([
        { Config: 'config.json', RepoTags: ['foreign:1'], Layers: ['layer.tar'] },
      ]),
    });
    const archive = join(project.directory, 'image.tar');
    await must('tar', ['-cf', archive, '-C', join(project.directory, 'image'), '.']);
    await cluster.lab.docker(1, 'load', '--input', archive);
    const generation = () => kubectl('get', 'deploy/web', '-o', 'jsonpath={.metadata.generation}');
    const before = await generation();
    await project.write({
      '.env': 'MODE=first\nKEY=hidden\n',
      'foreign/Dockerfile': 'FROM foreign:1\n',
      'built.yaml': 'services: {web: {image: web, build: ./foreign}}',
      'found.yaml': 'services: {web: {image: "foreign:1", pull_policy: never}}',
    });
    for (const file of ['built.yaml', 'found.yaml']) {
      const files = ['compose.yaml', file].map((name) => `--file=${join(project.directory, name)}`);
      const { code, stderr } = await project.skein(...up, ...files, 'web');
      assert.equal(code, 1);
      assert.match(stderr, new RegExp(`error: web: .* is for (linux/)?${other}[^]*Nothing was changed`));
    }
    assert.equal(await generation(), before);
  });

  it('stops a renamed service before its successor gets the volume, and prunes', async () => {
    await project.write({
      '.env': 'MODE=first\nKEY=hidden\n',
      'site/index.html': 'one\n',
      'compose.yaml': compose('vault'),
    });
    assert.match((await project.must(...up)).stdout, /vault: stopping statefulset\/my-store first\n/);
    assert.deepEqual(await names('statefulsets,jobs'), ['statefulset.apps/vault']);
    assert.equal(await inWeb('timeout 3 wget -qO- vault:7000/written'), 'kept\n');
  });

  it("is removed without its volumes and without others' objects", async () => {
    await kubectl('create', 'secret', 'generic', 'foreign');
    assert.match((await project.must('down')).stdout, /Volumes kept: data\./);
    assert.deepEqual(await names('deployments,statefulsets,services,secrets,pvc'), [
      'secret/foreign',
      'persistentvolumeclaim/data',
    ]);
    await project.must('down', '--volumes');
    assert.deepEqual(await names('secrets,pvc'), ['secret/foreign']);
  });

  it("starts with the data of Docker's volumes and of its directories when it is imported", async () => {
    const docker = (...args: string[]) => cluster.lab.docker(1, ...args);
    const app = { image: 'busybox:skein', command: 'sleep 9999', restart: 'always', stop_grace_period: '0s' };
    const services = { app: { ...app, volumes: ['rows:/rows', './site:/site'] } };
    await project.write({
      'compose.yaml': JSON.stringify({ name: 'moved', services, volumes: { rows: {} } }),
      'site/index.html': 'moved\n',
    });
    const writer = ['--name=writer', '--network=none', '--volume=moved_rows:/rows', 'busybox:skein', 'sleep', '9999'];
    await docker('run', '--detach', ...writer);
    await docker('exec', 'writer', 'sh', '-c', 'echo one >/rows/row; chown 70:71 /rows/row');
    assert.match((await project.skein('up', '--import')).stderr, /again:\n {4}docker stop writer\n$/);
    await docker('kill', 'writer');
    const { stderr } = await project.must('up', '--import');
    assert.match(stderr, /the volume rows has no copy, because no other machine can take one/);
    const script = 'cat /rows/row /site/index.html; stat -c %u:%g /rows/row';
    const seen = await cluster.kubectlMust(1, ['-n', 'moved', 'exec', 'app-0', '--', 'sh', '-c', script]);
    assert.equal(seen, 'one\nmoved\n70:71\n');
  });

  it("has Docker's resolver, and a docker.sock that outlives the agent", async () => {
    const volumes = ['/var/run/docker.sock:/docker.sock:ro'];
    const viewer = { image: 'busybox:skein', command: 'sleep 9999', stop_grace_period: '0s', volumes };
    await project.write({ 'compose.yaml': JSON.stringify({ name: 'seen', services: { viewer } }) });
    await project.must('up');
    await project.must('exec', 'viewer', 'nslookup', '-type=a', 'seen-viewer-1.', '127.0.0.11');
    const [pod] = await cluster.readyPods(1, 'seen', 'compose.skein.dev/service=viewer');
    const pid = await cluster.lab.pidOf(1, pod.status.containerStatuses[0].containerID.split('//')[1]);
    await cluster.agent(1).kill();
    await cluster.restore();
    const list = ['-H', `unix:///proc/${pid}/root/docker.sock`, 'ps', '--format', '{{.Names}}'];
    await eventually('the socket answers', 30_000, async () => (await must('docker', list)) === 'seen-viewer-1\n');
    assert.match(await must('docker', list.with(-1, '{{.Labels}}')), /com\.github\.nginx-proxy\.nginx-proxy\.nginx=/);
    await project.must('down');
  });

  it("runs a script with Docker Compose's exit codes and output", async () => {
    assert.deepEqual(await runScript(skeinEngine(cluster)), await readRecord(SCRIPT));
  });

  it('does what Docker Compose was recorded to do, or announces the difference', async () => {
    await compare(skeinEngine(cluster, '--storage-class', 'skein-local'), SAMPLE, await readRecord(SAMPLE));
  });
});
