/** Machines that stop, die, or cannot reach each other. */
import {
  app,
  claim,
  hasPeers,
  inTurn,
  join,
  lab,
  MOUNT,
  on,
  ON_CLAIM,
  restart,
  script,
  switchOff,
  switchOn,
  type Suite,
} from './case.js';

const WRITER = { ...MOUNT, ...script('while :; do date >>/data/log; sync /data/log; sleep 1; done') };
const COPIED = 'kubectl wait pvc/app --for condition=skein.dev/Copied --timeout 5m';

export const machines: Suite = {
  hosts: 3,
  peers: 2,
  cases: [
    {
      when: 'one of two machines is off',
      provoke: inTurn(
        `kubectl cordon h1\n${claim('skein-async')}${app(WRITER, ON_CLAIM, {}, 'StatefulSet')}
        kubectl rollout status statefulset/app; kubectl uncordon h1; ${COPIED}`,
        switchOff(2),
      ),
      expect: {
        MajorityLost: [/1 of 2 registered peers; it lacks h2/, /Bring the missing machines back/],
        NodeDown: [/h2 does not answer/, /Bring it back/],
        VolumeAwaitsFailover: [
          /h2 is not ready, and the copy on h1 lacks/,
          /Bring node h2 back.*peer remove --force h2/,
        ],
      },
      fix: switchOn(2),
    },
    {
      when: 'a pod may not pull its image, and no machine can send it to a second one',
      provoke: inTurn(
        ({ cluster }) => cluster.agent(2).stop(),
        async ({ cluster }) => {
          const id = (await cluster.lab.docker(1, 'create', 'busybox:skein', 'true')).trim();
          await cluster.lab.docker(1, 'commit', id, 'solo:1');
        },
        `kubectl run solo --image solo:1 --image-pull-policy Never --overrides '{"spec":{"nodeName":"h1"}}' -- sleep 9999
        kubectl wait pod/solo --for condition=Ready`,
        ({ cluster }) => cluster.lab.docker(1, 'rmi', '--force', 'solo:1'),
        restart(2),
      ),
      expect: { NodeImagesNotHeld: [/solo:1 of default: .*no peer has the image/, /Check the image's registry/] },
      fix: 'kubectl delete pod solo --now',
    },
    {
      when: 'the witness is off',
      provoke: inTurn(join(3, '--witness'), hasPeers(3), ({ cluster }) => cluster.agent(3).kill()),
      expect: { WitnessDown: [/h3 does not answer/, /Bring it back/] },
      fix: inTurn(({ cluster }) => cluster.agent(3).start('--witness'), hasPeers(3)),
    },
    {
      when: "a volume's machine fails and returns",
      provoke: inTurn(
        COPIED,
        switchOff(2),
        (site) => site.sees({ VolumeFailedOver: [/when it is back/, /last writes/] }),
        switchOn(2),
      ),
      expect: {
        VolumeFailedOver: [/they are in the volume trash/, /dismiss/],
        DataSetAside: [/default\/app/, /dismiss/],
      },
      fix: 'printed skein | grep default/app; printed kubectl',
    },
    {
      when: 'a volume is written faster than its link',
      provoke: inTurn(
        COPIED,
        lab('uplink', 1, 1),
        `kubectl exec app-0 -- dd if=/dev/urandom of=/data/import bs=1M count=12 conv=fsync`,
      ),
      expect: { VolumeCopyTooSlow: [/too slow for its writes/, /accept a larger loss/] },
      fix: inTurn('printed kubectl', lab('uplink', 1, 0)),
    },
    {
      when: 'an agent is killed',
      provoke: ({ cluster }) => cluster.agent(2).kill(),
      expect: { PeerUnresponsive: [/h2 is unresponsive, but its machine answers/, /Restart that agent/] },
      fix: restart(2),
    },
    {
      when: 'the machine with the copy is off',
      provoke: switchOff(2),
      expect: { VolumeWithoutCopy: [/Only node h1 has/, /Bring the other machines back/] },
      fix: switchOn(2),
    },
    {
      when: 'a machine is gone for good',
      provoke: switchOff(2),
      expect: { NodeDown: [/h2 does not answer/, /Gone for good/] },
      fix: 'printed skein',
    },
  ],
};

export const paths: Suite = {
  hosts: 3,
  peers: 2,
  cases: [
    {
      when: 'a machine has no policy routing',
      provoke: inTurn("damage ip '*rule*'", restart(1)),
      expect: { NodePathsUnprobed: [/ip is damaged/, /kernel with policy routing/] },
      fix: inTurn('reinstall ip', restart(1)),
    },
    {
      when: 'a machine lacks WireGuard',
      provoke: inTurn('uninstall wg', restart(1, '--pod-network', 'wireguard')),
      expect: {
        NodeEncryptionUnavailable: [/h1 lacks WireGuard/, /Install wireguard-tools/],
        PodsUnreachable: [/must be encrypted, but h1 lacks WireGuard/, /`skein check --network`/],
      },
      fix: inTurn('reinstall wg', restart(1)),
    },
    {
      when: "a VPN's route lies in the range of Services",
      provoke: 'ip route add 10.100.0.0/24 dev eth0',
      expect: { NodeRoutesCollide: [/route to 10\.100\.0\.0\/24 by eth0 is in the Service range/, /Remove the route/] },
      fix: 'ip route del 10.100.0.0/24',
    },
    {
      when: "a machine's firewall drops all UDP",
      // With a rule for eth0 alone, the pods' traffic goes through the agents' TCP connection.
      provoke: on(2, 'iptables -t raw -I PREROUTING -p udp -j DROP'),
      expect: { PodsUnreachable: [/the pods of h2 are unreachable from h1/, /open the ports/] },
      fix: on(2, 'iptables -t raw -D PREROUTING -p udp -j DROP'),
    },
    {
      when: 'a linked cluster is down',
      provoke: async (site) => {
        await site.cluster.agent(3).start();
        const token = await site.until('a token', () => site.shell('skein link token home --share shop', 3));
        await site.shell(`skein link add other ${token} --share shop`);
        await site.cluster.agent(3).kill();
      },
      expect: { FederationDegraded: [/link other has been silent/, /`skein status` in both/] },
      fix: inTurn(on(3, '! printed skein'), ({ cluster }) => cluster.agent(3).start()),
    },
    {
      when: 'the home of a protected namespace is lost',
      provoke: inTurn(
        on(
          3,
          `kubectl create namespace shop; skein protect shop --standby home
          kubectl wait protection/shop --for condition=StandbyReady --timeout 3m`,
        ),
        ({ cluster }) => cluster.agent(3).kill(),
      ),
      expect: { NamespaceFailedOver: [/shop failed over to this cluster/, /`skein status` in both.*dismiss/] },
      fix: inTurn(
        ({ cluster }) => cluster.agent(3).start(),
        'kubectl wait protection/shop --for condition=StandbyReady --timeout 3m',
        on(3, 'printed skein | grep shop'),
        'printed skein | grep shop; printed kubectl',
      ),
    },
    {
      when: 'a removed machine is switched on',
      provoke: inTurn(switchOff(2), 'skein peer remove --force h2', async ({ cluster }) => {
        await cluster.lab.run('start', 2);
        await cluster.agent(2).start();
      }),
      expect: { PeerRefused: [/removed from the cluster/, /this ends by itself/] },
      fix: (site) => site.until('its agent exits', () => !site.cluster.agent(2).running),
    },
    {
      when: 'keys are being rotated',
      provoke: inTurn(
        'skein unprotect shop; skein link remove other',
        ({ cluster }) => cluster.agent(3).stop(),
        'skein rotate --yes --no-wait --grace 10s',
      ),
      expect: { RotationIncomplete: [/a key rotation is in the phase/, /--status/] },
      fix: inTurn('printed skein; skein rotate --yes', async ({ cluster }) => cluster.closeConnections()),
    },
  ],
};
