/**
 * The two forms of a request's path. Routes match the normalized one, `txn.path`. Pods get the path as the client sent
 * it, as with ingress-nginx, because signed URLs and URLs within paths depend on every byte.
 *
 * Servers differ in how much they normalize, so a pod could read the path as one that belongs to another route, and to
 * its access rules. The pod gets the normalized path whenever that is possible:
 * - The path as it was sent matches other routes than the normalized one.
 * - It has a `..` segment, whose effect depends on whether slashes are merged and decoded first.
 * - It starts with `//`, which URL parsers take for the start of a host name.
 *
 * Pure.
 */
import { conf, type Fragment } from './emitter.js';

/** A route's own path, decoded as far as those of requests are. */
export const decodedPath = (path: string): string =>
  path.replaceAll(/%[2-7][\da-f]/gi, (escape) => {
    const character = decodeURIComponent(escape);
    return /[\w.~/-]/.test(character) ? character : escape;
  });

/** Sets `txn.path` and makes it the request's path. `txn.sent` keeps the original if it differs and may be restored. */
export function normalizePathRules(): Fragment[] {
  const decode = [
    conf`set-var(txn.sent) path`,
    // The query must stay as it is, and decoding would include it.
    conf`set-var(txn.query) pathq,regsub(^[^?]*,)`,
    conf`set-pathq %[var(txn.sent)]`,
    // Without `strict`, `%%36%31` would become `%61`, which the pod would decode again.
    conf`normalize-uri percent-decode-unreserved strict`,
    conf`set-path %[path,regsub(%2f,/,ig)]`,
  ];
  const simplify = [
    conf`normalize-uri path-merge-slashes`,
    conf`normalize-uri path-strip-dot`,
    conf`normalize-uri path-strip-dotdot full`,
    conf`set-pathq %[path]%[var(txn.query)]`,
  ];
  const unclean = conf`{ var(txn.unclean) -m found }`;
  return [
    conf`normalize-uri fragment-strip if { url -m sub '#' }`,
    conf`set-var(txn.unclean) bool(true) if { path -m sub /. // %2 %3 %4 %5 %6 %7 }`,
    ...decode.map((step) => conf`${step} if ${unclean}`),
    conf`unset-var(txn.sent) if ${unclean} { path,concat(/) -m sub /../ } || { var(txn.sent) -m beg // }`,
    ...simplify.map((step) => conf`${step} if ${unclean}`),
    conf`set-var(txn.path) path`,
    conf`unset-var(txn.sent) if { var(txn.sent),strcmp(txn.path) eq 0 }`,
  ].map((rule) => conf`http-request ${rule}`);
}

/** What each map holds for the path in this variable, on the request's site. */
export const lookupsOf = (path: Fragment) =>
  ({
    exact: conf`var(txn.site),concat(,${path}),map_str(exact.map)`,
    regex: conf`var(txn.site),concat(,${path}),map_reg(regex.map)`,
    prefix: conf`var(txn.site),concat(,${path},/),map_beg(prefix.map)`,
  }) as const;

/** Gives the request its original path back. These rules come after the site is known. */
export function restorePathRules(): Fragment[] {
  const routesOf = (path: Fragment) => {
    const { exact, regex, prefix } = lookupsOf(path);
    return conf`%[${exact}]|%[${regex}]|%[${prefix}]`;
  };
  const differs = conf`{ var(txn.sent) -m found }`;
  return [
    conf`set-var-fmt(txn.sent_routes) ${routesOf(conf`txn.sent`)} if ${differs}`,
    conf`set-var-fmt(txn.routes) ${routesOf(conf`txn.path`)} if ${differs}`,
    conf`set-path %[var(txn.sent)] if ${differs} { var(txn.routes),strcmp(txn.sent_routes) eq 0 }`,
  ].map((rule) => conf`http-request ${rule}`);
}
