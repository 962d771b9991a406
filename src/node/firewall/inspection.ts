/** For `skein check`: the ports that are open despite the firewall, read from the kernel without the agent. */
import { openPortsMessage } from '../../api/skein/open-ports.js';
import { unlessMissing } from '../../base/expected-errors.js';
import { parseAddress, specialRangeOf } from '../../base/ip-address.js';
import type { Command } from '../../platform/host/command.js';
import { openDespite, type PublishedPort } from './policy.js';
import { PolicyReader } from './reader.js';
import { TABLE } from './table.js';

/** Reads one of the Service proxy's rules. */
function publishedBy(rule: string): PublishedPort[] {
  const [, protocol, port] = / -m (tcp|udp|sctp) --dport (\d+) /.exec(rule) ?? [];
  const owner = / --comment "?([^ :"]+)/.exec(rule)?.[1];
  const address = parseAddress(/ -d ([\d.]+)\//.exec(rule)?.[1]);
  const isPublished = rule.startsWith('-A KUBE-HOSTPORTS ') || / -j KUBE-(?:EXT|FW)-/.test(rule);
  if (!isPublished || !protocol || !owner || (address && specialRangeOf(address) === 'loopback')) return [];
  return [{ owner, protocol, port: Number(port), addresses: address && [address] }];
}

export const isEnforced = async (command: Command): Promise<boolean> =>
  (await command.run('nft', ['list', 'table', ...TABLE.split(' ')]).catch(unlessMissing))?.code === 0;

/** Resolves with a sentence that names them all, or with undefined if there is none. Needs root. */
export async function bypassedFirewall(command: Command): Promise<string | undefined> {
  const policy = await new PolicyReader(command).read();
  if (!policy || (await isEnforced(command))) return undefined;
  let rules = '';
  for (const chain of ['KUBE-SERVICES', 'KUBE-NODEPORTS', 'KUBE-HOSTPORTS'])
    rules += (await command.run('iptables', ['-w', '5', '-t', 'nat', '-S', chain])).stdout;
  const open = openDespite(policy, rules.split('\n').flatMap(publishedBy));
  return open.length > 0 ? openPortsMessage(policy.firewall, open, Infinity) : undefined;
}
