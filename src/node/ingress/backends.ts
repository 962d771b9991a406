/**
 * Builds the sections of the configuration that routes refer to: backends, user lists and stick tables. Equal sections
 * are shared. Pure.
 */
import { createHash } from 'node:crypto';
import { backendRules, type BackendContext, type LuaScript } from './backend-rules.js';
import {
  conf,
  EMPTY,
  identifier,
  InvalidValueError,
  joined,
  quoted,
  socketAddress,
  type Fragment,
  type Line,
} from './emitter.js';
import { authBackendRules } from './forward-auth.js';
import type { RouteOptions, Target } from './routes.js';
import type { ProxySettings } from './settings.js';
import { slotsOf, weighted, type Endpoint, type Slot } from './slots.js';

/** Pods are servers in numbered slots, which can be changed at run time. Anything else in a section needs a reload. */
export interface Section {
  /** The section's text without the addresses and weights of its slots. */
  readonly shape: string;
  readonly slots: readonly Slot[];
}

export interface Services {
  endpointsOf(target: Target): readonly Endpoint[];
  /** How long a connection may have to wait for a pod to wake; 0 if none sleeps. */
  wakeMs?(target: Target): number;
  /** One address for the whole Service. */
  addressOf(target: Target): Endpoint | undefined;
}

const MAX_BYTES_PER_OBJECT = 2 * 1024 * 1024;

export const digest = (value: unknown): string =>
  createHash('sha256').update(JSON.stringify(value)).digest('hex').slice(0, 20);

const USUAL_RETRIES = 3;
/** The kernel gives up a connection attempt after 127 s. */
const LONGEST_ATTEMPT_SECONDS = 120;

/** With its retries, HAProxy outlasts the wake. A route's own timeout comes later, and overrides this. */
function awaitWake(wakeMs: number): Fragment[] {
  if (wakeMs === 0) return [];
  const seconds = Math.min(Math.ceil(wakeMs / 1000 / USUAL_RETRIES), LONGEST_ATTEMPT_SECONDS);
  const retries = Math.ceil(wakeMs / 1000 / seconds);
  return [conf`timeout connect ${seconds}s`, ...(retries > USUAL_RETRIES ? [conf`retries ${retries}`] : [])];
}

const TLS = conf` ssl verify none sni req.hdr(host)`;
const PROTOCOLS = { http: EMPTY, h2c: conf` proto h2`, https: TLS, h2: conf`${TLS} alpn h2` } as const;

export class Backends {
  readonly sections = new Map<string, Section>();
  readonly lines: Line[] = [];
  /** The Lua scripts, each with the first owner that needs it. */
  readonly scripts = new Map<LuaScript, string>();
  private readonly digests = new Map<object, string>();
  private readonly bytes = new Map<string, number>();

  constructor(
    private readonly services: Services,
    private readonly running: ReadonlyMap<string, Section>,
    private readonly settings: ProxySettings & { readonly hasLua: boolean },
  ) {}

  /** Routes with the same targets, options and `variant` get the same backend. */
  http(owner: string, targets: readonly Target[], options: RouteOptions, variant = ''): Fragment {
    const id = backendId('http', targets, [this.digestOf(options), variant]);
    return this.section(owner, id, () => ({
      head: conf`backend ${id} from http`,
      rules: backendRules(options, this.contextOf(owner)),
      targets,
      serverOptions: PROTOCOLS[options.protocol ?? 'http'],
    }));
  }

  tcp(owner: string, targets: readonly Target[]): Fragment {
    const id = backendId('tls', targets, []);
    return this.section(owner, id, () => ({ head: conf`backend ${id} from tcp`, rules: [], targets }));
  }

  private contextOf(owner: string): BackendContext {
    return {
      hasLua: this.settings.hasLua,
      addressOf: (target) => this.services.addressOf(target),
      loadScript: (name) => void this.scripts.set(name, this.scripts.get(name) ?? owner),
      userlist: (users) => {
        const id = identifier(`users_${this.digestOf(users)}`);
        return this.section(owner, id, () => ({
          head: conf`userlist ${id}`,
          rules: users.map(([name, hash]) => conf`user ${quoted(name)} password ${quoted(hash)}`),
        }));
      },
      stickTable: (zone, data, expireSeconds) => {
        const id = identifier(`limit_${digest([zone, data.text])}`);
        const rules = [conf`stick-table type ipv6 size 100k expire ${expireSeconds}s store ${data}`];
        return this.section(owner, id, () => ({ head: conf`backend ${id} from http`, rules }));
      },
      authBackend: (auth) => {
        const id = identifier(`auth_${digest([auth.tls, auth.host, auth.port, auth.target])}`);
        return this.section(owner, id, () => ({
          head: conf`backend ${id} from http`,
          rules: authBackendRules(auth, this.settings),
          ...(auth.target ? { targets: [auth.target] } : {}),
          serverOptions: auth.tls ? conf` ssl verify none` : EMPTY,
        }));
      },
    };
  }

  private section(owner: string, id: Fragment, build: () => SectionParts): Fragment {
    if (this.sections.has(id.text)) return id;
    const { head, rules: own, targets, serverOptions = EMPTY } = build();
    const wakeMs = (targets ?? []).reduce((most, target) => Math.max(most, this.services.wakeMs?.(target) ?? 0), 0);
    const rules = [...awaitWake(wakeMs), ...own];
    const endpoints = targets && weighted(targets, (target) => this.services.endpointsOf(target));
    const slots = endpoints ? slotsOf(endpoints, this.running.get(id.text)?.slots) : [];
    const servers = slots.map(({ endpoint, weight }, i) => {
      const address = endpoint ? socketAddress(endpoint.ip, endpoint.port) : conf`0.0.0.0:80 disabled`;
      return conf`server s${i + 1} ${address} weight ${weight}${serverOptions}`;
    });
    const body = [...rules, ...servers];
    const bytes = body.reduce((sum, { text }) => sum + text.length, this.bytes.get(owner) ?? 0);
    if (bytes > MAX_BYTES_PER_OBJECT)
      throw new InvalidValueError(owner, 'needs more than 2 MiB of proxy configuration');
    this.bytes.set(owner, bytes);
    this.lines.push({ content: EMPTY, owner }, { content: head, owner });
    for (const one of body) this.lines.push({ content: conf`  ${one}`, owner });
    const shape = joined([...rules, serverOptions, conf`${slots.length}`], '\n').text;
    this.sections.set(id.text, { shape, slots });
    return id;
  }

  /** All paths of an object usually share one options object, which can be large. */
  private digestOf(value: object): string {
    const known = this.digests.get(value) ?? digest(value);
    this.digests.set(value, known);
    return known;
  }
}

interface SectionParts {
  readonly head: Fragment;
  readonly rules: readonly Fragment[];
  readonly targets?: readonly Target[];
  readonly serverOptions?: Fragment;
}

/** Starts with the Service's name, because the access log shows it. */
function backendId(kind: 'http' | 'tls', targets: readonly Target[], rest: readonly string[]): Fragment {
  const name = `${targets[0]?.service ?? 'none'}_${targets[0]?.port ?? 0}`.slice(0, 150).replaceAll(/[^\w-]|^-/g, '_');
  return identifier(`${kind === 'tls' ? 'tls_' : ''}${name}_${digest([targets, ...rest])}`);
}
