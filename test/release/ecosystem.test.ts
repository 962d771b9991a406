/**
 * Other projects' controllers, unmodified, through faults. A push to Git goes through all four: Argo CD applies it,
 * kube-scheduler places its pods, Traefik routes to them and Prometheus scrapes them.
 */
import assert from 'node:assert/strict';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parse, stringify } from 'yaml';
import type { Json } from '../e2e/harness/api.js';
import { useCluster } from '../e2e/harness/cluster.js';
import { must } from '../e2e/harness/command.js';
import { ROOT } from '../e2e/harness/lab.js';
import { dump, note } from '../e2e/harness/report.js';
import { eventually } from '../support/eventually.js';
import { GATEWAY, importImage, object, programs } from './ecosystem/programs.js';

const TOOLS = process.env['SKEIN_TOOLS'] ?? assert.fail('run this with scripts/release-check ecosystem');
const CORE = '/api/v1/namespaces/default';
const ARGO = 'argoproj.io/v1alpha1';
const PROGRAMS = '/api/v1/pods?labelSelector=role%3Dprogram';
const REPLICAS = 2;

/** Every version has other pods, and routes and a ConfigMap of other names. */
function application(version: string): Json[] {
  const labels = { app: 'web' };
  const script = `mkdir /www; cd /www; echo "web 1" >metrics; echo ${version} | tee ingress-${version} route-${version}; exec busybox httpd -f -p 8080`;
  const container = {
    name: 'web',
    image: 'busybox:1.36',
    command: ['sh', '-c', script],
    ports: [{ containerPort: 8080 }],
  };
  const template = {
    metadata: { labels },
    spec: { schedulerName: 'upstream', terminationGracePeriodSeconds: 1, containers: [container] },
  };
  const backend = { service: { name: 'web', port: { number: 8080 } } };
  return [
    object('apps/v1', 'Deployment', 'web', {
      spec: { replicas: REPLICAS, selector: { matchLabels: labels }, template },
    }),
    object('v1', 'Service', 'web', { spec: { selector: labels, ports: [{ port: 8080 }] } }),
    object('v1', 'ConfigMap', version, { metadata: { labels } }),
    object('networking.k8s.io/v1', 'Ingress', version, {
      spec: {
        ingressClassName: 'traefik',
        rules: [{ http: { paths: [{ path: `/ingress-${version}`, pathType: 'Exact', backend }] } }],
      },
    }),
    object(GATEWAY, 'HTTPRoute', version, {
      spec: {
        parentRefs: [{ group: 'gateway.networking.k8s.io', kind: 'Gateway', name: 'traefik' }],
        rules: [
          {
            matches: [{ path: { type: 'Exact', value: `/route-${version}` } }],
            backendRefs: [{ group: '', kind: 'Service', name: 'web', port: 8080, weight: 1 }],
          },
        ],
      },
    }),
  ];
}

describe('Argo CD, Traefik, Prometheus and kube-scheduler', function () {
  this.timeout(900_000);
  this.bail(true);
  const cluster = useCluster(3);
  let home: string;
  let pushed = { version: '', commit: '' };

  const yaml = (objects: Json[]) => objects.map((one) => stringify(one)).join('---\n');
  const apply = (objects: Json[]) =>
    cluster.kubectlMust(1, ['apply', '--server-side', '-f', '-'], { input: yaml(objects) });
  const git = (...args: string[]) =>
    must('git', ['-C', join(home, 'clone'), '-c', 'user.name=test', '-c', 'user.email=test@example.com', ...args]);
  const until = (what: string, probe: () => Promise<unknown>) => eventually(what, 300_000, probe, { pollMs: 1_000 });

  async function push(version: string): Promise<void> {
    await writeFile(join(home, 'clone/web.yaml'), yaml(application(version)));
    await git('add', '.');
    await git('commit', '-m', version);
    await git('push', 'origin', 'HEAD:main');
    pushed = { version, commit: (await git('rev-parse', 'HEAD')).trim() };
  }

  async function ask(at: number, namespace: string, name: string, portAndPath: string): Promise<string> {
    const { status } = await (await cluster.api(at)).get(`/api/v1/namespaces/${namespace}/pods/${name}`);
    return (
      await cluster.lab.exec(1, ['curl', '-s', '-m', '5', '--noproxy', '*', `http://${status.podIP}:${portAndPath}`])
    ).stdout;
  }

  /** Compares what each program believes with Git and with the cluster. */
  async function compare(hosts: readonly [number, ...number[]]): Promise<true> {
    const [at] = hosts;
    const api = await cluster.api(at);
    const { status } = await api.get(`/apis/${ARGO}/namespaces/argocd/applications/web`);
    assert.deepEqual(
      [status.sync.revision, status.sync.status, status.health.status],
      [pushed.commit, 'Synced', 'Healthy'],
      JSON.stringify(status),
    );
    assert.deepEqual(
      (await api.list(`${CORE}/configmaps?labelSelector=app`)).map(({ metadata }) => metadata.name),
      [pushed.version],
    );

    const pods = await cluster.readyPods(
      at,
      'default',
      'app',
      hosts.map((host) => `h${host}`),
    );
    assert.equal(pods.length, REPLICAS);
    const events = await api.list(`${CORE}/events?fieldSelector=reason%3DScheduled`);
    const placed = events.filter(({ reportingComponent }) => reportingComponent === 'upstream');
    for (const { metadata } of pods)
      assert(
        placed.some(({ involvedObject }) => involvedObject.uid === metadata.uid),
        `kube-scheduler placed ${metadata.name}`,
      );
    const addresses = pods.map((pod) => `${pod.status.podIP}:8080`).toSorted();

    const { routers, services } = JSON.parse(await ask(at, 'traefik', 'traefik', '8080/api/rawdata'));
    const provided = (all: Json) =>
      Object.entries<Json>(all).flatMap(([name, one]) => (name.includes('@kubernetes') ? [one] : []));
    assert.equal(provided(routers).length, 2);
    const backends = provided(services)
      .filter(({ loadBalancer }) => loadBalancer)
      .map(({ loadBalancer }) => loadBalancer.servers.map(({ url }: Json) => new URL(url).host).toSorted());
    assert.deepEqual(backends, [addresses, addresses]);
    for (const path of ['ingress', 'route'])
      assert.equal(await ask(at, 'traefik', 'traefik', `8000/${path}-${pushed.version}`), `${pushed.version}\n`);

    const targets: Json[] = JSON.parse(await ask(at, 'monitoring', 'prometheus', '9090/api/v1/targets')).data
      .activeTargets;
    const up = (pool: string) =>
      targets
        .filter(({ scrapePool, health }) => scrapePool === pool && health === 'up')
        .map(({ scrapeUrl }) => new URL(scrapeUrl));
    assert.deepEqual(
      up('web')
        .map(({ host }) => host)
        .toSorted(),
      addresses,
    );
    for (const pool of [
      'kubelet',
      'kubelet-cadvisor',
      'apiserver',
      'kube-scheduler',
      'kube-controller-manager',
      'kube-proxy',
    ]) {
      assert.deepEqual(
        [
          pool,
          ...up(pool)
            .map(({ hostname }) => hostname)
            .toSorted(),
        ],
        [pool, ...hosts.map((host) => cluster.lab.address(host))],
      );
    }
    if (hosts.length === 3)
      assert.deepEqual(
        targets.filter(({ health }) => health !== 'up'),
        [],
      );
    return true;
  }

  async function agree(...hosts: [number, ...number[]]): Promise<void> {
    const { tookMs } = await until(`all have ${pushed.version}`, () => compare(hosts));
    note(`${pushed.version}: all agree after ${Math.round(tookMs / 1000)} s`);
  }

  before(async () => {
    home = await mkdtemp(join(tmpdir(), 'skein-ecosystem-'));
    // Nothing that these programs send or resolve may leave the lab.
    const input = `table ip closed { chain out { type filter hook postrouting priority 0; oifname eth0 ip daddr != { ${cluster.lab.address(1)}/24, 10.244.0.0/14 } drop; }; }`;
    for (const host of [1, 2, 3]) assert.equal((await cluster.lab.exec(host, ['nft', input])).stderr, '');
    await must('git', ['init', '--bare', '--initial-branch=main', join(home, 'origin')]);
    await must('git', ['clone', join(home, 'origin'), join(home, 'clone')]);
    await push('first');
    await importImage(cluster.lab, join(home, 'image'));
    await apply(await programs(TOOLS, join(home, 'origin')));
    const guide = await readFile(join(ROOT, 'docs/apps/git.md'), 'utf8');
    const documented = parse(guide.split('```yaml\n')[1]!.split('```')[0]!);
    documented.spec.source.repoURL = 'file:///repository';
    const spec = { sourceRepos: ['*'], destinations: [{ server: '*', namespace: '*' }] };
    await apply([object(ARGO, 'AppProject', 'argocd/default', { spec }), documented]);
  });
  afterEach(async function () {
    if (this.currentTest?.state !== 'failed') return;
    dump((await cluster.kubectl(1, ['get', 'pods', '-A', '-o', 'wide'])).stdout);
    for (const namespace of ['argocd', 'traefik', 'monitoring', 'scheduler']) {
      dump((await cluster.kubectl(1, ['logs', '-n', namespace, '-l', 'role', '--all-containers', '--tail=15'])).stdout);
    }
  });
  after(() => rm(home, { recursive: true, force: true }));

  it('deploy what is in Git', () => agree(1, 2, 3));

  // A program may be connected to any peer, so each one fails in turn.
  for (const [lost, left] of [
    [2, 3],
    [3, 2],
  ] as const) {
    it(`deploy a push after the death of h${lost}`, async () => {
      await cluster.lab.run('kill', lost);
      await cluster.agent(lost).kill();
      await push(`without-h${lost}`);
      await agree(1, left);
      await cluster.lab.run('start', lost);
      await cluster.restore();
    });
  }

  it('deploy a push after a crash of the agent on their own machine', async () => {
    await cluster.agent(1).kill();
    await push('restarted');
    await cluster.restore();
    await agree(1, 2, 3);
  });

  it('end with the true state after a partition in which both sides have written', async () => {
    const [minority, majority] = [await cluster.api(1), await cluster.api(2)];
    await cluster.lab.split('1', '2 3');
    await push('apart');
    await until('the majority drifts from Git', () =>
      majority.patch('/apis/apps/v1/namespaces/default/deployments/web', { spec: { replicas: 4 } }),
    );
    await majority.call('DELETE', `${CORE}/services/web`);
    await until('Argo CD applies the push in the minority', () => minority.get(`${CORE}/configmaps/apart`));
    await assert.rejects(majority.get(`${CORE}/configmaps/apart`), /not found/);
    await cluster.restore();
    await agree(1, 2, 3);
  });

  it('deploy a push after the merge, and only the one with a leader lock may have restarted', async () => {
    await push('merged');
    await agree(1, 2, 3);
    const containers = (await (await cluster.api(1)).list(PROGRAMS)).flatMap(({ status }) => status.containerStatuses);
    assert.deepEqual(
      containers.filter(({ name }) => name !== 'scheduler').map(({ restartCount }) => restartCount),
      [0, 0, 0, 0, 0],
    );
  });
});
