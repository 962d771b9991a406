/**
 * In Docker a container's neighbours are in its subnet, so a VPN client spares that when it takes over the default
 * route and closes the firewall. It finds the subnet in the address's prefix, or in the routes without a gateway.
 *
 * A pod gets both, but must still send everything to its gateway (node/network/plan.ts). So each range also has a route
 * through the gateway, which the kernel prefers.
 */
import { readFile } from 'node:fs/promises';
import { hostNetwork, inNetwork, requireAddress, requireNetwork } from '../../base/ip-address.js';
import { runOrThrow, type Command } from '../../platform/host/command.js';
import { iproute } from '../../platform/host/network-languages.js';

export interface Ranges {
  readonly clusterCidr: string;
  readonly serviceCidr: string;
}

const UNUSED_METRIC = 1_000;

/** Does nothing for a pod that has more than the two routes of its attachment, so it can be called again. */
export async function addSubnet(command: Command, pid: number, podIp: string, ranges: Ranges): Promise<void> {
  const [address, pods, services] = [
    requireAddress(podIp),
    requireNetwork(ranges.clusterCidr),
    requireNetwork(ranges.serviceCidr),
  ];
  const routes = (await readFile(`/proc/${pid}/net/route`, 'utf8')).trim().split('\n').slice(1);
  const digits = routes.find((line) => line.startsWith('eth0\t00000000\t'))?.split('\t')[2];
  if (!digits || routes.length > 2 || !inNetwork(address, pods)) return;
  const gateway = requireAddress(Buffer.from(digits, 'hex').toReversed().join('.'));
  const lines = [
    // With `src`, the batch ends at once in the namespace of a process that has taken over the pid.
    ...[pods, services].map((range) => iproute`route add ${range} via ${gateway} dev eth0 src ${address}`),
    iproute`route add ${services} dev eth0 metric ${UNUSED_METRIC}`,
    iproute`addr add ${address}/${Number(pods.split('/')[1])} dev eth0 metric ${UNUSED_METRIC}`,
    iproute`addr del ${hostNetwork(address)} dev eth0`,
  ];
  await runOrThrow(command, 'nsenter', [`--net=/proc/${pid}/ns/net`, 'ip', '-batch', '-'], {
    input: `${lines.join('\n')}\n`,
  });
}
