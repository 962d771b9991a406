/**
 * Reads firewalld's zones as rules, in the order of firewalld.zones(5) and firewalld.richlanguage(5). Its policies and
 * direct rules are not read.
 */
import { parseListing, type Section } from '../network/firewalld-listing.js';
import { addressCondition, deviceCondition, portCondition, ruleOf, type Condition, type Rule } from './policy.js';

/** Runs firewall-cmd with one argument. */
type Ask = (argument: string) => Promise<string>;
/** Conditions that must all hold. */
type Match = readonly (Condition | undefined)[];

const field = (section: Section | undefined, name: string) => section?.get(name) ?? [];

/** Takes `8000-8100/tcp`. */
function portMatch(on: 'port' | 'source-port', text: string): Match {
  const [ports = '', name = ''] = text.split('/');
  return [{ on: 'protocol', name }, portCondition(on, ports)];
}

/** What a zone or a service opens. */
async function openings(ask: Ask, section: Section | undefined, seen = new Set<string>()): Promise<Match[]> {
  const matches = [
    ...field(section, 'ports').map((text) => portMatch('port', text)),
    ...field(section, 'source-ports').map((text) => portMatch('source-port', text)),
    ...field(section, 'protocols').map((name): Match => [{ on: 'protocol', name }]),
  ];
  for (const name of [...field(section, 'services'), ...field(section, 'includes')]) {
    if (!seen.has(name)) matches.push(...(await serviceMatches(ask, name, seen.add(name))));
  }
  return matches;
}

async function serviceMatches(ask: Ask, name: string, seen?: Set<string>): Promise<Match[]> {
  const service = parseListing(await ask(`--info-service=${name}`)).get(name);
  const destinations = field(service, 'destination').map((text) => text.replace(/^ipv[46]:/, ''));
  const limit = destinations.length > 0 ? [addressCondition('destination', destinations)] : [];
  return (await openings(ask, service, seen)).map((match) => [...limit, ...match]);
}

/** Takes an address, a network or `ipset:NAME`. */
async function addressesOf(ask: Ask, text: string): Promise<readonly string[]> {
  if (!text.startsWith('ipset:')) return [text];
  const name = text.slice('ipset:'.length);
  return field(parseListing(await ask(`--info-ipset=${name}`)).get(name), 'entries');
}

/** The alternatives that a rich rule's element stands for; none if it cannot concern a published port. */
async function elementMatches(ask: Ask, rule: string): Promise<Match[]> {
  const service = / service name="([^"]+)"/.exec(rule)?.[1];
  if (service !== undefined) return serviceMatches(ask, service);
  const [, kind, ports, protocol] = / (port|source-port) port="([^"]+)" protocol="(\w+)"/.exec(rule) ?? [];
  if (kind === 'port' || kind === 'source-port') return [portMatch(kind, `${ports}/${protocol}`)];
  const name = / protocol value="([^"]+)"/.exec(rule)?.[1];
  if (name !== undefined) return [[{ on: 'protocol', name }]];
  return rule.includes(' icmp-type ') ? [] : [[]];
}

interface Entry {
  readonly match: Match;
  readonly allows: boolean;
  readonly priority: number;
}

async function richEntries(ask: Ask, text: string): Promise<Entry[]> {
  const rule = text.replace(/ prefix="[^"]*"/, '');
  const action = / (accept|reject|drop)(?: |$)/.exec(rule)?.[1];
  if (action === undefined) return [];
  const version = / family="ipv([46])"/.exec(rule)?.[1];
  const common: Match[number][] = version ? [{ on: 'family', family: version === '6' ? 'IPv6' : 'IPv4' }] : [];
  for (const [, on, not, kind, value = ''] of rule.matchAll(/ (source|destination) (not )?(\w+)="([^"]+)"/gi)) {
    const addresses = await addressesOf(ask, kind === 'ipset' ? `ipset:${value}` : value);
    common.push(addressCondition(on === 'source' ? on : 'destination', addresses, not !== undefined));
  }
  const priority = Number(/ priority="(-?\d+)"/.exec(rule)?.[1] ?? 0);
  const allows = action === 'accept';
  return (await elementMatches(ask, rule)).map((match) => ({ match: [...common, ...match], allows, priority }));
}

/** `entrance` is what brings a connection into the zone. */
async function zoneRules(ask: Ask, zone: Section, entrance: Match): Promise<Rule[]> {
  const entries: Entry[] = (await openings(ask, zone)).map((match) => ({ match, allows: true, priority: 0 }));
  for (const rule of field(zone, 'rule')) entries.push(...(await richEntries(ask, rule)));
  entries.sort((a, b) => a.priority - b.priority || Number(a.allows) - Number(b.allows));
  return [...entries, { match: [], allows: field(zone, 'target')[0] === 'ACCEPT' }].flatMap(({ match, allows }) =>
    ruleOf([...entrance, ...match], allows),
  );
}

export async function firewalldRules(ask: Ask): Promise<Rule[]> {
  const zones = parseListing(await ask('--list-all-zones'));
  const fallback = zones.get((await ask('--get-default-zone')).trim());
  if (!fallback) throw new Error('firewall-cmd does not list its default zone');
  const entrances: [Section, Condition | undefined][] = [];
  for (const zone of zones.values()) {
    for (const source of field(zone, 'sources'))
      entrances.push([zone, addressCondition('source', await addressesOf(ask, source))]);
  }
  for (const zone of zones.values()) {
    for (const device of field(zone, 'interfaces')) entrances.push([zone, deviceCondition(device)]);
  }
  const priorityOf = (zone: Section) => Number(field(zone, 'ingress-priority')[0] ?? 0);
  entrances.sort(([a], [b]) => priorityOf(a) - priorityOf(b));
  const rules: Rule[][] = [];
  for (const [zone, entrance] of entrances) rules.push(await zoneRules(ask, zone, [entrance]));
  return [...rules.flat(), ...(await zoneRules(ask, fallback, []))];
}
