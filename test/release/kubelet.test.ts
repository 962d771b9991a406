/** Kubernetes' own kubeadm, kubelet and kube-proxy (in $KUBERNETES_BIN) as a node of two peers, on hosts that have no way out. */
import assert from 'node:assert/strict';
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Json } from '../e2e/harness/api.js';
import { useCluster } from '../e2e/harness/cluster.js';
import { must } from '../e2e/harness/command.js';
import { ROOT } from '../e2e/harness/lab.js';
import { dump } from '../e2e/harness/report.js';
import { waiter } from '../support/eventually.js';

const PATIENCE_MS = 120_000;
const SYSTEM_MAPS = '/api/v1/namespaces/kube-system/configmaps';
const KUBE_PROXY = '/apis/apps/v1/namespaces/kube-system/daemonsets/kube-proxy';
const REQUESTS = '/apis/certificates.k8s.io/v1/certificatesigningrequests';

describe('an upstream kubelet', function () {
  this.timeout(4 * PATIENCE_MS);
  let work: string;
  let host: ChildProcess | undefined;
  // Before the lab goes down.
  after(async () => {
    if (host?.kill('SIGKILL')) await once(host, 'exit');
  });
  const cluster = useCluster(3, { agents: false, sites: 'nat:1,2,3', env: { SKEIN_POD_NETWORK: 'auto' } });
  let [upstream, peer] = ['', ''];
  // The first peer is killed later on.
  const kubectl = (...args: string[]) => cluster.kubectlMust(2, args);
  const get = async (...args: string[]): Promise<Json> => JSON.parse(await kubectl('get', ...args, '-o', 'json'));
  const until = waiter(PATIENCE_MS, { mostPollMs: 1_000 });
  const fetchFrom = (pod: string, url: string) => kubectl('exec', pod, '--', 'timeout', '3', 'wget', '-qO-', url);

  async function serve(name: string, node: string): Promise<Json> {
    const overrides = JSON.stringify({ spec: { nodeSelector: { 'kubernetes.io/hostname': node } } });
    const script = `echo started; hostname >/tmp/index.html; exec httpd -f -v -h /tmp`;
    await kubectl(
      'run',
      name,
      '--image=busybox:skein',
      `--overrides=${overrides}`,
      '--port=80',
      '--expose',
      '--',
      'sh',
      '-c',
      script,
    );
    await until(`${name} runs`, async () => (await get('pod', name)).status.phase === 'Running');
    return get('pod', name);
  }

  /** kube-proxy comes from this machine instead of its image, and runs without privileges and without changing sysctls. */
  async function adaptKubeProxy(): Promise<string> {
    const api = await cluster.api(2);
    const { data } = await api.get(`${SYSTEM_MAPS}/kube-proxy`);
    const conntrack = { maxPerCore: 0, tcpEstablishedTimeout: '0s', tcpCloseWaitTimeout: '0s' };
    const config = {
      ...JSON.parse(data['config.conf']),
      conntrack,
      oomScoreAdj: 0,
      iptables: { localhostNodePorts: false },
    };
    await api.patch(`${SYSTEM_MAPS}/kube-proxy`, { data: { 'config.conf': JSON.stringify(config) } });
    const set = await api.get(KUBE_PROXY);
    const { containers, volumes } = set.spec.template.spec;
    const [proxy] = containers;
    proxy.securityContext = { capabilities: { add: ['NET_ADMIN'] } };
    proxy.env.push({ name: 'PATH', value: '/usr/sbin:/usr/bin' });
    proxy.volumeMounts = proxy.volumeMounts.filter(({ name }: Json) => name !== 'modules');
    volumes.splice(
      volumes.findIndex(({ name }: Json) => name === 'modules'),
      1,
    );
    for (const [at, path] of ['/usr', '/lib', '/lib64', '/etc/alternatives'].entries()) {
      volumes.push({ name: `host-${at}`, hostPath: { path } });
      proxy.volumeMounts.push({ name: `host-${at}`, mountPath: path, readOnly: true });
    }
    await api.patch(KUBE_PROXY, { spec: set.spec });
    return proxy.image;
  }

  async function imageArchive(): Promise<string> {
    const archive = join(work, 'images.tar');
    await cluster.lab.docker(3, 'create', '--name', 'pause', 'busybox:skein');
    await cluster.lab.docker(3, 'commit', '--change', 'CMD ["sleep", "999999"]', 'pause', 'busybox:pause');
    await cluster.lab.docker(3, 'save', '-o', archive, 'busybox:skein', 'busybox:pause');
    return archive;
  }

  before(async () => {
    work = await mkdtemp(join(tmpdir(), 'skein-kubelet-'));
    upstream = cluster.agents.pop()?.name ?? '';
    peer = cluster.agent(2).name;
    await cluster.startAgents();
  });
  afterEach(async function () {
    if (this.currentTest?.state !== 'failed') return;
    for (const name of ['kubeadm', 'kubelet'])
      dump((await readFile(join(work, `${name}.log`), 'utf8').catch(() => '')).slice(-6_000));
    dump(await kubectl('get', 'nodes,pods,csr,events', '-A', '-o', 'wide').catch(String));
  });
  after(() => rm(work, { recursive: true, force: true }));

  it('joins by the commands that skein token create prints', async () => {
    const commands = await cluster.agent(1).createToken('--kubelet');
    const images = [await adaptKubeProxy(), 'docker.io/library/busybox:1.37'];
    const script = join(ROOT, 'scripts/release-check.d/kubelet-host');
    const { program, args, env } = cluster.lab.commandOn(3, [
      script,
      process.env['KUBERNETES_BIN'] ?? '',
      work,
      await imageArchive(),
      ...images,
    ]);
    host = spawn(program, args, { env: { ...process.env, ...env }, stdio: ['pipe', 'pipe', 'inherit'] });
    host.stdin?.end(commands);
    assert.equal(String(await Promise.race([once(host.stdout ?? host, 'data'), once(host, 'exit')])).trim(), 'joined');
    await until('the node is ready', async () => cluster.nodeIsReady(await cluster.api(2), upstream));
    assert.equal((await get('node', upstream)).metadata.labels['skein.dev/kubelet'], 'upstream');
  });

  it('runs pods with logs and exec', async () => {
    await Promise.all([serve('there', upstream), serve('here', peer)]);
    await until('the log is served', async () => (await kubectl('logs', 'there')).includes('started'));
    assert.equal(await kubectl('exec', 'there', '--', 'hostname'), 'there\n');
  });

  it('connects its pods to the others by address, and by name through kube-proxy', async () => {
    const [here, there] = [await get('pod', 'here'), await get('pod', 'there')];
    assert.equal(await until('the route is there', () => fetchFrom('here', `http://${there.status.podIP}`)), 'there\n');
    assert.equal(
      await until('the Service answers', () => fetchFrom('there', 'http://here.default.svc.cluster.local')),
      'here\n',
    );
    assert.equal(
      await until('the Service answers', () => fetchFrom('here', 'http://there.default.svc.cluster.local')),
      'there\n',
    );
    assert.ok((await kubectl('logs', 'here')).includes(there.status.podIP), 'the source address is kept');
    assert.ok((await kubectl('logs', 'there')).includes(here.status.podIP), 'the source address is kept');
  });

  it('gets a renewed client certificate, as the kubelet asks for it', async () => {
    const pem = join(work, 'lib/kubelet/pki/kubelet-client-current.pem');
    const current = join(work, 'lib/kubelet/pki', (await must('readlink', [pem])).trim().split('/').at(-1) ?? '');
    const csr = await must('openssl', [
      'req',
      '-new',
      '-key',
      current,
      '-subj',
      `/O=system:nodes/CN=system:node:${upstream}`,
    ]);
    const request = {
      apiVersion: 'certificates.k8s.io/v1',
      kind: 'CertificateSigningRequest',
      metadata: { name: 'renewal' },
      spec: {
        signerName: 'kubernetes.io/kube-apiserver-client-kubelet',
        usages: ['digital signature', 'client auth'],
        request: Buffer.from(csr).toString('base64'),
      },
    };
    const url = `https://${cluster.agent(2).address}:6443${REQUESTS}`;
    const json = ['-H', 'Content-Type: application/json', '-d', JSON.stringify(request)];
    await must('curl', ['-fsSk', '--noproxy', '*', '--cert', current, ...json, url]);
    const { status } = await until('it is issued', async () => {
      const now = await get('csr', 'renewal');
      return now.status?.certificate !== undefined && now;
    });
    assert.match(status.conditions[0].message, /self kubelet client/);
  });

  it('stays ready and takes pods after the peer it joined through is gone', async () => {
    await cluster.agent(1).kill();
    await cluster.lab.cut(1);
    const lostAt = Date.now();
    await until('its Lease has outlived a whole grace period', async () => {
      const { spec } = await get('lease', '-n', 'kube-node-lease', upstream);
      return Date.parse(spec.renewTime) > lostAt + 60_000;
    });
    assert.ok(await cluster.nodeIsReady(await cluster.api(2), upstream));
    await serve('later', upstream);
    assert.equal(
      await until('names resolve', () => fetchFrom('later', 'http://here.default.svc.cluster.local')),
      'here\n',
    );
  });

  it('is reported as unreachable when its machine is cut off', async () => {
    await cluster.lab.cut(3);
    await until('the node is tainted', async () =>
      ((await get('node', upstream)).spec.taints ?? []).some(
        ({ key }: Json) => key === 'node.kubernetes.io/unreachable',
      ),
    );
  });
});
