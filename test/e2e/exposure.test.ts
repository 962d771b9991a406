/**
 * A rented server and two homes with default settings, watched from outside: what their links show, and which ports
 * answer. h3 and h4 share the LAN of one home.
 */
import assert from 'node:assert/strict';
import { waiter } from '../support/eventually.js';
import type { Json } from './harness/api.js';
import { useCluster } from './harness/cluster.js';
import { useProject } from './harness/compose.js';
import { openTcpPorts, openUdpPorts, Tap } from './harness/outside.js';
import { Sites } from './harness/sites.js';
import { eachGoesOn } from './harness/steps.js';

const PASSWORD = 'marker-password';
const DATA = 'marker-data';
const EARLY = 'marker-early';
/** The password also as HTTP's basic authentication sends it. */
const MARKERS = [PASSWORD, Buffer.from(`app:${PASSWORD}`).toString('base64'), DATA, EARLY];
const CONTROL = 'sent-in-clear-text';
/** As in docs/install/network.md. */
const AGENT_PORTS = [6443, 7443, 10_250, 10_256];
/** With those of Ingresses, and the one that `db` makes public. */
const SERVED_PORTS = [80, 443, ...AGENT_PORTS, 17_000];

/** Sends to the pods of nodes that have yet to join, so also at the moments before their tunnels are up. */
const EAGER = `  eager:
    image: busybox:skein
    command: [sh, -c, 'while sleep 0.2; do for n in 1 2 3; do nslookup -timeout=1 ${EARLY}.test 10.244.$$n.2 & done; done']
    restart: always
    stop_grace_period: 0s
    deploy: {placement: {constraints: [node.hostname == h1]}}
`;
const SHOP = `  db:
    image: busybox:skein
    command: [sh, -c, '[ -e /data/orders ] || echo $$DATA >/data/orders; sync; echo /:app:$$PASSWORD >/tmp/conf; exec httpd -f -p 7000 -h /data -c /tmp/conf']
    environment: [PASSWORD, DATA]
    ports: ['17000:7000']
    x-skein: {public: true}
    volumes: [data:/data]
    stop_grace_period: 0s
    deploy: {placement: {constraints: [node.hostname != h1]}}
  web: &web
    image: busybox:skein
    command: [sh, -c, 'echo $$DATA >/www/index.html; exec httpd -f -p 8099 -h /www']
    environment: [DATA]
    ports: ['8080:8099']
    x-skein: {host: shop.test, tls: false}
    stop_grace_period: 0s
    deploy: {placement: {constraints: [node.hostname == h3]}}
  sensor:
    <<: *web
    ports: []
    expose: [8099]
    x-skein: {}
    network_mode: host
  client:
    image: busybox:skein
    command: sleep 1000
    environment: [PASSWORD]
    restart: always
    stop_grace_period: 0s
    deploy: {mode: global}
volumes:
  data: {x-skein: {size: 100m, max_loss: 60s}}
`;

describe('a server and two homes with default settings', function () {
  this.timeout(150_000);
  const cluster = useCluster(4, { agents: false, sites: 'public:1 nat:2 nat:3,4' });
  const { lab } = cluster;
  const project = useProject(cluster);
  const sites = new Sites(cluster);
  const until = waiter(90_000, { mostPollMs: 500 });
  let taps: Tap[] = [];
  eachGoesOn();

  const deploy = async (services: string) => {
    await project.write({
      'compose.yaml': `name: shop\nservices:\n${services}`,
      '.env': `PASSWORD=${PASSWORD}\nDATA=${DATA}\n`,
    });
    await project.must('up');
  };
  const answering = async (tcp: readonly number[]) => assert.deepEqual(await openTcpPorts(lab, 1), tcp);
  /** mDNS comes and goes with missing peers, and a tunnel in a stream has a port of its own until UDP passes. */
  const onlyWireguardListens = () =>
    until('only WireGuard and mDNS have a UDP port', async () => {
      assert.match((await openUdpPorts(lab, 1)).join(), /^(5353,)?7444$/);
      return true;
    });
  const podsOf = (service: string) => cluster.readyPods(1, 'shop', `compose.skein.dev/service=${service}`);
  const curl = (...args: string[]) => ['curl', '-s', '--noproxy', '*', '--max-time', '2', ...args];
  const clientGets = (host: number, url: string) =>
    until(`the client on h${host} gets ${url}`, async () => {
      const pod = (await podsOf('client')).find(({ spec }) => spec.nodeName === `h${host}`);
      const exec = ['-n', 'shop', 'exec', pod.metadata.name, '--', 'sh', '-c', `timeout 3 wget -qO- ${url}`];
      return (await cluster.kubectlMust(1, exec)) === `${DATA}\n`;
    });
  const ORDERS = 'http://app:$PASSWORD@db:7000/orders';

  before(async () => {
    taps = (['internet', 3] as const).map((place) => new Tap(lab, place, [...MARKERS, CONTROL]));
    await Promise.all(taps.map((tap) => tap.listening()));
  });
  afterEach(async function () {
    if (this.currentTest?.state === 'failed') await Promise.all(taps.map((tap) => tap.close()));
  });

  it('answer the internet at the documented ports, before and after each join', async () => {
    await cluster.agent(1).start();
    await cluster.ready(1);
    await deploy(EAGER);
    await answering(AGENT_PORTS);
    const token = await cluster.agent(1).createToken();
    for (const host of [2, 3, 4]) {
      await cluster.agent(host).start('--join', token);
      await cluster.ready(host);
      await sites.pathIs(1, host, 'wireguard');
      await answering(AGENT_PORTS);
    }
    await onlyWireguardListens();
  });

  it('serve a database, and a service on the network of a machine, to the pods of every node', async () => {
    await deploy(SHOP);
    await sites.pathIs(3, 4, 'wireguard');
    await Promise.all([1, 2, 3, 4].flatMap((host) => [clientGets(host, ORDERS), clientGets(host, 'sensor:8099')]));
  });

  it('forward a site from the server, and a published port from the neighbour', async () => {
    const visits = (host: number, ...args: string[]) =>
      until(
        `h${host} forwards ${args.join(' ')}`,
        async () => (await lab.exec(host, curl(...args))).stdout === `${DATA}\n`,
      );
    // A visitor's own link is not between machines, so each machine visits itself.
    await visits(1, '-H', 'Host: shop.test', 'http://127.0.0.1/');
    await visits(4, `http://${await lab.run('address', 4)}:8080/`);
    // The port of the service at home stays closed here.
    await answering(SERVED_PORTS);
  });

  it('let no other machine of a home route to a pod or a Service', async () => {
    const [pod] = await podsOf('web');
    const { spec } = await (await cluster.api(1)).get('/api/v1/namespaces/shop/services/web');
    for (const address of [pod.status.podIP, spec.clusterIP] as string[]) {
      const url = `http://${address}:8099/`;
      assert.equal((await lab.exec(3, curl(url))).stdout, `${DATA}\n`);
      await lab.run('router', 3, 'ip', 'route', 'add', address, 'via', await lab.run('address', 3));
      await assert.rejects(lab.run('router', 3, ...curl(url)), /28/);
    }
  });

  it('open no other port at a failover', async () => {
    const hostOfDb = async () => Number((await podsOf('db'))[0].spec.nodeName.slice(1));
    const lost = await hostOfDb();
    await until('the volume has a copy', async () => {
      const [{ status }] = await (await cluster.api(1)).list('/api/v1/namespaces/shop/persistentvolumeclaims');
      return status.conditions?.some(({ message }: Json) => /copied to h\d/.test(message)) as boolean;
    });
    await Promise.all([cluster.agent(lost).kill(), lab.run('kill', lost)]);
    await until('the database runs elsewhere', async () => (await hostOfDb()) !== lost);
    await clientGets(1, ORDERS);
    await answering(SERVED_PORTS);
    await onlyWireguardListens();
  });

  it('have shown no marker on any link, where clear text is seen', async () => {
    const neighbour = cluster.agent(3).running ? 3 : 4;
    const target = await lab.run('address', 1, '--public');
    await lab.exec(neighbour, ['bash', '-c', `echo ${CONTROL} >/dev/udp/${target}/9`]);
    await until('both captures have the clear text', () => taps.every(({ seen }) => seen.has(CONTROL)));
    assert.deepEqual(await Promise.all(taps.map((tap) => tap.close())), [0, 0], 'packets were missed');
    for (const { seen } of taps) assert.deepEqual([...seen], [CONTROL]);
  });
});
