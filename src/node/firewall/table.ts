/**
 * The nftables table that applies the firewall's rules to published ports. It sees a connection before its address is
 * translated, so rules name the port that the client asked for. Pure.
 */
import { ipFamilyOf, type IpFamily, type IpNetwork } from '../../base/ip-address.js';
import { nft, type Nftables } from '../../platform/host/network-languages.js';
import type { Condition, PublishedPort, Rule } from './policy.js';

export const TABLE = nft`inet skein-firewall`;
/** Declaring the table first makes its deletion succeed when it does not exist. */
export const TABLE_REMOVAL = `table ${TABLE}\ndelete table ${TABLE}\n`;

const FAMILIES = ['IPv4', 'IPv6'] as const;
const HEADER = { IPv4: nft`ip`, IPv6: nft`ip6` };

const setOf = (items: readonly Nftables[]) => nft`{ ${nft.list([...new Set(items)], ', ')} }`;

/** A boolean says that the condition holds for all packets of the family, or for none. */
function matchOf(condition: Condition, family: IpFamily): Nftables | boolean {
  switch (condition.on) {
    case 'family':
      return condition.family === family;
    case 'source':
    case 'destination': {
      const networks = condition.networks.filter((one) => ipFamilyOf(one) === family).map((one) => nft`${one}`);
      if (networks.length === 0) return condition.isNegated === true;
      const end = condition.on === 'source' ? nft`saddr` : nft`daddr`;
      return nft`${HEADER[family]} ${end} ${condition.isNegated ? nft`!= ` : nft``}${setOf(networks)}`;
    }
    case 'device': {
      const name = nft.identifier(condition.name.replace('+', ''));
      return condition.name.endsWith('+') ? nft`iifname "${name}*"` : nft`iifname "${name}"`;
    }
    case 'protocol':
      return nft`meta l4proto ${nft.identifier(condition.name)}`;
    case 'port':
    case 'source-port': {
      const ranges = condition.ranges.map(([from, to]) => (from === to ? nft`${from}` : nft`${from}-${to}`));
      return nft`th ${condition.on === 'port' ? nft`dport` : nft`sport`} ${setOf(ranges)}`;
    }
  }
}

function linesOf({ conditions, allows }: Rule, family: IpFamily): string[] {
  const matches = conditions.map((condition) => matchOf(condition, family));
  if (matches.includes(false)) return [];
  return [[...matches.filter((match) => match !== true), allows ? 'accept' : 'drop'].join(' ')];
}

/** Sends the connections to published ports, and no others, to the family's chain. */
function selectors(ports: readonly PublishedPort[], family: IpFamily): Nftables[] {
  const chain = nft.identifier(family.toLowerCase());
  const key = ({ protocol, port }: PublishedPort) => nft`${nft.identifier(protocol)} . ${port}`;
  const local = ports.filter(({ addresses }) => addresses === undefined).map(key);
  const bound = ports.flatMap((port) =>
    (port.addresses ?? []).filter((one) => ipFamilyOf(one) === family).map((one) => nft`${one} . ${key(port)}`),
  );
  const jump = (keys: readonly Nftables[]) => nft`meta l4proto . th dport ${setOf(keys)} goto rules-${chain}`;
  return [
    ...(local.length > 0 ? [nft`meta nfproto ${chain} fib daddr type local ${jump(local)}`] : []),
    ...(bound.length > 0 ? [nft`${HEADER[family]} daddr . ${jump(bound)}`] : []),
  ];
}

const chainOf = (name: string, lines: readonly string[]) =>
  `  chain ${name} {\n${lines.map((line) => `    ${line}\n`).join('')}  }\n`;

/** One transaction that replaces the table. Pods and the machine itself are not subject to the rules. */
export function renderTable(
  rules: readonly Rule[],
  ports: readonly PublishedPort[],
  podRanges: readonly IpNetwork[],
): string {
  const chains = FAMILIES.map((family) =>
    chainOf(`rules-${family.toLowerCase()}`, [...rules.flatMap((rule) => linesOf(rule, family)), 'drop']),
  );
  const entry = chainOf('prerouting', [
    'type filter hook prerouting priority dstnat - 10; policy accept;',
    'ct state established,related accept',
    'iif lo accept',
    // A pod's address counts only on the device that leads to that pod.
    ...podRanges.map((range) => nft`${HEADER[ipFamilyOf(range)]} saddr ${range} fib saddr . iif oif exists accept`),
    ...FAMILIES.flatMap((family) => selectors(ports, family)),
  ]);
  return `${TABLE_REMOVAL}table ${TABLE} {\n${chains.join('')}${entry}}\n`;
}
