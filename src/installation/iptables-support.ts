/**
 * Whether the kernel takes the kinds of iptables rules that skein writes. RHEL 10 and its rebuilds have the program,
 * but often not the modules.
 */
import { release } from 'node:os';
import type { Command } from '../platform/host/command.js';
import { complaintOf } from '../platform/host/rejected-input.js';

const RULES = `*filter
-A INPUT -p tcp -m comment --comment skein -m conntrack --ctstate NEW -m multiport --dports 1,2 -j REJECT
COMMIT
*nat
-A OUTPUT -p tcp -m addrtype --dst-type LOCAL -m statistic --mode random --probability 0.5 -j DNAT --to-destination 192.0.2.1:1
-A POSTROUTING -j MARK --or-mark 0x4000
-A POSTROUTING -m mark --mark 0x4000/0x4000 -j MASQUERADE
COMMIT
`;

/**
 * Why it does not; undefined when it does, or when that cannot be tried. The rules go into a network namespace that
 * ends with them.
 */
export async function iptablesProblem(command: Command): Promise<string | undefined> {
  const result = await command.run('unshare', ['--net', 'iptables-restore'], { input: RULES }).catch(() => undefined);
  return !result || result.code === 0 || result.stderr.startsWith('unshare:') ? undefined : complaintOf(result.stderr);
}

/** The package of the RHEL family that has the modules for the running kernel. */
export const modulesPackage = (): string => `kernel-modules-extra-${release()}`;
