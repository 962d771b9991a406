/**
 * Custom nftables tables (nftables.service) filter alongside iptables: a packet that either rejects is rejected. Only
 * their owner may change them, so a line says which rules they lack. Pure.
 */

/** The part of a table that matters: what judges packets to this machine, or through it. */
interface Judge {
  readonly chain: string;
  readonly hook: 'input' | 'forward';
}

export interface RequiredTraffic {
  readonly bridge: string;
  /** Addresses of pods, of either family. */
  readonly ranges: readonly string[];
  /** `6443/tcp` */
  readonly ports: readonly string[];
}

const OTHERS = /^(skein|firewalld|docker|kube-|libvirt)/;

/** Tables with chains that can refuse, in the text of `nft list chains inet`. */
export function filteringTables(listed: string): string[] {
  return listed
    .split(/^(?=table )/m)
    .filter((text) => / hook (input|forward) /.test(text))
    .flatMap((text) => /^table inet (\S+) /.exec(text)?.[1] ?? [])
    .filter((name) => !OTHERS.test(name));
}

function judgesOf(table: string): Judge[] {
  return table.split(/^(?=\tchain )/m).flatMap((text) => {
    const chain = /^\tchain (\S+) /.exec(text)?.[1];
    const hook = / hook (input|forward) /.exec(text)?.[1] as Judge['hook'] | undefined;
    const refuses = /; policy drop;/.test(text) || /^\t\t(counter packets \d+ bytes \d+ )?(drop|reject.*)$/m.test(text);
    return chain !== undefined && hook !== undefined && refuses ? [{ chain, hook }] : [];
  });
}

function opens(rules: readonly string[], needed: string): boolean {
  const [port, protocol] = needed.split('/');
  return rules.some((rule) => {
    // Whoever is let in altogether.
    if (/^\s*(ip saddr \S+|iif(name)? "(?!lo")\S+) accept$/.test(rule)) return true;
    // regex-exempt: one nftables rule, which only root can write.
    const [, of, ports = ''] = /\b(tcp|udp|th) dport (\{[^}]*\}|\S+)/.exec(rule) ?? [];
    if (of !== protocol && of !== 'th') return false;
    return ports
      .replaceAll(/[{} ]/g, '')
      .split(',')
      .some((part) => {
        const [from, to = from] = part.split('-').map(Number);
        return Number(from) <= Number(port) && Number(port) <= Number(to);
      });
  });
}

/** The rules that a table lacks, as commands. `table`: the text of `nft -n list table inet NAME`. */
export function missingRules(name: string, table: string, { bridge, ranges, ports }: RequiredTraffic): string[] {
  const accepted = table.split('\n').filter((line) => /\baccept\b/.test(line) && !line.includes(' hook '));
  const mentions = (text: string) => accepted.some((rule) => rule.includes(text));
  return judgesOf(table).flatMap(({ chain, hook }) => {
    const insert = (rule: string) => `nft insert rule inet ${name} ${chain} ${rule} accept`;
    if (hook === 'forward') {
      const family = (range: string) => (range.includes(':') ? 'ip6' : 'ip');
      return ['saddr', 'daddr'].flatMap((end) =>
        ranges
          .filter((range) => !mentions(`${end} ${range}`))
          .map((range) => insert(`${family(range)} ${end} ${range}`)),
      );
    }
    const closed = (protocol: string) =>
      ports.filter((port) => port.endsWith(`/${protocol}`) && !opens(accepted, port)).map((port) => port.split('/')[0]);
    return [
      ...(mentions(`"${bridge}"`) ? [] : [insert(`iifname ${bridge}`)]),
      ...['tcp', 'udp']
        .map((protocol) => [protocol, closed(protocol)] as const)
        .filter(([, list]) => list.length > 0)
        .map(([protocol, list]) => insert(`${protocol} dport '{ ${list.join(', ')} }'`)),
    ];
  });
}
