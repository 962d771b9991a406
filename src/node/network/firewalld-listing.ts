/** Reads what firewall-cmd prints about zones, policies and services; versions 1 and 2 print the same fields. Pure. */

/** The words of each field. Rich rules are under `rule`, each as one entry. */
export type Section = ReadonlyMap<string, readonly string[]>;
export type Listing = ReadonlyMap<string, Section>;

export function parseListing(text: string): Listing {
  const sections = new Map<string, Map<string, string[]>>();
  let section: Map<string, string[]> | undefined;
  for (const line of text.split('\n')) {
    const [first = '', ...words] = line.trim().split(' ');
    if (/^\S/.test(line)) sections.set(first, (section = new Map()));
    else if (first === 'rule') section?.set('rule', [...(section.get('rule') ?? []), line.trim()]);
    else if (first.endsWith(':')) section?.set(first.slice(0, -1), words);
  }
  return sections;
}

const field = (section: Section, name: string) => section.get(name) ?? [];
const accepting = (section: Section) => field(section, 'rule').filter((rule) => / accept(?: |$)/.test(rule));

/** Also true if only some sources are accepted: those may be the cluster's machines. */
export const acceptsAll = (zone: Section): boolean =>
  field(zone, 'target')[0] === 'ACCEPT' ||
  accepting(zone).some((rule) => !/ (?:port|service|protocol|icmp-type|source-port) /.test(rule));

export const admitsPods = (zone: Section | undefined, bridge: string, ranges: readonly string[]): boolean =>
  zone !== undefined &&
  field(zone, 'target')[0] === 'ACCEPT' &&
  field(zone, 'interfaces').includes(bridge) &&
  ranges.every((range) => field(zone, 'sources').includes(range));

/** The uplink's zone, else the default one; and those chosen by the sender's address. */
export function zonesEntered(zones: Listing, uplink: string | undefined, defaultZone: string): Section[] {
  const all = [...zones.values()];
  const byDevice =
    all.find((zone) => uplink !== undefined && field(zone, 'interfaces').includes(uplink)) ?? zones.get(defaultZone);
  return all.filter((zone) => zone === byDevice || field(zone, 'sources').length > 0);
}

/** Returns ports in the form `6443/tcp` or `8000-9000/udp`. */
export const portsOf = (section: Section): string[] => [
  ...field(section, 'ports'),
  ...accepting(section).flatMap(
    (rule) => / port port="([\d-]+)" protocol="(\w+)"/.exec(rule)?.slice(1).join('/') ?? [],
  ),
];

export const servicesOf = (section: Section): string[] => [
  ...field(section, 'services'),
  ...field(section, 'includes'),
  ...accepting(section).flatMap((rule) => / service name="([^"]+)"/.exec(rule)?.[1] ?? []),
];

export function covers(range: string, port: string): boolean {
  const [[numbers = '', protocol], [number, wanted]] = [range.split('/'), port.split('/')];
  const [from, to = from] = numbers.split('-');
  return protocol === wanted && Number(from) <= Number(number) && Number(number) <= Number(to);
}
