/** A project is never more exposed than in Docker, and an open one keeps its reach. */
import assert from 'node:assert/strict';
import { unmetNeeds } from '../../../src/compose/deploy/commands/checks.js';
import { choicesOf, chosenExposure } from '../../../src/compose/deploy/observation/exposure.js';
import { NEW_PROJECT, type Exposure } from '../../../src/compose/translate/exposure.js';
import { translated, type Json } from './project.js';

const project = (services: object, more: object = {}, exposure: Partial<Exposure> = {}) =>
  translated(JSON.stringify({ services, ...more }), {}, { exposure: { ...NEW_PROJECT, ...exposure } });
type Result = ReturnType<typeof project>;
const balancers = (result: Result) => result.all('Service').filter(({ spec }) => spec.type === 'LoadBalancer');
const hosts = (result: Result) => result.all('Ingress').flatMap(({ spec }) => spec.rules.map(({ host }: Json) => host));

const SOCKET = '/var/run/docker.sock:/var/run/docker.sock';
const proxy = { image: 'traefik:3', command: ['--providers.docker'], ports: ['80:80'], volumes: [SOCKET] };
const routed = (host: string) => ({ image: 'a', labels: [`traefik.http.routers.a.rule=Host(\`${host}\`)`] });
const panel = routed('panel.test');
const EARLIER = { isIsolated: false, keptHosts: ['panel.test'] };

describe('the exposure of a Compose project', () => {
  it("leaves host names to the project's proxy, which sees its clients' addresses", () => {
    const result = project({ proxy, panel });
    assert.deepEqual([hosts(result), balancers(result)[0].spec.externalTrafficPolicy], [[], 'Local']);
    assert.deepEqual(hosts(project({ panel })), []);
    assert.match(project({ panel }).warnings.join(), /its host names need a proxy/);
  });

  it("opens ports that name no address at the network's host_binding_ipv4", () => {
    const bound = (address: string, ports: string[]) =>
      project(
        { web: { image: 'a', ports } },
        { networks: { default: { driver_opts: { 'com.docker.network.bridge.host_binding_ipv4': address } } } },
      );
    const local = bound('127.0.0.1', ['8080:80', '0.0.0.0:8443:443']);
    assert.deepEqual(local.pod('web').containers[0].ports, [
      { containerPort: 80, protocol: 'TCP', hostIP: '127.0.0.1', hostPort: 8080 },
    ]);
    assert.deepEqual(
      balancers(local).flatMap(({ spec }) => spec.ports.map(({ port }: Json) => port)),
      [8443],
    );
    assert.doesNotMatch(local.warnings.join(), /driver_opts/);
    const external = bound('192.168.1.10', ['8080:80']).all('Service');
    assert.deepEqual(
      external.map(({ spec }) => spec.externalIPs ?? spec.type),
      [undefined, ['192.168.1.10']],
    );
    assert.throws(() => bound('localhost', ['8080:80']), /"localhost" is not an IP address/);
  });

  it('refuses a port at an address that no node has, unless the namespace allows it', () => {
    const { translation } = project({ db: { image: 'a', ports: ['192.0.2.7:5432:5432'] } });
    const refusals = (address: string, allowed: string[] = []) => {
      const nodes = [{ metadata: { name: 'h1' }, status: { addresses: [{ type: 'InternalIP', address }] } }];
      const observed: Json = { machines: { nodes }, exposure: { access: { addresses: allowed } } };
      return unmetNeeds(translation, observed);
    };
    assert.match(refusals('192.0.2.1').join(), /db publishes a port at 192.0.2.7, which no node has.*ips=192.0.2.7$/);
    assert.deepEqual([refusals('192.0.2.7'), refusals('192.0.2.1', ['192.0.2.7'])], [[], []]);
  });

  it('keeps its kept hosts, also once it is isolated, and adds none', () => {
    const result = project({ proxy, panel, blog: routed('blog.test') }, {}, { ...EARLIER, isIsolated: true });
    assert.deepEqual([hosts(result), balancers(result)], [['panel.test'], []]);
    assert.deepEqual(choicesOf(result.objects)?.keptHosts, ['panel.test']);
    const handedOver = chosenExposure({ routes: 'proxy' }, { ...NEW_PROJECT, ...EARLIER });
    assert.deepEqual(hosts(project({ proxy, panel }, {}, handedOver)), []);
  });

  it('withdraws those hosts if the proxy may protect them', () => {
    const guard = (rule: string) => ({
      guard: {
        image: 'a',
        labels: [`traefik.http.routers.b.rule=${rule}`, 'traefik.http.routers.b.middlewares=login'],
      },
    });
    const cases = [
      ...['PathPrefix(`/admin`)', 'Host(`panel.test`) && Path(`/a`)', 'Host(`x`) && Path(`/a`) || Path(`/b`)'].map(
        guard,
      ),
      ...[
        { ports: ['127.0.0.1:80:80'] },
        { ports: ['8088:80'] },
        { configs: ['static'] },
        { volumes: [SOCKET, '/etc/traefik:/etc/traefik'] },
        { environment: { TRAEFIK_ENTRYPOINTS_WEB_HTTP_MIDDLEWARES: 'office' } },
        { command: ['--providers.docker.constraints=Label(`a`,`b`)'] },
      ].map((change) => ({ proxy: { ...proxy, ...change } })),
    ];
    for (const services of cases) {
      const result = project({ proxy, panel, ...services }, { configs: { static: { content: 'a' } } }, EARLIER);
      assert.deepEqual(hosts(result), [], JSON.stringify(services));
    }
  });

  it("gives the machine's socket only to a service that may write to it, or has had it", () => {
    const isReal = (image: string, mount: unknown, exposure = {}) =>
      project({ a: { image, volumes: [mount] } }, {}, exposure).pod('a').volumes !== undefined;
    const long = { type: 'bind', source: '/run/docker.sock', target: '/s', 'x-skein': { socket: 'machine' } };
    assert.deepEqual([isReal('traefik', SOCKET, EARLIER), isReal('viewer', `${SOCKET}:ro`)], [false, false]);
    assert.ok(isReal('runner', SOCKET) && isReal('viewer', `${SOCKET}:ro`, EARLIER) && isReal('traefik', long));
  });

  it('tells a proxy behind a socket proxy how to find its sites', () => {
    const advice = /if it mounts the socket itself/;
    const warnings = (image: string) => project({ a: { image, volumes: [`${SOCKET}:ro`] } }).warnings.join();
    assert.match(warnings('tecnativa/docker-socket-proxy'), advice);
    assert.doesNotMatch(warnings('viewer') + warnings('traefik'), advice);
  });

  it('admits other projects only at published ports, and the nodes at routed ones', () => {
    const web = { image: 'a', ports: ['127.0.0.1:1:1', '8080:2'], 'x-skein': { host: 'a.test', port: 3 } };
    const [own, open, ingress] = project({ web }).all('NetworkPolicy')[0].spec.ingress;
    assert.deepEqual(own, { from: [{ podSelector: { matchLabels: { 'compose.skein.dev/project': 'shop' } } }] });
    assert.deepEqual(open, { ports: [{ port: 2, protocol: 'TCP' }] });
    assert.deepEqual([ingress.from.length, ingress.ports], [1, [{ port: 3, protocol: 'TCP' }]]);
  });

  it('stays open if it was, and says how to close it', () => {
    const open = project({ panel }, {}, EARLIER);
    assert.deepEqual([open.all('NetworkPolicy'), choicesOf(open.objects)?.isIsolated], [[], false]);
    assert.match(open.warnings.join(), /close them with --isolate/);
    assert.equal(choicesOf(project({ panel }).objects)?.isIsolated, true);
  });

  it("publishes no port of an internal network, nor of another project's", () => {
    const services = { vault: { image: 'a', ports: ['1:1'], networks: ['closed'] } };
    const members = new Map([['networks.skein.dev/closed', new Map([['owner', 'internal']])]]);
    const count = (closed: object, exposure = {}) =>
      balancers(project(services, { networks: { closed } }, exposure)).length;
    assert.deepEqual(
      [count({ internal: true }), count({ external: true }, { members }), count({ internal: true }, EARLIER)],
      [0, 0, 1],
    );
  });

  it('opens a network to other namespaces only if the project offers it and may join it', () => {
    const opened = (network: object, exposure = {}) => {
      const { translation, all } = project({ panel }, { networks: { default: network } }, exposure);
      assert.equal(JSON.stringify(all('NetworkPolicy')).includes('namespaceSelector'), translation.networks.length > 0);
      return translation.networks.map(({ name }) => name).join();
    };
    const members = new Map([['networks.skein.dev/edge', new Map([['shop', 'member']])]]);
    assert.deepEqual([opened({}), opened({ name: 'edge' }, { mayJoin: false })], ['', '']);
    assert.deepEqual(
      [
        opened({}, { offered: ['default'] }),
        opened({ name: 'edge' }),
        opened({ name: 'edge' }, { mayJoin: false, members }),
      ],
      ['shop_default', 'edge', 'edge'],
    );
  });
});
