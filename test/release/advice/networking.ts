/** A machine that lacks a program, has a damaged one, or has given a port to another. */
import { AGENT_DNS_PORT } from '../../../src/api/skein/dns-settings.js';
import { app, apply, inTurn, restart, ROLLED_OUT, type Suite } from './case.js';

const INGRESS = "kubectl create ingress app --rule 'shop.test/=app:80'";
const policy = (port: number) =>
  apply('networking.k8s.io/v1', 'NetworkPolicy', { podSelector: {}, ingress: [{ ports: [{ port }] }] });
const CHECK = /`skein check`/;

export const networking: Suite = {
  hosts: 1,
  cases: [
    {
      when: 'HAProxy is missing',
      provoke: `uninstall haproxy; ${INGRESS}`,
      expect: { NodeIngressUnavailable: [/cannot run haproxy/, /Install or repair HAProxy/] },
      fix: 'reinstall haproxy',
    },
    {
      when: 'another web server has the port of Ingresses',
      provoke: inTurn('serve 8000', restart(1, '--ingress-http-port', '8000')),
      expect: { NodeIngressPortInUse: [/listens on port 8000/, /Stop the program/] },
      fix: 'printed ss | grep "pid=$(cat 8000.pid)"; unserve 8000',
    },
    {
      when: 'nftables is missing',
      provoke: `${app()}${ROLLED_OUT}uninstall nft\n${policy(80)}`,
      expect: { NodeNetworkPolicyUnenforced: [/nft is not installed/, /Install nftables/] },
      fix: 'reinstall nft',
    },
    {
      when: 'nft and iptables fail',
      provoke: `damage nft '-f*'; damage iptables-restore; kubectl expose deployment app --port 80\n${policy(81)}`,
      expect: {
        NodeNetworkPolicyOutdated: [/nft is damaged/, CHECK],
        NodeServiceProxyFailing: [/iptables-restore is damaged/, CHECK],
      },
      fix: 'reinstall nft; reinstall iptables-restore',
    },
    {
      when: 'arping is missing',
      provoke: `uninstall arping
        kubectl -n kube-system create configmap skein-address-pools --from-literal "default=$NETWORK.240-$NETWORK.241"
        kubectl expose deployment app --name public --port 8080 --type LoadBalancer`,
      expect: { NodeAddressesNotAnnounced: [/arping is missing/, /Install the missing program/] },
      fix: 'reinstall arping',
    },
    {
      when: 'conntrack is missing',
      provoke: `uninstall conntrack; kubectl expose deployment app --name udp --port 53 --protocol UDP
        kubectl rollout restart deployment/app; ${ROLLED_OUT}`,
      expect: { NodeConntrackUnavailable: [/conntrack/, /Install conntrack there, and restart the agent/] },
      fix: inTurn('reinstall conntrack', restart(1)),
    },
    {
      when: 'another program has the port of the DNS server',
      provoke: inTurn(({ cluster }) => cluster.agent(1).stop(), `serve ${AGENT_DNS_PORT}`, restart(1)),
      expect: { NodeDNSUnavailable: [/EADDRINUSE|in use/, /Stop the program/] },
      fix: `unserve ${AGENT_DNS_PORT}`,
    },
    {
      when: 'ip fails',
      provoke: 'kubectl delete service public; damage ip',
      expect: { NodePodNetworkFailing: [/ip is damaged/, CHECK] },
      fix: 'reinstall ip',
    },
    {
      when: 'a firewall drops what comes in',
      provoke: inTurn(
        'iptables -A INPUT -i lo -j ACCEPT; iptables -A INPUT -p tcp --dport 6443 -j ACCEPT; iptables -P INPUT DROP',
        restart(1),
      ),
      expect: { NodeFirewallBlocking: [/7443/, /Allow that traffic/] },
      fix: 'iptables -P INPUT ACCEPT',
    },
    {
      when: 'ip6tables is missing in a dual-stack cluster',
      provoke: inTurn('uninstall ip6tables-restore', restart(1, '--ipv6-prefix', 'auto')),
      expect: {
        NodePodIPv6Unavailable: [/ip6tables/, CHECK],
        NodeServiceIPv6Unavailable: [/ip6tables/, /Install ip6tables/],
      },
      fix: 'reinstall ip6tables-restore',
    },
  ],
};
