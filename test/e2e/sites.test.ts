/** A rented server and two homes behind NATs, whose machines both have the address 192.168.1.10. More is in test/release/sites.test.ts. */
import assert from 'node:assert/strict';
import type { Json } from './harness/api.js';
import { useCluster } from './harness/cluster.js';
import { THREE_SITES } from './harness/lab.js';
import { PAGE_TEXT, PODS, Sites, WEB_PORT, webPod } from './harness/sites.js';
import { eachGoesOn } from './harness/steps.js';
import { eventually } from '../support/eventually.js';

const HOSTS = [1, 2, 3];
const SERVICES = '/api/v1/namespaces/default/services';
const WAIT_MS = 60_000;

describe('a server and two homes', function () {
  this.timeout(150_000);
  const cluster = useCluster(3, { agents: false, sites: THREE_SITES, problems: [] });
  const sites = new Sites(cluster);
  const { lab } = cluster;
  let publicAddress: string;
  eachGoesOn();

  /** Waits until a GET from a host is answered by a pod of that node. */
  const served = (host: number, url: string, by: number) =>
    eventually(`${url} on h${host} is served by h${by}`, WAIT_MS, async () => {
      const { stdout, stderr } = await lab.exec(host, ['curl', '-sS', '--noproxy', '*', '--max-time', '3', url]);
      assert.equal(stdout, `${PAGE_TEXT}h${by}\n`, stderr);
      return true;
    });
  const expose = async (pod: string, port: number): Promise<Json> =>
    (await cluster.api(1)).call('POST', SERVICES, {
      metadata: { name: pod },
      spec: { type: 'NodePort', selector: { site: pod }, ports: [{ port: 80, targetPort: port }] },
    });
  const allPunched = () =>
    Promise.all([sites.pathIs(1, 2, 'wireguard'), sites.pathIs(1, 3, 'wireguard'), sites.pathIs(2, 3, 'wireguard')]);

  it('form a cluster with one command each, in which all pods reach each other on direct tunnels', async () => {
    publicAddress = await lab.run('address', 1, '--public');
    // Its kubelet then listens on that address alone.
    cluster.agent(1).env['SKEIN_ADDRESS'] = publicAddress;
    await cluster.startAgents();
    await sites.deploy();
    await sites.allReach();
    await allPunched();
  });

  it('send no bytes of pods in clear text', async () => {
    assert.equal(await sites.pagesInClearText(), 0);
  });

  it('serve logs, exec, the proxies and metrics of every node through every peer', async () => {
    for (const at of HOSTS) {
      const api = await cluster.api(at);
      for (const on of HOSTS) {
        for (const path of [`${PODS}/web-${on}/log`, `${PODS}/web-${on}/proxy/`]) {
          await eventually(`${path} at h${at}`, WAIT_MS, async () => {
            assert.equal((await api.send('GET', path)).text, `${PAGE_TEXT}h${on}\n`);
            return true;
          });
        }
        assert.equal((await api.get(`/api/v1/nodes/h${on}/proxy/stats/summary`)).node.nodeName, `h${on}`);
      }
    }
    assert.equal(await cluster.kubectlMust(2, ['exec', 'web-3', '--', 'sh', '-c', 'echo $NODE']), 'h3\n');
    await eventually('a home has the metrics of all nodes', WAIT_MS, async () => {
      return (await (await cluster.api(2)).list('/apis/metrics.k8s.io/v1beta1/nodes')).length === 3;
    });
  });

  it('forward a port from one home to the other', () => sites.forwardsPort(2, 3));

  it('give the Service kubernetes endpoints that pods of every site reach', async () => {
    const api = await cluster.api(1);
    const { value: endpoints } = await eventually('the endpoints are in the pod network', WAIT_MS, async () => {
      const { subsets } = await api.get('/api/v1/namespaces/default/endpoints/kubernetes');
      const ips: string[] = subsets.flatMap(({ addresses }: Json) => addresses.map(({ ip }: Json) => ip));
      return ips.filter((ip) => ip.startsWith('10.244.')).length === 3 && ips;
    });
    for (const host of HOSTS) {
      const urls = endpoints.map((ip) => `https://${ip}:6443/livez`);
      await eventually(`the pod on h${host} reaches every API server`, WAIT_MS, async () => {
        const { stdout } = await sites.inPod(host, ['curl', '-sk', '--noproxy', '*', '--max-time', '5', ...urls]);
        return stdout === 'okokok';
      });
    }
  });

  it('fetch an image from the other home, and reach a host-network pod there', async () => {
    await sites.nameImage(3, 'only-at-home:1');
    await sites.run(webPod('on-host', 2, { port: 8099, image: 'only-at-home:1', spec: { hostNetwork: true } }));
    const { spec } = await expose('on-host', 8099);
    for (const host of HOSTS) await served(host, `http://${spec.clusterIP}/`, 2);
    for (const path of [`${SERVICES}/on-host/proxy/`, `${PODS}/on-host/proxy/`, '/api/v1/nodes/h2:8099/proxy/']) {
      await eventually(`${path} at the other home`, WAIT_MS, async () => {
        return (await (await cluster.api(3)).send('GET', path)).text === `${PAGE_TEXT}h2\n`;
      });
    }
  });

  it('serve a pod at home by a node port and an Ingress of the server', async () => {
    const { spec } = await expose('web-3', WEB_PORT);
    await served(2, `http://${publicAddress}:${spec.ports[0].nodePort}/`, 3);
    const api = await cluster.api(1);
    await api.call('POST', '/apis/networking.k8s.io/v1/namespaces/default/ingresses', {
      metadata: { name: 'web' },
      spec: { defaultBackend: { service: { name: 'web-3', port: { number: 80 } } } },
    });
    await served(2, `http://${publicAddress}/`, 3);
  });

  it('show their paths, pass the network check, and are three zones', async () => {
    await eventually('status and check show three direct tunnels', WAIT_MS, async () => {
      const status = await sites.skein(2, 'status');
      assert.equal(
        status.stdout.match(/^h\d - h\d +wireguard +yes +[\d.]+ ms +1\d{3} +ok$/gm)?.length,
        3,
        status.stdout,
      );
      const check = await sites.skein(2, 'check', '--network');
      assert.equal(
        check.stdout.match(/^ok +h\d - h\d: wireguard, encrypted/gm)?.length,
        3,
        check.stdout + check.stderr,
      );
      return check.code === 0;
    });
    const api = await cluster.api(2);
    assert.match((await api.send('GET', '/metrics')).text, /^skein_network_path_mtu_bytes\{peer="h3"\} 1\d{3}$/m);
    await eventually('each site is a zone', WAIT_MS, async () => {
      const zones = (await api.list('/api/v1/nodes')).map(
        ({ metadata }) => metadata.labels['topology.kubernetes.io/zone'],
      );
      assert.deepEqual(zones, ['link-h1', 'link-h2', 'link-h3']);
      return true;
    });
  });

  it('pass the requests of an upgrade on to a peer at home, and no others', async () => {
    const api = await cluster.api(1);
    assert.equal((await api.get('/skein/v1/via/h3/skein/v1/status')).self.name, 'h3');
    const upgrade = await api.send('POST', '/skein/v1/via/h3/skein/v1/upgrade?sha256=x', 'archive');
    assert.match(upgrade.text, /sha256 must be/);
    assert.equal((await api.send('GET', '/skein/v1/via/h3/api/v1/secrets')).status, 404);
    assert.equal((await api.send('GET', '/skein/v1/via/nobody/skein/v1/status')).status, 503);
  });

  it('relay over the server while the homes do not reach each other', async () => {
    await lab.split('2', '3');
    assert.equal((await sites.pathIs(2, 3, 'relay')).via, 'h1');
    await sites.reaches(2, 3);
    // As an Ingress or a probe does: the machine's own packets must have a source that the relay forwards.
    const fromMachine = ['curl', '-s', '--noproxy', '*', '--max-time', '2', sites.urlOf(3)];
    await eventually('the machine reaches the pod', WAIT_MS, async () => (await lab.exec(2, fromMachine)).code === 0);
    await lab.join();
  });

  it('follow a home to a new public address', async () => {
    await lab.run('renumber', 2);
    await sites.allReach();
    await cluster.allReady();
  });

  it('take a node whose pods are unreachable out of scheduling, and no other', async () => {
    const api = await cluster.api(1);
    const tainted = async () =>
      (await api.list('/api/v1/nodes'))
        .filter(({ spec }) => spec.taints?.some(({ key }: Json) => key === 'node.kubernetes.io/network-unavailable'))
        .map(({ metadata }) => metadata.name as string);
    const drop =
      'add table ip broken; add chain ip broken in { type filter hook prerouting priority raw; }; add rule ip broken in iifname "skein-w*" drop';
    assert.equal((await lab.exec(2, ['nft', drop])).stderr, '');
    await eventually('h2 alone is tainted', WAIT_MS, async () => (await tainted()).join() === 'h2');
    await eventually('an Event says why', WAIT_MS, async () => {
      const events = await api.list('/api/v1/events?fieldSelector=reason%3DNetworkUnavailable');
      return events.some(({ involvedObject }) => involvedObject.name === 'h2');
    });
    const check = await sites.skein(1, 'check', '--network');
    assert.equal(check.code, 1);
    assert.match(check.stdout, /^ERROR +h1 - h2: no pod traffic passes/m);
    await lab.exec(2, ['nft', 'delete table ip broken']);
    await eventually('no node is tainted', WAIT_MS, async () => (await tainted()).length === 0);
  });

  it('are one cluster again after the server has restarted', async () => {
    await cluster.agent(1).kill();
    await cluster.agent(1).start();
    await cluster.allReady();
    await cluster.createNamespace('after-the-restart', 2);
    await eventually('the other home has the write', WAIT_MS, async () => {
      return (await (await cluster.api(3)).get('/api/v1/namespaces/after-the-restart')) as Json;
    });
    await sites.allReach();
    await eventually('status counts three peers', WAIT_MS, async () =>
      / 3 of 3 peers/.test((await sites.skein(3, 'status')).stdout),
    );
  });
});
