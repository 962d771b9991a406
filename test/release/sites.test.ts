/** Networks that are too many for CI: clouds, hostile NATs, small MTUs, long links. Run by `scripts/release-check sites`. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { systemClock } from '../../src/base/clock.js';
import { systemRandom } from '../../src/base/random.js';
import { ClusterCa } from '../../src/security/ca/authority.js';
import type { Json } from '../e2e/harness/api.js';
import { useCluster } from '../e2e/harness/cluster.js';
import { THREE_SITES } from '../e2e/harness/lab.js';
import { PAGE_TEXT, PODS, Sites, WEB_PORT } from '../e2e/harness/sites.js';
import { eachGoesOn } from '../e2e/harness/steps.js';
import { eventually } from '../support/eventually.js';

const WAIT_MS = 120_000;

function useSites(count: number, layout: string, agents = true): Sites {
  const sites = new Sites(useCluster(count, { agents, sites: layout }));
  eachGoesOn();
  return sites;
}

const logOf = async ({ cluster }: Sites, at: number, on: number) =>
  eventually(`h${at} has the log of the pod on h${on}`, WAIT_MS, async () => {
    return (await (await cluster.api(at)).send('GET', `${PODS}/web-${on}/log`)).text === `${PAGE_TEXT}h${on}\n`;
  });

describe('machines anywhere', function () {
  this.timeout(300_000);

  describe('in a cloud that drops foreign source addresses', () => {
    const sites = useSites(2, 'cloud:1,2');

    it('pods reach each other without any setting', async () => {
      await sites.deploy();
      await sites.allReach();
      await sites.pathIs(1, 2, 'wireguard');
      await logOf(sites, 1, 2);
    });
  });

  describe('in such a cloud with podNetwork: direct', () => {
    const sites = useSites(2, 'cloud:1,2', false);
    const { cluster } = sites;

    it('the failure is reported, costs one node of two, and leaves logs working', async () => {
      const [first, second] = [cluster.agent(1), cluster.agent(2)];
      await first.start('--pod-network', 'direct');
      await cluster.ready(1);
      await second.start('--pod-network', 'direct', '--join', await first.createToken());
      await sites.deploy();
      await eventually('the newer node has no network', WAIT_MS, async () => {
        const nodes = await (await cluster.api(1)).list('/api/v1/nodes');
        const has = ({ type, status }: Json) => type === 'NetworkUnavailable' && status === 'True';
        return nodes.map(({ status }) => status.conditions.some(has)).join() === 'false,true';
      });
      assert.equal((await sites.skein(1, 'check', '--network')).code, 1);
      await logOf(sites, 1, 2);
    });
  });

  describe("behind a NAT whose router is on the other machine's link", () => {
    const sites = useSites(2, 'public:1 inner:2', false);
    const { cluster } = sites;
    const ask = (...args: string[]) => cluster.kubectl(1, ['--request-timeout=20s', ...args]);

    it('pods reach each other through a tunnel', async () => {
      // The kubelet then listens on that address alone.
      cluster.agent(2).env['SKEIN_ADDRESS'] = '192.168.2.10';
      await cluster.startAgents();
      await sites.deploy();
      await sites.allReach();
      await sites.pathIs(1, 2, 'wireguard');
      await logOf(sites, 2, 1);
    });

    it('logs, exec and metrics work from outside', async () => {
      const { stdout, stderr } = await ask('logs', 'web-2');
      assert.equal(stdout, `${PAGE_TEXT}h2\n`, stderr);
      assert.equal((await ask('exec', 'web-2', '--', 'sh', '-c', 'echo $NODE')).stdout, 'h2\n');
      assert.match((await ask('get', '--raw', '/api/v1/nodes/h2/proxy/metrics')).stdout, /^kubelet_/m);
      await eventually('h1 has the metrics of both nodes', WAIT_MS, async () => {
        return (await (await cluster.api(1)).list('/apis/metrics.k8s.io/v1beta1/nodes')).length === 2;
      });
    });

    it('port-forward works from outside', () => sites.forwardsPort(1, 2));

    it('the two machines are in different zones', async () => {
      await eventually('each has a zone of its own', WAIT_MS, async () => {
        const nodes = await (await cluster.api(1)).list('/api/v1/nodes');
        return nodes.map(({ metadata }) => metadata.labels['topology.kubernetes.io/zone']).join() === 'link-h1,link-h2';
      });
    });

    it('a request for a node that has just gone silent fails, and names the node', async () => {
      await logOf(sites, 1, 2);
      await cluster.lab.run('cut', 2);
      const { stderr } = await cluster.kubectl(1, ['logs', 'web-2']);
      assert.match(stderr, /error dialing backend: dial tcp \S+:10250: .*the kubelet of node h2/);
    });
  });

  describe('behind NATs that cannot be punched', () => {
    const sites = useSites(3, 'public:1 random:2 random:3');
    const { lab } = sites.cluster;

    it('random ports: the server relays', async () => {
      await sites.deploy();
      await sites.allReach();
      await sites.pathIs(2, 3, 'relay');
      assert.equal(await sites.pagesInClearText(), 0);
    });

    it('no UDP: the tunnel runs over a stream, and over UDP again when that passes', async () => {
      await lab.run('udp', 3, 'block');
      await sites.pathIs(1, 3, 'stream');
      await sites.allReach();
      await logOf(sites, 2, 3);
      assert.equal(await sites.pagesInClearText(), 0);
      await lab.run('udp', 3, 'allow');
      await sites.pathIs(1, 3, 'wireguard', WAIT_MS);
    });
  });

  describe('with a witness as the only public machine', () => {
    const sites = useSites(3, 'nat:1 nat:2 public:3', false);
    const { cluster } = sites;

    it('two homes exchange pod traffic that the witness cannot read', async () => {
      const [first, second, witness] = [cluster.agent(1), cluster.agent(2), cluster.agent(3)];
      await first.start();
      await cluster.ready(1);
      await witness.start(
        '--witness',
        '--join',
        await first.createToken('--witness', '--dial', await cluster.lab.run('address', 3)),
      );
      await eventually('the witness votes', WAIT_MS, async () => {
        return (await (await cluster.api(1)).get('/skein/v1/status')).view.voters.length === 2;
      });
      await second.start('--join', await first.createToken());
      await cluster.ready(2);
      await sites.deploy([1, 2]);
      await sites.allReach();
      await cluster.lab.split('1', '2');
      await sites.pathIs(1, 2, 'stream');
      await logOf(sites, 1, 2);
      assert.equal(await sites.pagesInClearText(), 0);
    });
  });

  describe('on awkward machines and links', () => {
    const sites = useSites(3, THREE_SITES, false);
    const { cluster } = sites;
    const { lab } = cluster;

    it('a default route on the wrong interface, an MTU of 1280, and one of 1400 without ICMP', async () => {
      await lab.run('second-nic', 2);
      await lab.link(2, { mtu: 1400 });
      await lab.exec(3, ['ip', 'link', 'set', 'eth0', 'mtu', '1280']);
      cluster.agent(1).env['SKEIN_IPV6_PREFIX'] = 'auto';
      await cluster.startAgents();
      await eventually('every node has IPv6', WAIT_MS, async () => {
        const nodes = await (await cluster.api(1)).list('/api/v1/nodes');
        return nodes.every(({ status }) => status.addresses.some(({ address }: Json) => address.includes(':')));
      });
      await sites.deploy();
      await sites.allReach();
      // Packets of full size between the agents, outside the tunnel.
      const large = { metadata: { name: 'large' }, data: { text: randomBytes(100_000).toString('hex') } };
      await (await cluster.api(2)).call('POST', '/api/v1/namespaces/default/configmaps', large);
      await eventually(
        'the path MTU is found',
        WAIT_MS,
        async () => ((await sites.pathIs(1, 2, 'wireguard')).mtu ?? Infinity) <= 1340,
      );
      const { status } = await (await cluster.api(1)).get(`${PODS}/web-3`);
      const ipv6 =
        status.podIPs.find(({ ip }: Json) => ip.includes(':'))?.ip ?? assert.fail('the pod has no IPv6 address');
      await eventually('pods talk IPv6', WAIT_MS, async () => {
        const curl = ['curl', '-sS', '--noproxy', '*', '--max-time', '5', `http://[${ipv6}]:${WEB_PORT}/large`];
        return (await sites.inPod(1, curl)).code === 0;
      });
    });
  });

  // Not homes: their agents talk through the server, which is then the closest to a majority however far it is.
  describe('on three servers', () => {
    const { cluster } = useSites(3, 'public:1 public:2 public:3');
    const { lab } = cluster;

    it('a sequencer that is 80 ms away hands over to a peer that is close to the others', async () => {
      const far = await cluster.holder('api', 1);
      await lab.link(far, { delay: 80 });
      await eventually(
        'another peer orders the writes',
        WAIT_MS * 2,
        async () => (await cluster.holder('api', 1)) !== far,
        { mostPollMs: 1_000 },
      );
      await lab.link(far);
    });
  });

  describe('with two machines in one of the homes', () => {
    const sites = useSites(4, 'public:1 nat:2 nat:3,4');
    const { cluster } = sites;
    const { lab } = cluster;

    it('those two share a tunnel and a zone', async () => {
      await sites.deploy();
      await sites.allReach();
      await sites.pathIs(3, 4, 'wireguard');
      await eventually('there are three zones', WAIT_MS, async () => {
        const nodes = await (await cluster.api(1)).list('/api/v1/nodes');
        const zones = nodes.map(({ metadata }) => metadata.labels['topology.kubernetes.io/zone'] as string);
        return zones.every(Boolean) && new Set(zones).size === 3 && zones[2] === zones[3];
      });
    });

    it("a pool's address is announced in its zone, and leads to a pod at another site", async () => {
      const api = await cluster.api(1);
      const zone = (await api.get('/api/v1/nodes/h3')).metadata.labels['topology.kubernetes.io/zone'];
      await api.call('POST', '/api/v1/namespaces/kube-system/configmaps', {
        metadata: { name: 'skein-address-pools' },
        data: { default: `192.168.1.240, zone=${zone}` },
      });
      await api.call('POST', '/api/v1/namespaces/default/services', {
        metadata: { name: 'pooled' },
        spec: { type: 'LoadBalancer', selector: { site: 'web-2' }, ports: [{ port: 80, targetPort: WEB_PORT }] },
      });
      const ask = (home: number) =>
        lab.run('router', home, 'curl', '-sS', '--noproxy', '*', '--max-time', '3', 'http://192.168.1.240/');
      await eventually('the address answers at home', WAIT_MS, async () => (await ask(3)) === `${PAGE_TEXT}h2`);
      await assert.rejects(ask(2));
    });

    it('a webhook on the host network of one home judges writes at the other', async () => {
      const ca = await ClusterCa.create({ clock: systemClock, random: systemRandom }, 'webhook');
      const { certPem, keyPem } = await ca.issueServing({ nodeName: 'judge.default.svc', addresses: [] });
      const server = `require('https').createServer({ cert: process.env.CERT, key: process.env.KEY }, async (request, response) => {
        const { apiVersion, kind, request: { uid } } = await require('stream/consumers').json(request);
        response.setHeader('Content-Type', 'application/json');
        response.end(JSON.stringify({ apiVersion, kind, response: { uid, allowed: false, status: { message: 'judged at home' } } }));
      }).listen(9443)`;
      const { program, args, env } = lab.commandOn(2, [process.execPath, '-e', server]);
      const child = spawn(program, args, {
        env: { ...process.env, ...env, CERT: certPem, KEY: keyPem },
        stdio: 'inherit',
      });
      const closed = once(child, 'close');
      try {
        const api = await cluster.api(3);
        await api.call('POST', '/api/v1/namespaces/default/services', {
          metadata: { name: 'judge' },
          spec: { ports: [{ port: 443 }] },
        });
        await api.call('POST', '/apis/discovery.k8s.io/v1/namespaces/default/endpointslices', {
          metadata: { name: 'judge', labels: { 'kubernetes.io/service-name': 'judge' } },
          addressType: 'IPv4',
          ports: [{ name: '', port: 9443 }],
          endpoints: [{ addresses: [await lab.run('address', 2)], nodeName: 'h2' }],
        });
        await api.call('POST', '/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations', {
          metadata: { name: 'judge' },
          webhooks: [
            {
              name: 'judge.example.com',
              admissionReviewVersions: ['v1'],
              sideEffects: 'None',
              clientConfig: { service: { namespace: 'default', name: 'judge' }, caBundle: btoa(ca.certPem) },
              rules: [{ apiGroups: [''], apiVersions: ['v1'], operations: ['CREATE'], resources: ['limitranges'] }],
            },
          ],
        });
        await eventually('the webhook refuses', WAIT_MS, async () => {
          const { text } = await api.send('POST', '/api/v1/namespaces/default/limitranges?dryRun=All', {
            metadata: { name: 'x' },
            spec: { limits: [] },
          });
          assert.match(text, /judged at home/);
          return true;
        });
      } finally {
        child.kill();
        await closed;
      }
    });
  });
});
