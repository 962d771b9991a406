/** Peers of different releases, names and networks. They need no containers, so their runtime is the fake one. */
import assert from 'node:assert/strict';
import { PREVIOUS_RELEASE } from '../../../src/api/previous-release.js';
import { MAIN } from '../../e2e/harness/program.js';
import { hasPeers, inTurn, join, on, restart, type Act, type Suite } from './case.js';

const HOSTS = [1, 2, 3, 4];

/** `skein upgrade` needs installed services, so the cases take the other way that the advice names. */
const install =
  (host: number, release: 'old' | 'new'): Act =>
  ({ cluster }) => {
    const main = release === 'new' ? MAIN : process.env['SKEIN_PREVIOUS_PROGRAM'];
    cluster.agent(host).main = main ?? assert.fail('run this with scripts/release-check advice');
    return Promise.resolve();
  };
const stop =
  (host: number): Act =>
  ({ cluster }) =>
    cluster.agent(host).stop();
const isReady =
  (host: number): Act =>
  (site) =>
    site.until(`h${host}`, async () => site.cluster.nodeIsReady(await site.cluster.api(1), `h${host}`));

/** No real fault lets gossip through a peer that relays nothing, so it is injected. */
const relays =
  (host: number, isRelaying: boolean): Act =>
  ({ cluster }) => {
    const injector = new URL('./relay-injector.mjs', import.meta.url).href;
    Object.assign(cluster.agent(host).env, { NODE_OPTIONS: isRelaying ? '' : `--import ${injector}` });
    return Promise.resolve();
  };

/** The hosts form a chain. */
const chain = (action: '-I' | '-D') =>
  inTurn(
    ...HOSTS.flatMap((host) =>
      HOSTS.filter((other) => Math.abs(other - host) > 1).map((other) =>
        on(
          host,
          `iptables ${action} INPUT -s "$NETWORK.$((\${ADDRESS##*.} + ${other - host}))" -p tcp --dport 7443 -j REJECT --reject-with tcp-reset`,
        ),
      ),
    ),
  );

export const membership: Suite = {
  hosts: HOSTS.length,
  peers: 1,
  env: { SKEIN_RUNTIME: 'fake' },
  // A new cluster has a level that the previous release does not know.
  prepare: install(1, 'old'),
  cases: [
    {
      when: 'a peer has the previous release',
      provoke: inTurn(install(2, 'old'), join(2), hasPeers(2), install(1, 'new'), restart(1)),
      expect: {
        UpgradeIncomplete: [new RegExp(`${RegExp.escape(PREVIOUS_RELEASE)} on h2`), /install the new release/],
      },
      fix: inTurn(install(2, 'new'), restart(2)),
    },
    {
      when: 'a machine returns whose name another has taken',
      provoke: inTurn(
        async ({ cluster }) => cluster.agent(4).start('--name', 'h3', '--join', await cluster.agent(1).createToken()),
        hasPeers(3),
        stop(4),
        (site) =>
          site.until(
            'its absence',
            async () => (await (await site.cluster.api(1)).get('/skein/v1/status')).view.voters.length === 2,
          ),
        join(3),
        hasPeers(3),
        restart(4, '--name', 'h3'),
      ),
      expect: { NodeNameTaken: [/another machine of this cluster is the node "h3"/, /another `--name`/] },
      fix: inTurn(restart(4), isReady(4)),
    },
    {
      when: 'firewalls leave only a chain of peers',
      provoke: inTurn(relays(2, false), restart(2), hasPeers(4), chain('-I')),
      expect: { PeerUnconnected: [/peer h4 is heard of through others/, /Open the peer port \(7443\)/] },
      fix: inTurn(
        chain('-D'),
        (site) =>
          site.until('the connection', async () => !(await site.shell('skein status || true')).includes('is heard of')),
        relays(2, true),
        restart(2),
      ),
    },
    {
      when: "a machine's address lies in the pod range",
      provoke: inTurn(
        ...HOSTS.map((host) => on(host, 'ip route add 10.244.200.0/24 dev eth0')),
        on(4, 'ip address add 10.244.200.4/32 dev eth0'),
        stop(4),
        ({ cluster }) => cluster.agent(4).start('--address', '10.244.200.4'),
      ),
      expect: { PodRangeOverlap: [/contains the address of h4 \(10\.244\.200\.4\)/, /an address outside/] },
      fix: inTurn(stop(4), on(4, 'ip address del 10.244.200.4/32 dev eth0'), restart(4)),
    },
  ],
};
