/**
 * How a request finds its route. `hosts.map` gives its site: port and host, preceded by the address if a Gateway has
 * its own. Within the site come exact paths, then patterns, then the longest prefix. If a path has routes with
 * conditions, the map names a group and rules choose within it. Pure.
 */
import {
  conf,
  confinedRegex,
  escapeRegex,
  fieldName,
  hostname,
  InvalidValueError,
  ip,
  joined,
  mapWord,
  MAX_REGEX_STEPS,
  port,
  quoted,
  type Fragment,
  type Line,
} from './emitter.js';
import { patternsOf } from './namespace-limits.js';
import { hasAccessControl, type Condition, type ListenerHost, type Route } from './routes.js';

type Match = Route['match'];

export interface MapEntry {
  readonly key: Fragment;
  readonly value: Fragment;
  readonly owner?: string | undefined;
}

export interface Matching {
  readonly maps: Readonly<Record<'hosts' | 'wildcards' | Match, readonly MapEntry[]>>;
  /** The rules for the groups of each map, which come right after its lookup. */
  readonly rules: Readonly<Record<Match, readonly Line[]>>;
  /** Addresses that have sites of their own. */
  readonly addresses: readonly Fragment[];
}

/** Starts the name of a group, and of no backend. */
export const GROUP = conf`?`;

/** The patterns that one namespace has on one site share this many backtracking steps for each request. */
const STEPS_PER_SITE = 20_000;
const MIN_STEPS = 200;

interface Entry {
  readonly route: Route;
  readonly destination: Fragment;
  readonly conditions: readonly Fragment[];
}

interface Place {
  readonly site: string;
  readonly match: Match;
  /** A prefix always ends in a slash: /a covers /a/b but not /ab. */
  readonly path: string;
  readonly key: Fragment;
  readonly entries: Entry[];
}

function siteOf(at: string | undefined, number: number, host: string): string {
  const site = conf`${port(number)}:${host === '*' ? conf`*` : hostname(host)}`;
  return (at === undefined ? site : conf`${ip(at)}@${site}`).text;
}

const budgetOf = ({ origin, host, ports }: Route) => `${origin.namespace} ${host} ${ports[0]}`;
const longestFirst = (a: string, b: string) => b.length - a.length || (a < b ? -1 : 1);

/** Collects routes. Everything that can be invalid is parsed as it is added, so the caller knows whose fault it is. */
export class Matcher {
  private readonly places = new Map<string, Place>();
  /** True if a wildcard covers names of any depth, as in Gateway API. */
  private readonly sites = new Map<string, boolean>();
  private readonly addresses = new Set<string>();
  private readonly guards: Line[] = [];
  private readonly patterns = new Map<string, number>();

  constructor(routes: readonly Route[]) {
    for (const route of routes) {
      this.patterns.set(budgetOf(route), (this.patterns.get(budgetOf(route)) ?? 0) + patternsOf(route));
    }
  }

  /** The backtracking steps that each pattern of this route may take. */
  stepsOf(route: Route): number {
    const share = Math.floor(STEPS_PER_SITE / (this.patterns.get(budgetOf(route)) || 1));
    return Math.max(MIN_STEPS, Math.min(MAX_REGEX_STEPS, share));
  }

  addHost({ at, port: number, host }: ListenerHost): void {
    this.sites.set(siteOf(at, number, host), true);
    if (at !== undefined) this.addresses.add(at);
  }

  addRoute(route: Route, destination: Fragment): void {
    const { host, at, match, strict = false } = route;
    const steps = this.stepsOf(route);
    const conditions = (route.conditions ?? []).map((one) => conditionOf(one, steps));
    const path = match === 'prefix' ? `${route.path.replace(/(?<!\/)\/+$/, '')}/` : route.path;
    for (const number of route.ports) {
      const site = siteOf(at, number, host);
      const id = `${match} ${site} ${path}`;
      const place = this.places.get(id) ?? { site, match, path, key: keyOf(site, path, route, steps), entries: [] };
      this.places.set(id, place);
      if (match === 'regex' && hasAccessControl(route.options)) this.guards.push(stepLimitGuard(site, route, steps));
      place.entries.push({ route, destination, conditions });
      this.sites.set(site, strict || this.sites.get(site) === true);
    }
    if (at !== undefined) this.addresses.add(at);
  }

  finish(): Matching {
    const groups = new Groups(this.places);
    const maps = { exact: [] as MapEntry[], prefix: [] as MapEntry[], regex: [] as MapEntry[] };
    for (const place of [...this.places.values()].toSorted((a, b) => longestFirst(a.path, b.path))) {
      maps[place.match].push({
        key: place.key,
        value: groups.nameOf(place),
        owner: place.entries[0]?.route.origin.owner,
      });
    }
    const sites = [...this.sites.keys()].toSorted(longestFirst);
    const anyDepth = (site: string) => mapWord(`^${escapeRegex(site).replace(String.raw`\*`, '.+')}$`);
    return {
      maps: {
        ...maps,
        hosts: sites.map(mapWord).map((site) => ({ key: site, value: site })),
        wildcards: sites
          .filter((site) => this.sites.get(site) === true && site.includes(':*.'))
          .map((site) => ({ key: anyDepth(site), value: mapWord(site) })),
      },
      rules: { ...groups.rules, exact: [...groups.rules.exact, ...this.guards] },
      addresses: [...this.addresses].toSorted().map(ip),
    };
  }
}

/** Keys are a site followed by a path. The slash between them is required, or the path could extend the host name. */
function keyOf(site: string, path: string, { match, strict = false }: Route, steps: number): Fragment {
  if (match !== 'regex') {
    if (!path.startsWith('/')) throw new InvalidValueError(path, 'does not start with a slash');
    return mapWord(`${site}${path}`);
  }
  const context = { before: `${escapeRegex(site)}(?=/)`, after: strict ? '$' : '', ignoreCase: !strict, steps };
  return mapWord(confinedRegex(path.replace(/^\^/, ''), context));
}

/**
 * A pattern that runs out of steps does not match, so a crafted path could slip past a protected route to an open one.
 * That is the case when neither the pattern nor its negation matches. The guard runs before the patterns are tried, and
 * spares a request that an exact path has taken, which may be another namespace's.
 */
function stepLimitGuard(site: string, { path, strict = false, origin }: Route, steps: number): Line {
  const end = strict ? '$' : '';
  const fails = (before: string, after: string) =>
    conf`!{ var(txn.path) -m reg -- ${quoted(confinedRegex(path, { before, after, ignoreCase: !strict, steps }))} }`;
  const unrouted = conf`!{ var(txn.route) -m reg ^[^${GROUP}] }`;
  const applies = conf`{ var(txn.site) -m str -- ${quoted(site)} } { var(txn.path) -m found } ${unrouted}`;
  return {
    content: conf`  http-request deny status 400 if ${applies} ${fails('', end)} ${fails('(?!', `${end})`)}`,
    owner: origin.owner,
  };
}

/** Choices among the routes of one path. Places with the same choice, such as one host on two ports, share it. */
class Groups {
  readonly rules = { exact: [] as Line[], prefix: [] as Line[], regex: [] as Line[] };
  private readonly names = new Map<string, Fragment>();

  constructor(private readonly places: ReadonlyMap<string, Place>) {}

  nameOf(place: Place): Fragment {
    const choice = this.choiceOf(place);
    const [first] = choice;
    if (first?.conditions.length === 0) return first.destination;
    const key = [place.match, ...choice.map((one) => joined([one.destination, ...one.conditions]).text)].join('\n');
    const known = this.names.get(key);
    if (known) return known;
    const name = conf`${GROUP}${this.names.size}`;
    this.names.set(key, name);
    for (const { route, destination, conditions } of choice) {
      // Named ACLs, because a line holds too few words for the 33 conditions that a match may have.
      const owner = route.origin.owner;
      const rules = this.rules[place.match];
      const named = conditions.map((criterion) => {
        const id = conf`${fieldName(place.match)}${rules.length}`;
        rules.push({ content: conf`  acl ${id} ${criterion}`, owner });
        return id;
      });
      const condition = joined([conf`{ var(txn.route) -m str ${name} }`, ...named]);
      rules.push({ content: conf`  http-request set-var(txn.route) str(${destination}) if ${condition}`, owner });
    }
    return name;
  }

  /**
   * Returns entries with more conditions first, up to one without any. A prefix continues with the shorter prefixes
   * that cover it.
   */
  private choiceOf({ site, match, path, entries }: Place): Entry[] {
    const choice: Entry[] = [];
    const add = (more: readonly Entry[]) => {
      for (const entry of more.toSorted((a, b) => rankOf(b) - rankOf(a))) {
        choice.push(entry);
        if (entry.conditions.length === 0) return true;
      }
      return false;
    };
    if (add(entries) || match !== 'prefix') return choice;
    for (let shorter = parentOf(path); shorter !== undefined; shorter = parentOf(shorter)) {
      const place = this.places.get(`prefix ${site} ${shorter}`);
      if (place && add(place.entries)) break;
    }
    return choice;
  }
}

/** `/a/b/` to `/a/`, and that to `/`. */
const parentOf = (path: string) =>
  path === '/' ? undefined : path.slice(0, path.lastIndexOf('/', path.length - 2) + 1);

/** A method counts more than headers, and headers more than query parameters. */
function rankOf({ route }: Entry): number {
  const weight = { method: 10_000, header: 100, query: 1 } as const;
  return (route.conditions ?? []).reduce((sum, { of }) => sum + weight[of], 0);
}

function conditionOf({ of, name, value, pattern }: Condition, steps: number): Fragment {
  const sample =
    of === 'method'
      ? conf`method`
      : of === 'header'
        ? conf`req.fhdr(${fieldName(name)})`
        : conf`url_param(${fieldName(name)}),url_dec`;
  return pattern
    ? conf`${sample} -m reg -- ${quoted(confinedRegex(value, { after: '$', steps }))}`
    : conf`${sample} -m str -- ${quoted(value)}`;
}
