/** Deployments and Services on three hosts, used through any peer. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { useCluster } from './harness/cluster.js';
import { run } from './harness/command.js';
import { describeGets, HttpLoad } from './harness/http-load.js';
import { defaultKubectl } from './harness/kubectl.js';
import { assertInTime } from './harness/timing.js';
import { eventually } from '../support/eventually.js';

const RESOLVER = fileURLToPath(new URL('./harness/resolver.mjs', import.meta.url));
const HOSTS = [1, 2, 3];
const APP = 'app%3Dweb';

describe('workloads on three hosts', function () {
  this.timeout(180_000);
  const cluster = useCluster(3, { env: { SKEIN_READ_ONLY_REMOTE: 'true' }, problems: [] });
  before(function () {
    if (defaultKubectl === undefined) this.skip();
  });

  /** GET from a host, as a user would; the answer's body. */
  const curl = async (host: number, url: string) => {
    const { code, stdout, stderr } = await cluster.lab.exec(host, ['curl', '-sS', '--max-time', '3', url]);
    assert.equal(code, 0, `curl ${url} on h${host}: ${stderr}`);
    return stdout.trim();
  };
  const clusterIp = async (name: string) =>
    (await (await cluster.api(1)).get(`/api/v1/namespaces/default/services/${name}`)).spec.clusterIP as string;

  it('rolls out three replicas and a Service, applied at peer 2, in time', async () => {
    const measure = async () => {
      const startMs = performance.now();
      await cluster.applyExample(2, 'web.yaml');
      await cluster.kubectlMust(3, ['rollout', 'status', 'deployment/web', '--timeout=50s']);
      return { rollout: performance.now() - startMs };
    };
    const reset = () => cluster.kubectlMust(2, ['delete', 'deployment/web', '--cascade=foreground']);
    await assertInTime(measure, { reset });
    const pods = await cluster.readyPods(1, 'default', APP);
    assert.deepEqual(
      pods.map(({ spec }) => spec.nodeName as string).toSorted(),
      ['h1', 'h2', 'h3'],
      'one replica on each node',
    );
  });

  it('answers at the ClusterIP, the NodePort and the DNS name from every host', async () => {
    const names = new Set((await cluster.readyPods(1, 'default', APP)).map(({ metadata }) => metadata.name));
    const ip = await clusterIp('web');
    for (const host of HOSTS) {
      await eventually(`the Service answers on h${host}`, 20_000, async () =>
        names.has(await curl(host, `http://${ip}/`)),
      );
    }
    // A node port is served by the rules of the host that is asked: all have theirs now.
    for (const host of HOSTS) {
      for (const other of HOSTS) assert(names.has(await curl(host, `http://${cluster.lab.address(other)}:30080/`)));
      const lookup = await cluster.lab.exec(host, [
        'busybox',
        'nslookup',
        'web.default.svc.cluster.local',
        '10.96.0.10',
      ]);
      assert.match(lookup.stdout, new RegExp(`Address.*: ${ip.replaceAll('.', '\\.')}\\b`), lookup.stderr);
    }
  });

  it("leaves port 53 to a resolver on the machine's network, and asks it for a stub domain", async () => {
    const inSystem = (...line: string[]) => cluster.kubectlMust(1, ['-n', 'kube-system', ...line]);
    await inSystem(
      'create',
      'configmap',
      'kube-dns',
      `--from-literal=stubDomains={"lan.test":["${cluster.lab.address(2)}"]}`,
    );
    const lookup = async (host: number, name: string, server: string) =>
      (await cluster.lab.exec(host, ['busybox', 'nslookup', '-type=a', name, server])).stdout;
    const bridge = await inSystem('get', 'endpointslice', 'kube-dns-h2', '-o', 'jsonpath={.endpoints[0].addresses[0]}');
    const { program, args, env } = cluster.lab.commandOn(2, [process.execPath, RESOLVER, '192.0.2.7']);
    const resolver = spawn(program, args, { env: { ...process.env, ...env }, stdio: ['pipe', 'ignore', 'inherit'] });
    try {
      for (const host of HOSTS) {
        await eventually(`h${host} asks the resolver`, 30_000, async () =>
          (await lookup(host, 'nas.lan.test', '10.96.0.10')).includes('192.0.2.7'),
        );
        // Where the queries of a node go while its own agent is down.
        assert.match(await lookup(host, 'kubernetes.default.svc.cluster.local', bridge), /10\.96\.0\.1\b/);
      }
    } finally {
      resolver.stdin.end();
    }
  });

  it('spreads requests over all replicas', async () => {
    const ip = await clusterIp('web');
    const seen = new Set<string>();
    await eventually('all three replicas answered', 20_000, async () => {
      seen.add(await curl(2, `http://${ip}/`));
      return seen.size === 3;
    });
  });

  it('answers in pods, at every address, on another node than the one that serves', async () => {
    const pods = await cluster.readyPods(1, 'default', APP);
    const ip = await clusterIp('web');
    for (const pod of pods) {
      const get = async (url: string) =>
        (
          await cluster.kubectlMust(1, ['exec', pod.metadata.name, '--', 'timeout', '3', 'wget', '-q', '-O', '-', url])
        ).trim();
      for (const other of pods) assert.equal(await get(`http://${other.status.podIP}:8080/`), other.metadata.name);
      const names = pods.map(({ metadata }) => metadata.name);
      assert(names.includes(await get(`http://${ip}/`)));
      assert(names.includes(await get('http://web/')));
      assert(names.includes(await get('http://web.default.svc.cluster.local/')));
      const other = cluster.agents.find(({ name }) => name !== pod.spec.nodeName);
      assert(names.includes(await get(`http://${other?.address}:30080/`)));
    }
  });

  it('shows a pod no other namespace on the read-only port of any node, and machines all of them', async () => {
    const [pod] = await cluster.readyPods(1, 'default', APP);
    const count = (list: string) => (JSON.parse(list) as { items: unknown[] }).items.length;
    for (const { name, address } of cluster.agents) {
      const url = `http://${address}:10255/pods`;
      const seen = await cluster.kubectlMust(1, ['exec', pod.metadata.name, '--', 'timeout', '3', 'wget', '-qO-', url]);
      assert.equal(count(seen), name === pod.spec.nodeName ? 1 : 0, name);
      assert.equal(count(await curl(1, url)), 1, name);
    }
  });

  it('gives a headless Service the addresses of its pods', async () => {
    await cluster.applyExample(3, 'headless.yaml');
    const pods = await cluster.readyPods(1, 'default', APP);
    const expected = pods.map(({ status }) => status.podIP as string).toSorted();
    await eventually('the DNS name stands for all pods', 20_000, async () => {
      const { stdout } = await cluster.lab.exec(1, [
        'busybox',
        'nslookup',
        'web-pods.default.svc.cluster.local',
        '10.96.0.10',
      ]);
      const found = [
        ...stdout
          .split(/Name:/)
          .slice(1)
          .join('')
          .matchAll(/Address.*: ([\d.]+)/g),
      ]
        .map(([, ip]) => ip ?? '')
        .toSorted((a, b) => (a < b ? -1 : 1));
      return JSON.stringify(found) === JSON.stringify(expected);
    });
  });

  it('hands a ConfigMap and a Secret to a pod, as environment and as files that follow changes', async () => {
    await cluster.applyExample(1, 'greeter.yaml');
    await cluster.kubectlMust(2, ['wait', '--for=condition=Ready', 'pod/greeter', '--timeout=50s']);
    const { value: log } = await eventually('the greeter says its lines', 20_000, async () => {
      const text = await cluster.kubectlMust(3, ['logs', 'greeter']);
      return text.includes('Geese take turns at the point.') && text;
    });
    assert.match(log, /^Hello, world, from greeter on h[123]$/m);
  });

  it('loses no request in a rolling update and a drain, through Service, node port and Ingress', async () => {
    const ip = await clusterIp('web');
    await cluster.kubectlMust(1, ['create', 'ingress', 'any', '--rule=/*=web:http']);
    const outside = `http://${cluster.lab.address(2)}/`;
    await eventually('the Ingress answers', 60_000, async () => {
      const { stdout } = await cluster.lab.exec(1, ['curl', '-sS', '-m', '3', outside]);
      return stdout.startsWith('web-');
    });
    const loads = [
      new HttpLoad(cluster.lab, 1, `http://${ip}/`),
      new HttpLoad(cluster.lab, 2, `http://${cluster.lab.address(3)}:30080/`),
      new HttpLoad(cluster.lab, 3, outside, { perSecond: 50 }),
    ];
    const before = new Set((await cluster.readyPods(1, 'default', APP)).map(({ metadata }) => metadata.uid));
    await cluster.kubectlMust(2, ['set', 'env', 'deployment/web', `VERSION=${Date.now()}`]);
    await cluster.kubectlMust(1, ['rollout', 'status', 'deployment/web', '--timeout=60s']);
    await eventually('the old pods are gone', 30_000, async () => {
      const pods = await (await cluster.api(1)).list(`/api/v1/namespaces/default/pods?labelSelector=${APP}`);
      return pods.every(({ metadata }) => !before.has(metadata.uid));
    });
    await cluster.kubectlMust(3, ['drain', 'h2', '--ignore-daemonsets', '--delete-emptydir-data', '--force']);
    await cluster.rolledOut(1, 'default', 'web', 60_000);
    await cluster.kubectlMust(3, ['uncordon', 'h2']);
    for (const load of loads) {
      const notes = await load.stop();
      assert(notes.length >= 50, `only ${notes.length} requests`);
      assert(
        notes.every(({ status }) => status === 200),
        describeGets(notes),
      );
      assert(new Set(notes.map(({ body }) => body)).size > 3, 'old and new pods answered');
    }
  });

  it('rolls back to the revision before', async () => {
    const list = async () =>
      (
        await cluster.kubectlMust(3, [
          'get',
          'deploy',
          'web',
          '-o',
          'jsonpath={.spec.template.spec.containers[0].env[*].name}',
        ])
      ).trim();
    assert.match(await list(), /VERSION/);
    await cluster.kubectlMust(2, ['rollout', 'undo', 'deployment/web']);
    await cluster.kubectlMust(1, ['rollout', 'status', 'deployment/web', '--timeout=60s'], { timeoutMs: 65_000 });
    assert.doesNotMatch(await list(), /VERSION/);
  });

  it('scales up and down', async () => {
    await cluster.kubectlMust(1, ['scale', 'deployment/web', '--replicas=5']);
    await cluster.rolledOut(2, 'default', 'web', 60_000);
    assert.equal((await cluster.readyPods(3, 'default', APP)).length, 5);
    await cluster.kubectlMust(3, ['scale', 'deployment/web', '--replicas=2']);
    await eventually('two pods remain', 60_000, async () => {
      return (await (await cluster.api(1)).list(`/api/v1/namespaces/default/pods?labelSelector=${APP}`)).length === 2;
    });
  });

  it('takes everything of a namespace along with it', async () => {
    await cluster.createNamespace('short-lived', 2);
    await cluster.kubectlMust(1, [
      'create',
      'deployment',
      'idle',
      '--image=busybox:1.36',
      '--replicas=2',
      '--namespace=short-lived',
      '--',
      'sh',
      '-c',
      'trap "exit 0" TERM; while :; do sleep 0.2; done',
    ]);
    await cluster.rolledOut(2, 'short-lived', 'idle', 60_000);
    await cluster.kubectlMust(1, ['delete', 'namespace', 'short-lived', '--timeout=50s']);
    const left = await (await cluster.api(3)).list('/api/v1/pods');
    assert.deepEqual(
      left.filter(({ metadata }) => metadata.namespace === 'short-lived'),
      [],
    );
  });

  it('serves an Ingress at every node, by host and path', async () => {
    await cluster.kubectlMust(2, ['create', 'ingress', 'web', '--rule=www.example.com/*=web:http']);
    for (const host of HOSTS) {
      const url = `http://${cluster.lab.address(host)}/`;
      await eventually(`the Ingress answers at h${host}`, 60_000, async () => {
        const { stdout } = await cluster.lab.exec(1, ['curl', '-sS', '-m', '3', '-H', 'Host: www.example.com', url]);
        return stdout.startsWith('web-');
      });
      assert.match(await curl(host, url), /^web-/, 'without a name another Ingress has it');
    }
    const api = await cluster.api(3);
    await eventually('the nodes are its addresses', 60_000, async () => {
      const { status } = await api.get('/apis/networking.k8s.io/v1/namespaces/default/ingresses/web');
      assert.deepEqual(
        status.loadBalancer.ingress,
        HOSTS.map((host) => ({ ip: cluster.lab.address(host) })),
      );
      return true;
    });
  });

  it('gives a load balancer the addresses of the nodes, and one of its own where there is a pool', async () => {
    const ingress = async (name: string) =>
      (await (await cluster.api(1)).get(`/api/v1/namespaces/default/services/${name}`)).status.loadBalancer.ingress;
    const expose = (name: string, port: number) => {
      const ports = [`--port=${port}`, '--target-port=8080'];
      return cluster.kubectlMust(3, ['expose', 'deployment', 'web', '--type=LoadBalancer', `--name=${name}`, ...ports]);
    };
    await expose('shared', 8000);
    await eventually('the nodes are its addresses', 20_000, async () => (await ingress('shared'))?.length === 3);
    // The rules follow the status.
    for (const host of HOSTS) {
      const url = `http://${cluster.lab.address(host)}:8000/`;
      await eventually(`it answers at h${host}`, 20_000, async () => (await curl(1, url)).startsWith('web-'));
    }

    const free = cluster.lab.address(1).replace(/\d+$/, '200');
    const pools = ['create', 'configmap', 'skein-address-pools', '-n', 'kube-system', `--from-literal=default=${free}`];
    await cluster.kubectlMust(1, pools);
    await expose('own', 80);
    await eventually('it has the address of the pool', 20_000, async () => (await ingress('own'))?.[0].ip === free);
    const holders = '/api/v1/namespaces/kube-system/configmaps/skein-address-holders';
    const holder = async (at: number) => ((await (await cluster.api(at)).get(holders)).data?.[free] ?? '') as string;
    await eventually('it answers', 20_000, async () => {
      const { stdout } = await cluster.lab.exec(1, ['curl', '-sS', '-m', '1', `http://${free}/`]);
      return stdout.startsWith('web-');
    });
    const first = await holder(1);
    const lost = Number(first.slice(1));
    const client = HOSTS.find((host) => host !== lost) ?? 0;
    await cluster.lab.cut(lost);
    const { tookMs } = await eventually('another node answers for it', 60_000, async () => {
      // From the machine of the lab, which learns by ARP whose it is.
      const { stdout } = await run('curl', ['-sS', '-m', '1', `http://${free}/`]);
      return stdout.startsWith('web-') && (await holder(client)) !== first;
    });
    process.stdout.write(`      the address moved in ${Math.round(tookMs)} ms\n`);
    await cluster.lab.heal(lost);
  });
});
