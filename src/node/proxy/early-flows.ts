/**
 * Finds flows to Services that began before the rules for them were in force, as after a boot. The kernel decides on a
 * flow's translation once, so such a flow stays unanswered. For TCP its entry also catches each new connection from the
 * same source port for two minutes, and for UDP it lasts as long as the client sends. Pure.
 */
import { parseAddress, type IpAddress } from '../../base/ip-address.js';
import { ANY_PORT, type ServicePortState } from './model.js';

export type TrackedProtocol = 'TCP' | 'UDP';

/** The untranslated flows to one address and port of a Service. */
export interface EarlyFlows {
  readonly service: ServicePortState;
  readonly address: IpAddress;
  readonly port: number;
}

/** Node ports and host ports are left out: without rules, the node itself refuses them. */
const addressesOf = (port: ServicePortState) => [port.clusterIp, ...port.externalIps, ...port.loadBalancerIps];

/** The protocols of the ports that have rules at an address where they had none. */
export function protocolsWithNewAddresses(
  before: ReadonlyMap<string, ServicePortState>,
  after: ReadonlyMap<string, ServicePortState>,
): Set<TrackedProtocol> {
  const protocols = new Set<TrackedProtocol>();
  for (const [key, now] of after) {
    const old = before.get(key);
    if (now.protocol === 'SCTP' || old === now) continue;
    const known = new Set(old?.protocol === now.protocol && old.port === now.port ? addressesOf(old) : []);
    if (addressesOf(now).some((address) => !known.has(address))) protocols.add(now.protocol);
  }
  return protocols;
}

/** A line has the original direction first, and then that of the reply. */
function untranslatedTarget(line: string): Omit<EarlyFlows, 'service'> | undefined {
  const words = line.split(' ');
  const replyAt = words.indexOf('[UNREPLIED]');
  if (replyAt < 0) return undefined;
  const value = (name: string, from: number) =>
    words.find((word, at) => at >= from && word.startsWith(name))?.slice(name.length);
  if (value('dst=', 0) !== value('src=', replyAt) || value('dport=', 0) !== value('sport=', replyAt)) return undefined;
  const address = parseAddress(value('dst=', 0));
  return address === undefined ? undefined : { address, port: Number(value('dport=', 0)) };
}

/** @param listing what `conntrack -L` prints for the protocol. */
export function earlyFlows(
  listing: string,
  protocol: TrackedProtocol,
  ports: ReadonlyMap<string, ServicePortState>,
): EarlyFlows[] {
  const targets = listing.split('\n').flatMap((line) => untranslatedTarget(line) ?? []);
  if (targets.length === 0) return [];
  const served = new Map<string, ServicePortState>();
  for (const service of ports.values()) {
    if (service.protocol !== protocol) continue;
    for (const address of addressesOf(service)) served.set(`${address} ${service.port}`, service);
  }
  const found = new Map<string, EarlyFlows>();
  for (const { address, port } of targets) {
    const service = served.get(`${address} ${port}`) ?? served.get(`${address} ${ANY_PORT}`);
    if (service) found.set(`${address} ${port}`, { service, address, port });
  }
  return [...found.values()];
}
