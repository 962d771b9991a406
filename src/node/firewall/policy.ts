/** What the machine's firewall does with a new connection to the machine itself, whichever firewall it is. Pure. */
import {
  hostNetwork,
  inNetwork,
  parseAddress,
  parseNetwork,
  type IpAddress,
  type IpFamily,
  type IpNetwork,
} from '../../base/ip-address.js';

export type PortRange = readonly [from: number, to: number];

export type Condition =
  | { readonly on: 'family'; readonly family: IpFamily }
  | { readonly on: 'source' | 'destination'; readonly networks: readonly IpNetwork[]; readonly isNegated?: boolean }
  /** A name that ends in `+` is a prefix. */
  | { readonly on: 'device' | 'protocol'; readonly name: string }
  | { readonly on: 'port' | 'source-port'; readonly ranges: readonly PortRange[] };

export interface Rule {
  readonly conditions: readonly Condition[];
  readonly allows: boolean;
}

export interface Policy {
  readonly firewall: 'ufw' | 'firewalld';
  /** The first rule that matches decides. A connection that matches none is refused. */
  readonly rules: readonly Rule[];
  /** The device of the default route. */
  readonly uplink: string | undefined;
}

/** A port at which the Service proxy takes connections from other machines. */
export interface PublishedPort {
  /** The Service or pod, as `namespace/name`. */
  readonly owner: string;
  /** In lower case. */
  readonly protocol: string;
  readonly port: number;
  /** Absent for all addresses of the machine. */
  readonly addresses?: readonly IpAddress[] | undefined;
  /** The node port of a load balancer, which few clients use. */
  readonly isIncidental?: boolean;
}

export const PROTOCOLS: readonly string[] = ['tcp', 'udp', 'sctp'];

/**
 * `undefined` stands for a condition that cannot be expressed. Such a rule never opens more than the firewall does: it
 * is left out if it allows, and applies without that condition if it refuses.
 */
export function ruleOf(conditions: readonly (Condition | undefined)[], allows: boolean): Rule[] {
  const known = conditions.filter((condition) => condition !== undefined);
  const isOtherProtocol = known.some((one) => one.on === 'protocol' && !PROTOCOLS.includes(one.name));
  return isOtherProtocol || (allows && known.length < conditions.length) ? [] : [{ conditions: known, allows }];
}

export function addressCondition(
  on: 'source' | 'destination',
  texts: readonly string[],
  isNegated = false,
): Condition | undefined {
  const networks = texts.flatMap((text) => {
    const address = parseAddress(text);
    return (address ? hostNetwork(address) : parseNetwork(text)) ?? [];
  });
  return networks.length === texts.length ? { on, networks, isNegated } : undefined;
}

/** Takes `80`, `80,443`, `8000:8100` and `8000-8100`. */
export function portCondition(on: 'port' | 'source-port', text: string): Condition | undefined {
  const ranges = text.split(',').map((part): PortRange => {
    const [from = Number.NaN, to = from] = part.split(/[:-]/).map((number) => Number.parseInt(number, 10));
    return [from, to];
  });
  return ranges.every(([from, to]) => from <= to && to <= 65_535) ? { on, ranges } : undefined;
}

export const deviceCondition = (name: string): Condition | undefined =>
  /^\w[\w.-]{0,14}\+?$/.test(name) ? { on: 'device', name } : undefined;

/** Whether the firewall lets in an IPv4 client that comes by the uplink. By default, no rule names its address. */
export function admits(
  { rules, uplink = '' }: Policy,
  { protocol, port, addresses }: PublishedPort,
  client?: IpAddress,
): boolean {
  const holds = (condition: Condition): boolean => {
    switch (condition.on) {
      case 'family':
        return condition.family === 'IPv4';
      case 'source': {
        const isNamed = condition.networks.some((one) => (client ? inNetwork(client, one) : one === '0.0.0.0/0'));
        return isNamed !== (condition.isNegated === true);
      }
      case 'destination': {
        const isNamed = addresses?.some((address) => condition.networks.some((one) => inNetwork(address, one))) ?? true;
        return isNamed !== (condition.isNegated === true);
      }
      case 'device':
        return condition.name.endsWith('+')
          ? uplink.startsWith(condition.name.slice(0, -1))
          : uplink === condition.name;
      case 'protocol':
        return condition.name === protocol;
      case 'port':
        return condition.ranges.some(([from, to]) => from <= port && port <= to);
      case 'source-port':
        return false;
    }
  };
  return rules.find(({ conditions }) => conditions.every(holds))?.allows ?? false;
}

const names = ({ conditions }: Rule, { protocol, port }: PublishedPort) =>
  conditions.some((one) => one.on === 'port' && one.ranges.some(([from, to]) => from <= port && port <= to)) &&
  conditions.every((one) => one.on !== 'protocol' || one.name === protocol);

/**
 * The ports that are closed to strangers and to the network of the address `own`, although no rule names them. A rule
 * that does shows that the administrator has decided.
 */
export const closedByDefault = (policy: Policy, ports: readonly PublishedPort[], own?: IpAddress): PublishedPort[] =>
  ports.filter(
    (port) =>
      !port.isIncidental &&
      !admits(policy, port) &&
      !admits(policy, port, own) &&
      !policy.rules.some((rule) => names(rule, port)),
  );
