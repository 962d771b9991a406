/** A cluster that began with IPv4 gets IPv6: pods, Services, names and NodePorts, between machines that have none themselves. */
import assert from 'node:assert/strict';
import type { Json } from './harness/api.js';
import { useCluster } from './harness/cluster.js';
import { run } from './harness/command.js';
import { note } from './harness/report.js';
import { eventually } from '../support/eventually.js';

const NAMESPACE = 'six';
const PODS = `/api/v1/namespaces/${NAMESPACE}/pods`;
const SERVICES = `/api/v1/namespaces/${NAMESPACE}/services`;

describe('IPv6 on real hosts', function () {
  this.timeout(180_000);
  const cluster = useCluster(2);

  const startPod = async (name: string, nodeName: string): Promise<string[]> => {
    const api = await cluster.api(1);
    await api.call('POST', PODS, {
      metadata: { name, labels: { app: 'web' } },
      spec: {
        nodeName,
        terminationGracePeriodSeconds: 0,
        containers: [
          {
            name: 'c',
            image: 'busybox:1.36',
            command: ['sh', '-c', `mkdir /w && echo ${name} >/w/index.html && exec httpd -f -p 8080 -h /w`],
          },
        ],
      },
    });
    const { value } = await eventually(`${name} runs`, 30_000, async () => {
      const { status } = await api.get(`${PODS}/${name}`);
      return status.phase === 'Running' && (status as Json);
    });
    return value.podIPs.map(({ ip }: Json) => ip);
  };
  const inPod = (name: string, ...command: string[]) =>
    cluster.kubectlMust(2, ['-n', NAMESPACE, 'exec', name, '--', 'timeout', '5', ...command]);
  const get = (name: string, url: string) => inPod(name, 'wget', '-q', '-O', '-', url);

  it('comes by one setting on one machine, and leaves what runs alone', async () => {
    await cluster.createNamespace(NAMESPACE, 1);
    assert.equal((await startPod('old', 'h1')).length, 1);
    const uid = async () => (await (await cluster.api(2)).get(`${PODS}/old`)).metadata.uid;
    const before = await uid();
    await cluster.agent(2).stop();
    await cluster.agent(2).start('--ipv6-prefix', 'auto');
    await cluster.allReady();
    await eventually('both nodes have an IPv6 address', 60_000, async () => {
      const nodes = await (await cluster.api(1)).list('/api/v1/nodes');
      return nodes.every(({ status }) => status.addresses.some(({ address }: Json) => address.includes(':')));
    });
    assert.equal(await uid(), before);
  });

  it('connects pods of two machines', async () => {
    const [a, b] = [await startPod('a', 'h1'), await startPod('b', 'h2')];
    assert.deepEqual([a.length, b.length], [2, 2]);
    assert.equal((await get('a', `http://[${b[1]}]:8080/`)).trim(), 'b');
    assert.equal((await get('b', `http://[${a[1]}]:8080/`)).trim(), 'a');
    assert.match(await inPod('a', 'cat', '/etc/hosts'), new RegExp(`^${a[1]}\\ta$`, 'm'));
  });

  it('gives Services what their policy asks for, by address, name and NodePort', async () => {
    const api = await cluster.api(1);
    const spec = { selector: { app: 'web' }, ports: [{ port: 80, targetPort: 8080 }] };
    await api.call('POST', SERVICES, { metadata: { name: 'one' }, spec });
    const both = { ...spec, type: 'NodePort', ipFamilyPolicy: 'PreferDualStack' };
    const { spec: given } = await api.call('POST', SERVICES, { metadata: { name: 'both' }, spec: both });
    assert.deepEqual(given.ipFamilies, ['IPv4', 'IPv6']);
    const [, address] = given.clusterIPs;
    const isPod = (text: string) => /^(a|b)$/.test(text.trim());
    for (const from of ['a', 'b']) {
      await eventually('the Service answers', 20_000, async () => isPod(await get(from, `http://[${address}]/`)));
    }
    assert.match(await inPod('a', 'nslookup', `both.${NAMESPACE}.svc.cluster.local`), new RegExp(`${address}\\b`));
    assert.doesNotMatch(await inPod('a', 'nslookup', `one.${NAMESPACE}.svc.cluster.local`), /Address.*: fd/);
    const { stdout, stderr } = await cluster.lab.exec(1, ['curl', '-gsS', '--max-time', '3', `http://[${address}]/`]);
    assert(isPod(stdout), stderr);
    const { status } = await api.get('/api/v1/nodes/h2');
    const host = status.addresses.find(({ address: one }: Json) => one.includes(':')).address;
    assert(isPod(await get('a', `http://[${host}]:${given.ports[0].nodePort}/`)));
  });

  it('gives load balancers addresses of their families, at which they answer', async () => {
    const api = await cluster.api(2);
    const nodes = await api.list('/api/v1/nodes');
    const of = (six: boolean) =>
      nodes
        .map(({ status }) =>
          String(status.addresses.find(({ address }: Json) => address.includes(':') === six).address),
        )
        .toSorted();
    const cases = [
      { name: 'six', ipFamilyPolicy: 'SingleStack', ipFamilies: ['IPv6'], wanted: of(true) },
      {
        name: 'six-first',
        ipFamilyPolicy: 'RequireDualStack',
        ipFamilies: ['IPv6', 'IPv4'],
        wanted: [true, false].flatMap(of),
      },
    ];
    for (const [i, { name, wanted, ...families }] of cases.entries()) {
      const port = 8000 + i;
      const ports = [{ port, targetPort: 8080 }];
      await api.call('POST', SERVICES, {
        metadata: { name },
        spec: { type: 'LoadBalancer', selector: { app: 'web' }, ports, ...families },
      });
      await eventually(`${name} has its addresses`, 20_000, async () => {
        const { status } = await api.get(`${SERVICES}/${name}`);
        const ips = (status.loadBalancer.ingress ?? []).map(({ ip }: Json) => ip);
        return JSON.stringify(ips) === JSON.stringify(wanted);
      });
      for (const ip of wanted) {
        const host = ip.includes(':') ? `[${ip}]` : ip;
        await eventually(`${name} answers at ${ip}`, 20_000, async () =>
          /^(a|b|old)$/.test((await get('a', `http://${host}:${port}/`)).trim()),
        );
      }
    }
  });

  it('gives a load balancer an address of each family from a pool, which goes on elsewhere when its machine is cut off', async () => {
    // The machine of the lab is on its network, so it learns whose the address is.
    const machine = cluster.lab.address(1).replace(/\d+$/, '254');
    const { stdout: about } = await run('ip', ['-o', '-4', 'addr', 'show', 'to', machine]);
    const device = about.split(/\s+/)[1] ?? '';
    const join = ['-6', 'addr', 'replace'];
    await run('ip', [...join, 'fd99::fe/64', 'dev', device, 'nodad']);
    for (const host of [1, 2])
      await cluster.lab.exec(host, ['ip', ...join, `fd99::${host}/64`, 'dev', 'eth0', 'nodad']);
    const four = machine.replace(/\d+$/, '200');
    const pool = `--from-literal=default=${four},fd99::200/120`;
    await cluster.kubectlMust(1, ['-n', 'kube-system', 'create', 'configmap', 'skein-address-pools', pool]);
    const spec = { type: 'LoadBalancer', selector: { app: 'web' }, ports: [{ port: 80, targetPort: 8080 }] };
    const dual = { ...spec, ipFamilyPolicy: 'RequireDualStack' };
    await (await cluster.api(1)).call('POST', SERVICES, { metadata: { name: 'own' }, spec: dual });
    const { value } = await eventually('it has both', 20_000, async () => {
      const { status } = await (await cluster.api(1)).get(`${SERVICES}/own`);
      return status.loadBalancer.ingress?.map(({ ip }: Json) => ip) as string[] | undefined;
    });
    assert.deepEqual(value, [four, 'fd99::201']);
    const answers = async () => {
      const { stdout } = await run('curl', ['-gsS', '-m', '1', 'http://[fd99::201]/']);
      return /^(a|b)$/.test(stdout.trim());
    };
    await eventually('it answers', 20_000, answers);
    const holders = async () => {
      const shown = await Promise.all(
        [1, 2].map((host) => cluster.lab.exec(host, ['ip', '-6', 'addr', 'show', 'eth0'])),
      );
      return shown.flatMap(({ stdout }, i) => (stdout.includes('fd99::201/128') ? [i + 1] : []));
    };
    const [first = 0, ...others] = await holders();
    assert.deepEqual(others, []);
    await cluster.lab.cut(first);
    const { tookMs } = await eventually(
      'the other machine has it',
      20_000,
      async () => (await holders()).every((host) => host !== first) && (await answers()),
    );
    note(`the IPv6 address moved in ${Math.round(tookMs)} ms`);
    await cluster.lab.heal(first);
    assert.deepEqual(await holders(), [3 - first]);
  });
});
