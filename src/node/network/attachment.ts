/**
 * Puts a sandbox on the bridge: by netlink, or the same with one `ip -batch` on this side and one inside its network
 * namespace. The pod gets a /32 and sends everything to the gateway (see plan.ts for why).
 */
import { createHash } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import { CommandError, type Command } from '../../platform/host/command.js';
import { shellWords } from '../../platform/host/shell-words.js';
import { parseIp } from '../../base/ipv4.js';
import { formatIp6 } from '../../base/ipv6.js';
import { errorText, type Logger } from '../../base/log.js';
import { addAddress, addDefaultRoute, addNeighbour, addVeth, setHairpin, setUp, showLink } from './netlink/messages.js';
import type { Namespace, Netlink } from './netlink/program.js';

export interface Attachment {
  readonly bridge: string;
  readonly gateway: string;
  readonly address: string;
  readonly mtu: number;
  readonly pid: number;
  /** The same of IPv6, in a cluster that has both families. */
  readonly ipv6?: { readonly gateway: string; readonly address: string } | undefined;
  /** Another namespace has the address so far. */
  readonly replace: boolean;
}

/** The host side's name: at most 15 characters, the same for the same sandbox. */
export function vethName(sandboxId: string): string {
  return `sk${createHash('sha1').update(sandboxId).digest('hex').slice(0, 12)}`;
}

/**
 * The hardware address derived from an IP address, as in CNI's bridge plugin: the address's previous owner had the same
 * one, so the node's cached entry stays valid. Otherwise a restarted server is unreachable until that entry expires,
 * after half a minute or more.
 */
export function hardwareAddress(address: string): string {
  const digits = (parseIp(address) ?? 0).toString(16).padStart(8, '0');
  return ['0a', '58', ...(digits.match(/../g) ?? [])].join(':');
}

/** Falls back to running programs when there is no `netlink`, or it fails. */
export async function attachSandbox(
  {
    command,
    netlink,
    log,
  }: { readonly command: Command; readonly netlink?: Netlink | undefined; readonly log: Logger },
  sandboxId: string,
  to: Attachment,
): Promise<void> {
  const veth = vethName(sandboxId);
  if (to.replace) await detachSandbox(command, sandboxId);
  try {
    await (netlink ? attachByNetlink(netlink, veth, to) : attachByPrograms(command, veth, to));
  } catch (error) {
    log.info('retrying to attach a pod to the network', { sandbox: sandboxId, error: errorText(error) });
    // Left over from an attempt that was cut short, or from a sandbox process that is gone.
    await detachSandbox(command, sandboxId);
    await attachByPrograms(command, veth, to);
  }
}

/**
 * Container engines disable IPv6 where they created no network. Only the gateway configured here is used as a router,
 * whatever others advertise.
 */
const IPV6_SETTINGS = ['net/ipv6/conf/all/disable_ipv6', 'net/ipv6/conf/eth0/accept_ra'] as const;

async function attachByNetlink(netlink: Netlink, veth: string, to: Attachment): Promise<void> {
  const { mtu, pid, address, gateway, ipv6 } = to;
  const indexOf = async (namespace: Namespace, link: string) =>
    (await netlink.send(namespace, [showLink(link)]))[0]?.index ?? 0;
  const bridge = await indexOf(undefined, to.bridge);
  const peer = { name: 'eth0', hardwareAddress: hardwareAddress(address), pid };
  // The requests are executed in this order, and need not wait for each other's replies.
  const [, own] = await Promise.all([
    netlink.send(undefined, [addVeth({ name: veth, mtu, bridge, peer }), setHairpin(veth)]),
    indexOf(pid, peer.name),
    ...(ipv6 ? IPV6_SETTINGS.map((name) => netlink.set(pid, name, '0')) : []),
  ]);
  const ways = (by: string) => [addNeighbour(own, by), addDefaultRoute(own, by)];
  await netlink.send(pid, [
    setUp('lo'),
    addAddress(own, address),
    setUp(peer.name),
    ...ways(gateway),
    ...(ipv6 ? [addAddress(own, ipv6.address), ...ways(ipv6.gateway)] : []),
  ]);
}

async function attachByPrograms(command: Command, veth: string, to: Attachment): Promise<void> {
  const result = await command.run('sh', ['-ec', attachScript(veth, to)]);
  if (result.code !== 0) throw new CommandError('attach', [veth, to.address], result);
}

/** One script for both sides, so that a pod waits for one program instead of three. */
function attachScript(veth: string, { mtu, pid, bridge, address, gateway, ipv6 }: Attachment): string {
  const batch = (prefix: string, lines: readonly string[]) =>
    `printf '%s\\n' ${shellWords(lines)} | ${prefix}ip -batch -\n`;
  const inPod = `${shellWords(['nsenter', `--net=/proc/${pid}/ns/net`])} `;
  const outside = batch('', [
    `link add ${veth} mtu ${mtu} type veth peer name eth0 address ${hardwareAddress(address)} mtu ${mtu} netns ${pid}`,
    `link set ${veth} master ${bridge} up`,
    // With br_netfilter on, DNAT to a pod of the same bridge is bridged, and back to itself only in hairpin mode.
    `link set ${veth} type bridge_slave hairpin on`,
  ]);
  const inside = [
    'link set lo up',
    `addr add ${address}/32 dev eth0`,
    'link set eth0 up',
    `route add ${gateway} dev eth0 scope link`,
    `route add default via ${gateway} dev eth0`,
  ];
  if (!ipv6) return outside + batch(inPod, inside);
  const settings = `${inPod}sysctl -qw ${IPV6_SETTINGS.map((name) => `${name}=0`).join(' ')}\n`;
  const second = [
    // `nodad`: no other host can have the address, and a pod should not wait for it.
    `addr add ${ipv6.address}/128 dev eth0 nodad`,
    `route add ${ipv6.gateway} dev eth0`,
    `route add default via ${ipv6.gateway} dev eth0`,
  ];
  return outside + settings + batch(inPod, [...inside, ...second]);
}

/** The addresses by which a process is connected, IPv4 first; none without a way out. */
export async function attachedAddresses(pid: number): Promise<readonly string[]> {
  const read = (file: string) => readFile(`/proc/${pid}/net/${file}`, 'utf8').catch(() => '');
  const routes = await read('route');
  // Any route through the gateway counts, because a VPN client may have removed the default route.
  if (!routes.split('\n').some((line) => /^eth0\s\w{8}\s(?!0{8})/.test(line))) return [];
  const [ipv4, ipv6] = await Promise.all([read('fib_trie'), read('if_inet6')]);
  const own = [...ipv4.matchAll(/\|-- (\S+)\n +\/32 host LOCAL/g)].map(([, address = '']) => address);
  const second = ipv6.split('\n').flatMap((line) => {
    const [digits, , , scope, , device] = line.split(/ +/);
    return device === 'eth0' && scope === '00' ? formatIp6(BigInt(`0x${digits}`)) : [];
  });
  return [...new Set(own)].filter((address) => !address.startsWith('127.')).concat(second);
}

export async function detachSandbox(command: Command, sandboxId: string): Promise<void> {
  // Fails when the namespace went first and took the pair with it: fine.
  await command.run('ip', ['link', 'del', vethName(sandboxId)]);
}
