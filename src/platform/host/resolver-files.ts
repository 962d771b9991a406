/**
 * The emitters for hosts(5) and resolv.conf(5). Pure. A value that would not stay one field of its line is left out.
 */
import { parseAddress } from '../../base/ip-address.js';

/** Printable ASCII without blanks and comment characters. */
export const isResolverWord = (text: string): boolean => /^[!-~]+$/.test(text) && !/[#;]/.test(text);

/** The machine's own servers may be link-local, with a zone. */
export function isNameserver(text: string): boolean {
  const [address, zone, more] = text.split('%', 3);
  return parseAddress(address) !== undefined && more === undefined && (zone === undefined || isResolverWord(zone));
}

/** One option may hold several words, as Kubernetes allows. */
export const isResolverOption = (text: string): boolean =>
  text.trim().split(/ +/).every(isResolverWord) && !/[^ -~]/.test(text);

/** One line of a hosts file; none for an invalid address. */
export function hostsEntry(ip: string, names: readonly string[]): string[] {
  const address = parseAddress(ip);
  return address === undefined ? [] : [[address, ...names.filter(isResolverWord)].join('\t')];
}

/** The result is empty when no setting is requested. */
export function resolvConf(dns: Readonly<Record<'servers' | 'searches' | 'options', readonly string[]>>): string {
  const line = (keyword: string, words: readonly string[]) =>
    words.length === 0 ? '' : `${keyword} ${words.join(' ')}\n`;
  return [
    line('search', dns.searches.filter(isResolverWord)),
    ...dns.servers.filter(isNameserver).map((server) => line('nameserver', [server])),
    line('options', dns.options.filter(isResolverOption)),
  ].join('');
}
