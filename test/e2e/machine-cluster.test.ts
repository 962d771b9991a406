/** A cluster on one machine, from a file as people have it for kind, on a Docker Engine of its own. */
import assert from 'node:assert/strict';
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Lab, noHostsReason } from './harness/lab.js';
import { loudlySkipped } from './harness/report.js';
import { eachGoesOn } from './harness/steps.js';
import { eventually } from '../support/eventually.js';
import { commandLine, MAIN } from './harness/program.js';

const FILE = (folder: string) => `
kind: Cluster
apiVersion: kind.x-k8s.io/v1alpha4
name: ci
nodes:
- role: control-plane
  extraPortMappings: [{containerPort: 30080, hostPort: 8080, listenAddress: 127.0.0.1}]
- role: worker
  labels: {disk: fast}
  extraMounts: [{hostPath: ${folder}/site, containerPath: /site, readOnly: true}]
`;
const WEB = `
apiVersion: v1
kind: Pod
metadata: {name: web, labels: {app: web}}
spec:
  nodeSelector: {disk: fast}
  containers:
  - {name: c, image: 'busybox:skein', command: [/bin/busybox, httpd, -f, -h, /site], volumeMounts: [{name: site, mountPath: /site}]}
  volumes: [{name: site, hostPath: {path: /site, type: Directory}}]
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {type: NodePort, selector: {app: web}, ports: [{port: 80, nodePort: 30080}]}
`;

describe('a cluster on one machine', function () {
  this.timeout(240_000);
  const lab = new Lab();
  let folder: string | undefined;
  let atFirst = '';

  /** As typed on the machine; rejects unless it succeeds. */
  const type = async (argv: readonly string[], input = ''): Promise<string> => {
    const env = { KUBECONFIG: join(folder ?? '', 'kubeconfig') };
    const { code, stdout, stderr } = await lab.exec(1, argv, { input, env, timeoutMs: 200_000 });
    assert.equal(code, 0, `${argv.join(' ')}: ${stderr}${stdout}`);
    return stdout;
  };
  const skein = (line: string, input?: string) => type(commandLine(MAIN, ...line.split(' ')), input);
  const kept = async () =>
    (
      await Promise.all(
        ['ps -aq', 'volume ls -q', 'network ls -q', 'images -q'].map((line) => lab.docker(1, ...line.split(' '))),
      )
    ).join();

  before('a machine with Docker', async function () {
    const reason = noHostsReason();
    if (reason !== undefined) {
      loudlySkipped(reason);
      this.skip();
    }
    folder = await mkdtemp(join(tmpdir(), 'skein-machine-'));
    await mkdir(join(folder, 'site'));
    await writeFile(join(folder, 'site/index.html'), 'from this machine');
    await writeFile(join(folder, 'kind.yaml'), FILE(folder));
    await lab.up(1, '--docker-net');
    atFirst = await kept();
  });

  eachGoesOn();

  after(async () => {
    if (folder === undefined) return;
    await lab.down();
    await rm(folder, { recursive: true, force: true });
  });

  it('is ready when its command ends, with the context and the names that kind gives', async () => {
    await skein(`cluster create --config ${folder}/kind.yaml`);
    assert.equal(await type(['kubectl', 'config', 'current-context']), 'kind-ci\n');
    const nodes = await type(['kubectl', 'get', 'nodes', '--no-headers']);
    assert.deepEqual(
      nodes
        .trim()
        .split('\n')
        .map((line) => line.split(/ +/).slice(0, 3).join(' ')),
      ['ci-control-plane Ready control-plane', 'ci-worker Ready <none>'],
    );
  });

  it("runs this machine's images, serves mounted files, and is reached at mapped ports", async () => {
    await skein('cluster load docker-image busybox:skein --name ci');
    await type(['kubectl', 'apply', '-f', '-'], WEB);
    await eventually('the page at the mapped port', 150_000, async () => {
      const { stdout } = await lab.exec(1, ['curl', '-s', '-m', '2', 'http://127.0.0.1:8080/']);
      return stdout === 'from this machine';
    });
  });

  it('builds an image on a node', async () => {
    const services = { app: { build: { dockerfile_inline: 'FROM busybox:skein\nRUN echo built-$$((6 * 7))' } } };
    await writeFile(`${folder}/compose.yaml`, JSON.stringify({ name: 'shop', services }));
    const flags = ['-f', `${folder}/compose.yaml`, '--build-on', 'ci-worker', '--build-memory', '256Mi'];
    assert.match(await type(['sh', '-c', '"$@" 2>&1', 'sh', ...commandLine(MAIN, 'build', ...flags)]), /^built-42$/m);
  });

  it('leaves nothing when it is deleted', async () => {
    await skein('cluster delete --name ci');
    assert.equal(await kept(), atFirst);
    assert.equal(await skein('cluster list'), '');
    assert.equal(await type(['kubectl', 'config', 'get-contexts', '-o', 'name']), '');
  });
});
