/**
 * Host names of listeners and routes: `example.com`, `*.example.com` (any depth below it), or none for every host.
 * Pure.
 */

/** True if `wide` matches every name that `narrow` matches. */
export function covers(wide: string | undefined, narrow: string): boolean {
  if (wide === undefined || wide === narrow) return true;
  return wide.startsWith('*.') && narrow.replace(/^\*/, '').endsWith(wide.slice(1)) && narrow !== wide.slice(2);
}

/** The names that both are for; `*` when both are for all. */
export function commonHosts(listener: string | undefined, route: readonly string[]): string[] {
  if (route.length === 0) return [listener ?? '*'];
  return route.flatMap((host) => {
    if (covers(listener, host)) return [host];
    return listener !== undefined && covers(host, listener) ? [listener] : [];
  });
}

/** Returns the listener on a port whose name fits a host best. */
export function closest<T extends { readonly hostname?: string }>(
  listeners: readonly T[],
  host: string,
): T | undefined {
  return listeners
    .filter(({ hostname }) => (host === '*' ? hostname === undefined : covers(hostname, host)))
    .toSorted((a, b) => specificity(b.hostname) - specificity(a.hostname))[0];
}

/** A name without a wildcard before one with it, then the longer one. */
const specificity = (host: string | undefined) =>
  host === undefined ? 0 : host.length + (host.startsWith('*') ? 0 : 1_000);
