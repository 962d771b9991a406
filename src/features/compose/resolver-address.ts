/**
 * Many configurations of nginx and HAProxy name Docker's resolver, 127.0.0.11. Rules in the pod's own network namespace
 * send such queries to the cluster's DNS, so they need no process and outlive the agent.
 */
import { parseAddress } from '../../base/ip-address.js';
import { runOrThrow, type Command } from '../../platform/host/command.js';
import { ipt } from '../../platform/host/network-languages.js';

/**
 * The route gives queries the pod's address as their source, so that they may leave without `route_localnet`. It fails
 * in a namespace that lacks the address, as that of a process which has taken over the pid.
 */
const SCRIPT = 'ip route replace local 127.0.0.11 dev lo src "$0" table local && exec iptables-restore -w --noflush';

export async function redirectResolver(command: Command, pid: number, podIp: string, server: string): Promise<void> {
  const to = parseAddress(server);
  if (!to) return;
  const rules = [ipt`udp`, ipt`tcp`].map(
    (protocol) => ipt`-A OUTPUT -d 127.0.0.11 -p ${protocol} --dport 53 -j DNAT --to-destination ${to}`,
  );
  const input = ['*nat', ...rules, 'COMMIT', ''].join('\n');
  await runOrThrow(command, 'nsenter', [`--net=/proc/${pid}/ns/net`, 'sh', '-c', SCRIPT, podIp], { input });
}
