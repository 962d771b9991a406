/**
 * The machine's resolver settings, resolv.conf(5), as they are now: they change with DHCP and VPNs while the agent
 * runs. What works on the machine need not work in a pod, whose loopback is its own.
 */
import { readFileSync } from 'node:fs';
import type { Clock } from '../../base/clock.js';

export interface ResolverSettings {
  readonly servers: readonly string[];
  readonly searches: readonly string[];
  readonly options: readonly string[];
}

const MACHINE_FILE = '/etc/resolv.conf';
/** The servers behind systemd-resolved's own at 127.0.0.53 (systemd-resolved.service(8)). */
const RESOLVED_FILE = '/run/systemd/resolve/resolv.conf';
/** How long what was read is good for, in milliseconds. */
const FRESH_MS = 1_000;

/**
 * The last `search` or `domain` line wins. A lone dot, as systemd-resolved writes, is not a search domain; older musl
 * fails on it.
 */
export function parseResolvConf(text: string): ResolverSettings {
  const lines = text.split('\n').map((line) => line.trim().split(/\s+/));
  const valuesOf = (...keywords: string[]) =>
    lines.filter(([first = '']) => keywords.includes(first)).map(([, ...values]) => values);
  return {
    servers: valuesOf('nameserver').flatMap(([server]) => server ?? []),
    searches: (valuesOf('search', 'domain').at(-1) ?? []).filter((domain) => domain !== '.'),
    options: valuesOf('options').flat(),
  };
}

const isLoopback = (server: string) => server.startsWith('127.') || server === '::1';
/** IPv4 is what every pod has. */
const isReachableFromPods = (server: string) => /^\d+\.\d+\.\d+\.\d+$/.test(server) && !isLoopback(server);

export class MachineResolver {
  private known: { readonly settings: ResolverSettings; readonly untilMs: number } | undefined;

  constructor(
    private readonly clock: Pick<Clock, 'monotonicMs'>,
    private readonly read: (path: string) => string | undefined = readIfPresent,
  ) {}

  /** What programs of the machine use. */
  get settings(): ResolverSettings {
    const nowMs = this.clock.monotonicMs();
    if (this.known === undefined || nowMs >= this.known.untilMs) {
      this.known = { settings: parseResolvConf(this.read(MACHINE_FILE) ?? ''), untilMs: nowMs + FRESH_MS };
    }
    return this.known.settings;
  }

  /**
   * What pods with the machine's settings get. Where the machine's servers are no good for them, those that
   * systemd-resolved asks; else `otherwise`, which passes questions on from the machine.
   */
  forPods(otherwise: readonly string[]): ResolverSettings {
    const { settings } = this;
    const behind = settings.servers.every(isLoopback) ? parseResolvConf(this.read(RESOLVED_FILE) ?? '').servers : [];
    const servers = [...settings.servers, ...behind].filter(isReachableFromPods);
    return { ...settings, servers: servers.length > 0 ? servers : otherwise };
  }
}

function readIfPresent(path: string): string | undefined {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    return undefined;
  }
}
