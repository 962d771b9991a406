/** What a route may ask for by the API, and is not served here: named, instead of served in another way. Pure. */
import type { RouteFilter, ValueMatch } from '../types/gateway-v1.js';
import { regexProblem } from './regex.js';
import type { KindedRoute } from './kinded-route.js';

const FILTERS = new Set([
  'RequestHeaderModifier',
  'ResponseHeaderModifier',
  'RequestMirror',
  'RequestRedirect',
  'URLRewrite',
  'CORS',
]);

/** Why the route cannot be served as it is; undefined when it can. */
export function unsupported({ kind, route }: KindedRoute): string | undefined {
  if (kind === 'TLSRoute') return undefined;
  for (const rule of route.spec.rules ?? []) {
    const { filters = [], backendRefs = [] } = rule;
    const unknown = filters.find(({ type }) => !FILTERS.has(type));
    if (unknown) return `filters of type ${unknown.type} are not supported`;
    if (backendRefs.some((one) => (one.filters ?? []).length > 0)) {
      return 'filters of one backend are not supported, only those of a whole rule';
    }
    const patterns = (rule.matches ?? []).flatMap((match) => [
      ...valueMatches(match)
        .filter(({ type }) => type === 'RegularExpression')
        .map(({ value }) => value),
      ...('path' in match && match.path?.type === 'RegularExpression' ? [match.path.value ?? ''] : []),
      ...(typeof match.method === 'object' && match.method.type === 'RegularExpression'
        ? [match.method.service ?? '', match.method.method ?? '']
        : []),
    ]);
    const wrong = patterns.find((pattern) => regexProblem(pattern) !== undefined);
    if (wrong !== undefined) return `the pattern "${wrong.slice(0, 100)}" ${regexProblem(wrong)}`;
    const odd = (rule.matches ?? []).flatMap(valueMatches).find(({ name }) => !/^[\w.-]+$/.test(name));
    if (odd) return `"${odd.name}" cannot be matched: only letters, digits, ".", "-" and "_" can be in such names`;
    if (!filters.every(isOneLine)) return 'values of headers must be one line';
  }
  return undefined;
}

const valueMatches = (match: { headers?: ValueMatch[]; queryParams?: ValueMatch[] }): ValueMatch[] => [
  ...(match.headers ?? []),
  ...(match.queryParams ?? []),
];

function isOneLine({ requestHeaderModifier, responseHeaderModifier }: RouteFilter): boolean {
  return [requestHeaderModifier, responseHeaderModifier]
    .flatMap((one) => [...(one?.set ?? []), ...(one?.add ?? [])])
    .every(({ value }) => !/[\0\r\n]/.test(value));
}
