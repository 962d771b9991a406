/**
 * The functions that an agent can give up while its node stays ready. A component reports one through
 * {@link FaultReporter}, and the Node's condition `skein.dev/NAME` is true for as long as it lasts.
 */
import type { Node } from '../types/core-v1.js';
import type { ConditionRule } from './problem.js';
import { SHORTAGES } from './shortages.js';

const CHECK = 'Run `skein check` there, and read the log of its agent.';

export const NODE_FAULTS = {
  DNSUnavailable: [
    'critical',
    'serves no cluster DNS',
    'Stop the program that has that port there, or bind it to one address (dnsmasq: `bind-interfaces`).',
  ],
  DiskUnusable: [
    'critical',
    'has a disk that hangs or fails',
    'Check the disk of the data directory, its free space and `dmesg`.',
  ],
  NetworkPolicyUnenforced: [
    'critical',
    'does not enforce NetworkPolicies',
    'Install nftables there. Until then no pod that a policy selects starts there, and those that run are unprotected.',
  ],
  NetworkPolicyOutdated: ['critical', 'cannot update its NetworkPolicy rules', CHECK],
  IngressUnavailable: [
    'critical',
    'cannot serve Ingresses and Gateways',
    'Install or repair HAProxy there, or set `ingress: false` on all peers.',
  ],
  IngressPortInUse: [
    'critical',
    'cannot open a port for Ingresses and Gateways',
    'Stop the program that has it (`ss -ltnp`), or change `ingressHttpPort`, `ingressHttpsPort` or the listener.',
  ],
  ServiceProxyFailing: ['critical', 'cannot update its rules for Services', CHECK],
  PodNetworkFailing: ['critical', 'cannot update its pod network', CHECK],
  EncryptionUnavailable: [
    'critical',
    'cannot encrypt, so no pod traffic passes between it and other machines',
    'Install wireguard-tools there, and wireguard-go if `skein check` there asks for it.',
  ],
  AddressesNotAnnounced: [
    'critical',
    'cannot announce the addresses of load balancers',
    'Install the missing program there.',
  ],
  FirewallBlocking: [
    'warning',
    'has a firewall that blocks the cluster',
    'Allow that traffic; `skein check` there names the ports.',
  ],
  FirewallClosesPorts: [
    'warning',
    'has a firewall that closes published ports',
    'Open them there. To keep one closed without this warning, give it a rule of its own (`ufw deny PORT`).',
  ],
  PublishedPortInUse: [
    'warning',
    'leaves published ports to its own programs',
    'Publish other ports, or stop these programs (`ss -ltunp`).',
  ],
  FirewallUnenforced: [
    'critical',
    "cannot apply its firewall's rules to published ports",
    'Install nftables there, and check that the firewall runs. Until then these ports may stay closed.',
  ],
  RoutesCollide: [
    'warning',
    "has routes or addresses that collide with the cluster's",
    'Remove the route, renumber that network, or give the rule a priority above 84 (`ip rule`).',
  ],
  PodIPv6Unavailable: ['warning', 'gives its pods no IPv6 addresses', CHECK],
  ServiceIPv6Unavailable: [
    'warning',
    'serves no Services over IPv6',
    'Install ip6tables there, and enable IPv6 in its kernel.',
  ],
  PathsUnprobed: ['warning', 'cannot probe or encrypt the paths to other nodes', 'Use a kernel with policy routing.'],
  ConntrackUnavailable: [
    'warning',
    'keeps sending UDP flows to removed pods',
    'Install conntrack there, and restart the agent.',
  ],
  PressureUnchecked: ['warning', 'cannot evict pods when memory or disk space runs low', CHECK],
  ImageCollectionFailing: ['warning', 'cannot delete unused images', 'Check its container runtime.'],
  ImagesNotHeld: [
    'warning',
    'lacks an image that it should hold for a failover',
    "Check the image's registry, the pod's pull secret and the free disk space there, or use `skein image push`.",
  ],
  RebootWindowIgnored: ['warning', 'ignores its reboot window', 'Remove the cause, or the setting `rebootWindow`.'],
  FlashWear: [
    'warning',
    'wears out its SD card or eMMC',
    'Move the pool to an SSD (`volumeDevice`), let these pods write less often, or use a storage class with a longer `syncSeconds`.',
  ],
  WakeWaitsForMemory: [
    'critical',
    'lacks the memory to wake a sleeping pod',
    'Stop or move one of these pods, let the other sleep too, or add memory.',
  ],
  ...SHORTAGES,
} as const satisfies Record<string, ConditionRule>;

export type NodeFault = keyof typeof NODE_FAULTS;

export const conditionTypeOf = (fault: string): string => `skein.dev/${fault}`;

export const hasFault = (node: Node | undefined, fault: NodeFault): boolean =>
  node?.status?.conditions?.some(({ type, status }) => status === 'True' && type === conditionTypeOf(fault)) === true;

export interface FaultReporter {
  /** Says why the function does not work, or with `undefined` that it does. Repeating a report costs nothing. */
  set(fault: NodeFault, cause: string | undefined): void;
}
