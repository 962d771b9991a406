/**
 * Announces and probes addresses on a link: by ARP for IPv4 (RFC 5227), by neighbour discovery for IPv6 (RFC 4861). The
 * kernel has no way to do either, so small programs do.
 */
import type { Command } from '../../platform/host/command.js';
import type { IpAddress } from '../../base/ip-address.js';
import { iproute, type Iproute } from '../../platform/host/network-languages.js';

/** Machines of one link answer within a few milliseconds, busy ones too: their kernels do. */
const SILENCE_MS = 500;

const isSix = (ip: IpAddress) => ip.includes(':');

/** An address for a while, for `ip`. One of IPv6 is never what this machine itself calls from: it may be gone soon. */
export function addAddressCommand(ip: IpAddress, device: string, seconds: number): Iproute {
  return isSix(ip)
    ? iproute`addr replace ${ip}/128 dev ${iproute.identifier(device)} nodad valid_lft ${seconds} preferred_lft 0`
    : iproute`addr replace ${ip}/32 dev ${iproute.identifier(device)} valid_lft ${seconds} preferred_lft ${seconds}`;
}

export const deleteAddressCommand = (ip: IpAddress, device: string): Iproute =>
  iproute`addr del ${ip}/${isSix(ip) ? 128 : 32} dev ${iproute.identifier(device)}`;

/** The `ip` command whose output {@link interfaceStateOf} parses. */
export const showLinkCommand = (device: string): Iproute => iproute`link show dev ${iproute.identifier(device)}`;

export interface InterfaceState {
  /** The interface's hardware address. */
  readonly address: string;
  readonly pluggedIn: boolean;
}

/** Finds the state of one interface in the output of `ip`. */
export function interfaceStateOf(text: string, device: string): InterfaceState {
  // regex-exempt: the device is one of this machine, and the text is the output of `ip`.
  const at = text.search(new RegExp(`^\\d+: ${device.replaceAll('.', String.raw`\.`)}[@:]`, 'm'));
  const own = at < 0 ? '' : text.slice(at);
  const [flags = ''] = own.split('>');
  return { address: / link\/ether (\S+)/.exec(own)?.[1] ?? '', pluggedIn: !flags.includes('NO-CARRIER') };
}

/**
 * The hardware address of another machine that has the address; undefined when there is none. `soon` is for who is in a
 * hurry.
 */
export async function probeAddress(
  command: Command,
  ip: IpAddress,
  device: string,
  soon = false,
): Promise<string | undefined> {
  if (isSix(ip)) {
    const once = ['-q', '-1', '-r', '1', '-w', String(SILENCE_MS)];
    const { code, stdout, stderr } = await command.run('ndisc6', [...once, ip, device]);
    if (code === 0) return stdout.trim().toLowerCase();
    // ndisc6 exits with 2 when there is no reply.
    if (code === 2) return undefined;
    throw new Error(`ndisc6 ended with ${code}: ${stderr.trim()}`);
  }
  const ask = ['-D', '-c', '1', '-w', '1', '-I', device, ip];
  // arping's own timeout is in whole seconds only.
  const limit = ['--preserve-status', '-s', 'INT', String(SILENCE_MS / 1000), 'arping'];
  const { code, stdout } = await (soon ? command.run('timeout', [...limit, ...ask]) : command.run('arping', ask));
  const found = /\[([0-9A-Fa-f:]{17})\]/.exec(stdout)?.[1]?.toLowerCase();
  if (found !== undefined) return found;
  if (code === 0 && (!soon || /^Sent [1-9]/m.test(stdout))) return undefined;
  // arping did not send its probe in time, or this machine's `timeout` does not support this.
  if (soon) return probeAddress(command, ip, device);
  throw new Error(`arping ended with ${code}: ${stdout.trim()}`);
}

/** Tells everybody on the link that the address is here now. */
export async function announce(command: Command, ip: IpAddress, device: string): Promise<void> {
  if (isSix(ip)) await command.run('ndptool', ['-t', 'na', '-U', '-T', ip, '-i', device, 'send']);
  else await command.run('arping', ['-U', '-q', '-c', '2', '-w', '2', '-I', device, ip]);
}
