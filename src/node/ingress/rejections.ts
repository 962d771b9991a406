/**
 * Remembers which objects the emitter or HAProxy rejected, and removes them from the routing table until they change.
 */
import { isDeepStrictEqual } from 'node:util';
import { certificateOwner, hasAccessControl, type Problem, type Route, type RoutingTable } from './routes.js';

/**
 * A route with an access control answers 503 instead of disappearing: a shorter path could otherwise serve its requests
 * unprotected.
 */
export function failClosed(route: Route): Route[] {
  return hasAccessControl(route.options)
    ? [{ ...route, canary: undefined, targets: [], options: { closed: true } }]
    : [];
}

/** What is left of a route after its object was rejected `times` times. */
function remainderOf(route: Route, times: number): Route[] {
  if (times === 0) return [route];
  return times === 1 || (times === 2 && route.match !== 'regex') ? failClosed(route) : [];
}

/** The entries of each owner, oldest owner first. */
function entriesByOwner(table: RoutingTable): Map<string, object[]> {
  const entries = [
    ...table.routes.flatMap(({ canary, ...route }) => (canary ? [route, canary] : [route])),
    ...table.passthroughs,
    ...table.hosts,
  ].map((entry) => ({ owner: entry.origin.owner, entry }));
  const certificates = table.certificates.map((entry) => ({ owner: certificateOwner(entry), entry }));
  const byOwner = new Map<string, object[]>();
  const all = [...entries, ...certificates].toSorted((a, b) => (a.entry.origin.age < b.entry.origin.age ? -1 : 1));
  for (const { owner, entry } of all) {
    if (!byOwner.has(owner)) byOwner.set(owner, []);
    byOwner.get(owner)?.push(entry);
  }
  return byOwner;
}

export const ownersOf = (table: RoutingTable): string[] => [...entriesByOwner(table).keys()];

/** The table without the entries of owners for which `timesRejected` is above 0. */
export function without(table: RoutingTable, timesRejected: (owner: string) => number): RoutingTable {
  const isKept = ({ origin }: Pick<Route, 'origin'>) => timesRejected(origin.owner) === 0;
  return {
    ...table,
    routes: table.routes.flatMap((route) => {
      const { canary, ...primary } = route;
      return remainderOf(canary && !isKept(canary) ? primary : route, timesRejected(route.origin.owner));
    }),
    certificates: table.certificates.filter((one) => timesRejected(certificateOwner(one)) === 0),
    passthroughs: table.passthroughs.filter(isKept),
    hosts: table.hosts.filter(isKept),
  };
}

interface Rejection {
  readonly message: string;
  readonly times: number;
  readonly entries: readonly object[] | undefined;
}

export class Rejections {
  private readonly byOwner = new Map<string, Rejection>();

  /** Gives the objects that have changed another try. */
  forgetChanged(table: RoutingTable): void {
    if (this.byOwner.size === 0) return;
    const current = entriesByOwner(table);
    for (const [owner, { entries }] of this.byOwner) {
      if (!isDeepStrictEqual(entries, current.get(owner))) this.byOwner.delete(owner);
    }
  }

  add(table: RoutingTable, messages: ReadonlyMap<string, string>): void {
    const entries = entriesByOwner(table);
    for (const [owner, message] of messages) {
      const before = this.byOwner.get(owner);
      const times = (before?.times ?? 0) + 1;
      this.byOwner.set(owner, { message: before?.message ?? message, times, entries: entries.get(owner) });
    }
  }

  remainder(table: RoutingTable): RoutingTable {
    return this.byOwner.size === 0 ? table : without(table, (owner) => this.byOwner.get(owner)?.times ?? 0);
  }

  problems(): Problem[] {
    return [...this.byOwner].map(([key, { message }]) => {
      const [owner = '', secret] = key.split(' ');
      if (secret === undefined) return { owner, reason: 'RouteNotUsed', message };
      return { owner, reason: 'CertificateNotUsed', message: `Secret ${secret}: ${message}` };
    });
  }
}
