/**
 * Converts between calls of node methods and HTTP request lines, and determines the right that a worker needs for a
 * call. Pure.
 */
import { validate } from 'zod/mini';
import { TRANSFER_GROUP, type NodeMethod } from './method.js';
import { NODE_METHODS, type MethodName } from './methods.js';

export type Values = Readonly<Record<string, unknown>>;

export const METHOD_NAMES = Object.keys(NODE_METHODS) as readonly MethodName[];
export const methodNamed = (name: MethodName): NodeMethod => NODE_METHODS[name];

function routeOf(name: MethodName) {
  const [verb = '', path = '', query] = methodNamed(name).route.split(/[ ?]/);
  return { name, verb, segments: path.split('/'), query: query?.split('&') ?? [] };
}

const ROUTES = METHOD_NAMES.map(routeOf);
const parameterIn = (segment: string) => (segment.startsWith('{') ? segment.slice(1, -1) : undefined);

/** Throws for a value that would change the meaning of the path. Values in a path are never escaped. */
export function requestLineOf(name: MethodName, values: Values): { readonly method: string; readonly path: string } {
  const { verb, segments, query } = routeOf(name);
  const path = segments.map((segment) => {
    const key = parameterIn(segment);
    if (key === undefined) return segment;
    const value = String(values[key]);
    if (!/^\w[\w.:-]*$/.test(value)) throw new Error(`invalid ${key} ${JSON.stringify(value)}`);
    return value;
  });
  const pairs = query
    .filter((key) => values[key] !== undefined)
    .map((key) => `${key}=${encodeURIComponent(String(values[key]))}`);
  return { method: verb, path: path.join('/') + (pairs.length > 0 ? `?${pairs.join('&')}` : '') };
}

export interface Match {
  readonly name: MethodName;
  readonly verb: string;
  /** The parameters in the path and query, not validated yet. */
  readonly values: Values;
}

/** Returns the methods at a path, one for each verb. `target` is the normalized path and query. */
export function methodsAt(target = '/'): Match[] {
  const { pathname, searchParams } = new URL(target, 'https://node');
  const given = pathname.split('/');
  return ROUTES.filter(
    ({ segments }) =>
      segments.length === given.length &&
      segments.every((segment, at) => segment === given[at] || parameterIn(segment) !== undefined),
  ).map(({ name, verb, segments, query }) => {
    const values: Record<string, string | undefined> = {};
    for (const key of query) values[key] = searchParams.get(key) ?? undefined;
    for (const [at, key] of segments.map(parameterIn).entries()) if (key !== undefined) values[key] = given[at];
    return { name, verb, values };
  });
}

/** Returns what the authorizer must grant a worker for a request, or undefined if no worker may make it. */
export function workerRightFor(verb: string | undefined, target: string | undefined) {
  const match = methodsAt(target).find((one) => one.verb === verb);
  if (!match) return undefined;
  const { callers, parameters } = methodNamed(match.name);
  const isValid = Object.entries(match.values).every(
    ([key, value]) => parameters[key] && validate(parameters[key], value),
  );
  if (typeof callers === 'string' || !isValid) return undefined;
  const name = callers.object === undefined ? '' : String(match.values[callers.object]);
  return { verb: callers.verb, group: TRANSFER_GROUP, resource: callers.resource, name };
}
