/**
 * Renders a {@link RoutingTable} as HAProxy's configuration (2.6 and later). Requests are routed by maps, so their cost
 * does not grow with the number of routes; everything else that a route does is in its backend. Pure, except that it
 * reads the Lua scripts.
 */
import type { Steps } from '../../base/steps.js';
import { nativeScript } from '../../platform/host/native.js';
import { Backends, digest, type Section, type Services } from './backends.js';
import { certificateEntries, listFile, type CertificateEntry } from './certificate-list.js';
import {
  conf,
  confinedRegex,
  EMPTY,
  fieldName,
  hostname,
  InvalidValueError,
  lines,
  mapWord,
  pem,
  quoted,
  type Fragment,
  type Line,
} from './emitter.js';
import { AUTH_FRONTEND } from './forward-auth.js';
import { frontends, head, HTTPS_ONLY, innerBackend } from './frontends.js';
import { Matcher, type MapEntry } from './matching.js';
import type { Canary, Route, RoutingTable, Target } from './routes.js';
import type { ProxySettings } from './settings.js';

/** What a running HAProxy has loaded. */
export interface ProxyState {
  /** A digest of the global settings and frontends, which only a reload can change. */
  readonly base: string;
  readonly sections: ReadonlyMap<string, Section>;
  /** The maps by file name. */
  readonly maps: ReadonlyMap<string, readonly MapEntry[]>;
  readonly certificates: readonly CertificateEntry[];
}

export interface Configuration extends ProxyState {
  /** The file contents by file name. */
  readonly files: ReadonlyMap<string, string>;
  ownerOf(file: string, line: number): string | undefined;
  /**
   * Objects with a value that the emitter refused, and why. Render again without them before using the configuration.
   */
  readonly rejected: ReadonlyMap<string, string>;
}

/** Yields periodically, so that the event loop can run. */
export function* render(
  table: RoutingTable,
  services: Services,
  running: ProxyState | undefined,
  settings: ProxySettings & { readonly hasLua: boolean },
): Steps<Configuration> {
  const renderer = new Renderer(table, new Backends(services, running?.sections ?? new Map(), settings));
  const { backends, matcher, canaries, rejected } = renderer;
  yield* renderer.addRoutes();
  const passthrough = renderer.passthroughMap();
  yield;
  const matching = matcher.finish();
  yield;
  const authOwner = backends.scripts.get('forward-auth');
  const base = [
    ...head(settings, backends.scripts),
    ...frontends({ ports: table.ports, passthroughPorts: passthrough.ports, matching, canaries }, settings),
    ...(authOwner === undefined ? [] : lines(AUTH_FRONTEND, authOwner)),
  ];
  const maps = new Map<string, readonly MapEntry[]>([
    [
      'challenges.map',
      [...(table.challenges ?? [])].map(([token, response]) => ({ key: mapWord(token), value: mapWord(response) })),
    ],
    ...Object.entries(matching.maps).map(([name, entries]) => [`${name}.map`, entries] as const),
    ...(passthrough.ports.size > 0 ? [['passthrough.map', passthrough.entries] as const] : []),
  ]);
  const tlsPorts = table.ports.filter(({ tls }) => tls).map(({ port }) => port);
  const certificates = certificateEntries(table.certificates.filter(({ port }) => tlsPorts.includes(port)));
  // Most changes are applied at run time and need no files.
  let built: ReadonlyMap<string, readonly Line[]> | undefined;
  const owned = () =>
    (built ??= new Map<string, readonly Line[]>([
      ['haproxy.cfg', [...base, ...backends.lines]],
      ...[...maps].map(([name, entries]) => [name, entries.map(mapLine)] as const),
      ...tlsPorts.map((port) => [listFile(port).text, listLines(certificates, port)] as const),
    ]));
  return {
    base: digest([textOf(base), settings.defaultCertificate]),
    sections: backends.sections,
    maps,
    certificates,
    rejected,
    ownerOf: (file, line) => owned().get(file)?.[line - 1]?.owner,
    get files() {
      return new Map([
        ...[...owned()].map(([name, all]) => [name, textOf(all)] as const),
        ...[...backends.scripts.keys()].map((name) => [`${name}.lua`, nativeScript(`lua/${name}.lua`)] as const),
        ...certificates.map((one) => [one.file.text, `${one.pem.text}\n`] as const),
        ['default.pem', `${pem(settings.defaultCertificate).text}\n`],
      ]);
    },
  };
}

const textOf = (all: readonly Line[]) => all.map(({ content }) => `${content.text}\n`).join('');

const mapLine = ({ key, value, owner }: MapEntry): Line => ({ content: conf`${key} ${value}`, owner });

const listLines = (entries: readonly CertificateEntry[], port: number): Line[] => [
  { content: conf`default.pem` },
  ...entries.filter((one) => one.port === port).map(({ line, owner }) => ({ content: line, owner })),
];

class Renderer {
  readonly matcher: Matcher;
  readonly canaries: Line[] = [];
  readonly rejected = new Map<string, string>();

  constructor(
    private readonly table: RoutingTable,
    readonly backends: Backends,
  ) {
    this.matcher = new Matcher(table.routes);
  }

  *addRoutes(): Steps<void> {
    for (const host of this.table.hosts) this.attempt(host.origin.owner, () => this.matcher.addHost(host));
    for (const route of this.table.routes) {
      const { origin, targets, options, canary } = route;
      this.attempt(origin.owner, () => {
        const primary = this.backends.http(origin.owner, targets, options);
        const backend =
          (canary && this.attempt(canary.origin.owner, () => this.addCanary(route, canary, primary))) ?? primary;
        this.matcher.addRoute(route, conf`${backend}${route.httpsRedirect ? HTTPS_ONLY : EMPTY}`);
      });
      yield;
    }
  }

  /** A wildcard that is passed through does not take the hosts below it that are served here. */
  passthroughMap() {
    const { passthroughs, routes, hosts } = this.table;
    const ports = new Set<number>();
    const entries = new Map<string, MapEntry>();
    const add = (owner: string, port: number, host: string, backend: () => Fragment) => {
      if (entries.has(`${port}:${host}`)) return;
      this.attempt(owner, () => {
        entries.set(`${port}:${host}`, {
          key: conf`${port}:${host === '*' ? conf`*` : hostname(host)}`,
          value: backend(),
          owner,
        });
        ports.add(port);
      });
    };
    for (const { origin, port, host, targets } of passthroughs) {
      if (!this.table.ports.some((one) => one.port === port && one.tls)) continue;
      add(origin.owner, port, host, () => this.backends.tcp(origin.owner, targets));
    }
    if (ports.size === 0) return { ports, entries: [] };
    for (const { origin, port, host } of [
      ...hosts,
      ...routes.flatMap((route) => route.ports.map((one) => ({ ...route, port: one }))),
    ]) {
      const covered = !host.startsWith('*') && entries.has(`${port}:${host.replace(/^[^.]+/, '*')}`);
      if (covered) add(origin.owner, port, host, () => innerBackend(port));
    }
    return { ports, entries: [...entries.values()] };
  }

  /**
   * Returns the backend that splits requests by weight. As in ingress-nginx, the header decides first, then the cookie,
   * then the weight.
   */
  private addCanary(
    route: Route,
    { origin, targets, weight, total, header, cookie }: Canary,
    primary: Fragment,
  ): Fragment {
    const { owner } = origin;
    const share = (all: readonly Target[], part: number) => all.map((one) => ({ ...one, weight: one.weight * part }));
    const split = [...share(route.targets, total - weight), ...share(targets, weight)];
    // The route gets its own backend, so the rules below apply to no other route.
    const weighted = this.backends.http(owner, split, route.options, owner);
    const canary = this.backends.http(owner, targets, route.options);
    const send = (backend: Fragment, condition: Fragment) => {
      const content = conf`  http-request set-var(txn.route) str(${backend}) if { var(txn.route) -m beg ${weighted} } { ${condition} }`;
      this.canaries.push({ content, owner });
    };
    const byKeyword = (sample: Fragment) => {
      send(canary, conf`${sample} -m str always`);
      send(primary, conf`${sample} -m str never`);
    };
    if (header) {
      const sample = conf`req.fhdr(${fieldName(header.name)})`;
      if (header.value !== undefined) send(canary, conf`${sample} -m str -- ${quoted(header.value)}`);
      else if (header.pattern === undefined) byKeyword(sample);
      else {
        const pattern = confinedRegex(header.pattern, { before: '.*?', steps: this.matcher.stepsOf(route) });
        send(canary, conf`${sample} -m reg -- ${quoted(pattern)}`);
      }
    }
    if (cookie !== undefined) byKeyword(conf`req.cook(${fieldName(cookie)})`);
    return weighted;
  }

  private attempt<T>(owner: string, emit: () => T): T | undefined {
    if (this.rejected.has(owner)) return undefined;
    try {
      return emit();
    } catch (error) {
      if (!(error instanceof InvalidValueError)) throw error;
      this.rejected.set(owner, error.message);
      return undefined;
    }
  }
}
