/**
 * A {@link PolicyTable} as input of `nft -f`, whole or as the difference to the one before. Each is one transaction: a
 * packet sees all of it or nothing. Pure.
 *
 * The table hooks into what is forwarded, after Services are translated. What a node sends to its own pods, and they to
 * it, is not forwarded: upstream has it always allowed. Replies belong to their connection, whoever began it. All that
 * the side sends which began it is judged, not only its first packet: so a policy that quarantines a pod also ends the
 * connections it has.
 */
import type { IpAddress } from '../../base/ip-address.js';
import { nft, type Nftables } from '../../platform/host/network-languages.js';
import { EMPTY_TABLE, familyOf } from './table.js';
import type { AddressSet, AllowRule, Chain, Family, Peer, PolicyTable, PortRange } from './table.js';

export const TABLE = nft`inet skein-policy`;

/**
 * Reports that the table was deleted, as firewalls do when they restart; it also reports changes that replace the
 * table.
 */
export const TABLE_EVENTS = {
  argv: ['nft', 'monitor', 'destroy', 'tables'],
  changeOf: (line: string) => (line.trim() === `delete table ${TABLE}` ? 'table-gone' : undefined),
  missed: 'table-gone',
} as const;

const ADDRESS = { 4: nft`ipv4_addr`, 6: nft`ipv6_addr` } as const;
const HEADER = { 4: nft`ip`, 6: nft`ip6` } as const;
const FAMILIES = [4, 6] as const;
/** Elements in one statement, so that no line is endless. */
const ELEMENTS_A_LINE = 500;

/** Replaces whatever the table held. */
export function renderTable(table: PolicyTable): string {
  const lines = [nft`table ${TABLE}`, nft`delete table ${TABLE}`, nft`table ${TABLE} {`];
  for (const family of FAMILIES) {
    const address = ADDRESS[family];
    lines.push(
      nft`set self${family} { type ${address} . ${address}; }`,
      nft`map ingress${family} { type ${address} : verdict; }`,
      nft`map egress${family} { type ${address} : verdict; }`,
    );
  }
  lines.push(
    nft`chain forward {`,
    // This runs before other filters, whose accept may be final.
    nft`type filter hook forward priority -5; policy accept;`,
    nft`ct direction reply accept`,
    nft`ct state related accept`,
    ...FAMILIES.flatMap((family) => {
      const header = HEADER[family];
      return [
        nft`${header} saddr . ${header} daddr @self${family} accept`,
        nft`${header} saddr vmap @egress${family}`,
        nft`${header} daddr vmap @ingress${family}`,
      ];
    }),
    nft`}`,
    nft`}`,
  );
  return `${lines.join('\n')}\n${renderDifference(EMPTY_TABLE, table)}`;
}

export const removeTable = (): string => `table ${TABLE}\ndelete table ${TABLE}\n`;

/** Empty when nothing changes. */
export function renderDifference(before: PolicyTable, after: PolicyTable): string {
  const lines: Nftables[] = [];
  for (const [name, set] of after.sets) {
    const old = before.sets.get(name);
    if (!old) lines.push(nft`add set ${TABLE} ${nft.identifier(name)} { type ${typeOf(set)}; }`);
    changeElements(lines, name, old?.elements ?? new Set(), set.elements);
  }
  for (const [name, chain] of after.chains) {
    if (before.chains.has(name)) continue;
    lines.push(nft`add chain ${TABLE} ${nft.identifier(name)}`);
    for (const rule of rulesOf(chain)) lines.push(nft`add rule ${TABLE} ${nft.identifier(name)} ${rule}`);
  }
  for (const family of FAMILIES) {
    changeElements(lines, `self${family}`, selves(before, family), selves(after, family));
    for (const direction of ['ingress', 'egress'] as const) {
      const map = `${direction}${family}`;
      changeElements(lines, map, jumps(before[direction], family), jumps(after[direction], family));
    }
  }
  const gone = (old: ReadonlyMap<string, unknown>, now: ReadonlyMap<string, unknown>) =>
    [...old.keys()].filter((name) => !now.has(name)).map((name) => nft.identifier(name));
  for (const name of gone(before.chains, after.chains)) {
    lines.push(nft`flush chain ${TABLE} ${name}`, nft`delete chain ${TABLE} ${name}`);
  }
  for (const name of gone(before.sets, after.sets)) lines.push(nft`delete set ${TABLE} ${name}`);
  return lines.length === 0 ? '' : `${lines.join('\n')}\n`;
}

function typeOf({ family, withPorts }: AddressSet): Nftables {
  return withPorts ? nft`${ADDRESS[family]} . inet_service` : ADDRESS[family];
}

/** Deletions come first: a key of a map has one verdict at a time. */
function changeElements(
  lines: Nftables[],
  name: string,
  before: ReadonlySet<Nftables>,
  after: ReadonlySet<Nftables>,
): void {
  if (before === after) return;
  const write = (verb: Nftables, elements: readonly Nftables[]) => {
    for (let i = 0; i < elements.length; i += ELEMENTS_A_LINE) {
      const some = nft.list(elements.slice(i, i + ELEMENTS_A_LINE), ', ');
      lines.push(nft`${verb} element ${TABLE} ${nft.identifier(name)} { ${some} }`);
    }
  };
  write(
    nft`delete`,
    [...before].filter((element) => !after.has(element)),
  );
  write(
    nft`add`,
    [...after].filter((element) => !before.has(element)),
  );
}

const jumps = (verdicts: ReadonlyMap<IpAddress, string>, family: Family) =>
  new Set(
    [...verdicts].flatMap(([address, chain]) =>
      familyOf(address) === family ? [nft`${address} : jump ${nft.identifier(chain)}`] : [],
    ),
  );

/** A pod may always speak to itself, also through a Service. */
const selves = ({ ingress, egress }: PolicyTable, family: Family) =>
  new Set(
    [...ingress.keys(), ...egress.keys()].flatMap((address) =>
      familyOf(address) === family ? [nft`${address} . ${address}`] : [],
    ),
  );

function rulesOf({ family, direction, allowances }: Chain): Nftables[] {
  const peer = direction === 'ingress' ? nft`${HEADER[family]} saddr` : nft`${HEADER[family]} daddr`;
  return [...allowances.map((one) => nft`${matchOf(one, peer, HEADER[family])}return`), nft`drop`];
}

const portField = (protocol: string) => nft`${nft.identifier(protocol.toLowerCase())} dport`;

function matchOf(allowance: AllowRule, peer: Nftables, header: Nftables): Nftables {
  if ('endpoints' in allowance) {
    return nft`${header} daddr . ${portField(allowance.protocol)} @${nft.identifier(allowance.endpoints)} `;
  }
  const { protocol, ports } = allowance;
  const port = protocol && ports ? nft`${portField(protocol)} { ${nft.list(ports.map(rangeText), ', ')} } ` : nft``;
  return nft`${peerText(allowance.peer, peer)}${port}`;
}

const rangeText = ([from, to]: PortRange) => (from === to ? nft`${from}` : nft`${from}-${to}`);

function peerText(peer: Peer, field: Nftables): Nftables {
  if ('anywhere' in peer) return nft``;
  if ('set' in peer) return nft`${field} @${nft.identifier(peer.set)} `;
  return nft`${field} { ${nft.list(peer.ranges, ', ')} } `;
}
