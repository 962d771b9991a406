/**
 * Calls between nodes as their two ends see them, and the rules that the real and the simulated implementation share.
 */
import type { Readable } from 'node:stream';
import { ApiError } from '../../api/errors.js';
import type { Caller } from '../../api/node-calls/method.js';
import type { MethodName, NODE_METHODS } from '../../api/node-calls/methods.js';
import { METHOD_NAMES, methodNamed, type Values } from '../../api/node-calls/routes.js';
import { invalidField, type ValueOf, type ValuesOf } from '../../api/node-calls/fields.js';
import { errorText } from '../../base/log.js';

type Method<Name extends MethodName> = (typeof NODE_METHODS)[Name];
type HeadersOf<R> = R extends { headers: infer H } ? { readonly [K in keyof H]?: string | undefined } : unknown;
type Decoded<R> = R extends { json: infer Schema }
  ? ValueOf<Schema>
  : HeadersOf<R> & (R extends { stream: string } ? { readonly content: Readable } : unknown);

export type ParametersOf<Name extends MethodName> = ValuesOf<Method<Name>['parameters']>;
export type ResultOf<Name extends MethodName> = Decoded<Method<Name>['result']>;

export interface CallOptions {
  /** The stream to send. It is destroyed when the call has ended, also if that could not begin. */
  readonly data?: Readable | undefined;
  /** Called with the size of each chunk of the data. */
  readonly onSent?: (bytes: number) => void;
  readonly signal?: AbortSignal | undefined;
}

export interface NodeCalls {
  /**
   * Rejects with a {@link NodeCallError} if the node has answered with a failure; after any other error the outcome is
   * unknown. The caller must read the `content` of a result to its end, or destroy it.
   */
  call<Name extends MethodName>(
    node: string,
    name: Name,
    parameters: ParametersOf<Name>,
    options?: CallOptions,
  ): Promise<ResultOf<Name>>;
}

export interface Call {
  readonly caller: Caller;
  /** Destroying it leaves the connection open, so that the reason still reaches the caller. */
  readonly data: Readable;
  /** Aborts when the answer has been sent, or the caller has gone. */
  readonly signal: AbortSignal;
}

export type NodeHandlers = {
  readonly [Name in MethodName]?: (parameters: ParametersOf<Name>, call: Call) => Promise<ResultOf<Name>>;
};

/** A node's answer that a call has failed. Handlers throw it to refuse a call with a status. */
export class NodeCallError extends Error {
  constructor(
    readonly status: number,
    message: string,
    /** The code of the error on the node. */
    readonly code = 'ERR_NODE',
  ) {
    super(message);
  }
}

/** The body of the 404 of a kubelet port that has no such method. */
export const NO_SUCH_METHOD = '404 page not found\n';
const MAX_REASON_LENGTH = 500;

/**
 * Checks the kind of caller and the parameters, and runs the handler. Whether a worker has the right was decided
 * before.
 */
export function dispatch(handlers: NodeHandlers, name: MethodName, values: Values, call: Call): Promise<unknown> {
  const { callers, parameters } = methodNamed(name);
  const refuse = (status: number, reason: string) => Promise.reject(new NodeCallError(status, reason));
  if (callers === 'administrators' && call.caller.isAdministrator !== true)
    return refuse(403, "this path requires an administrator's certificate");
  if (callers === 'peers' && call.caller.worker) return refuse(403, 'a worker may not use this path');
  const invalid = invalidField(parameters, values);
  if (invalid !== undefined) return refuse(400, `the parameter ${invalid} is missing or malformed`);
  return handlers[name]?.(values as never, call) ?? refuse(404, NO_SUCH_METHOD);
}

/** Returns the answer to a call whose handler has thrown `error`. */
export function failureOf(name: MethodName, error: unknown): NodeCallError {
  if (error instanceof NodeCallError) return error;
  const { errors = {} } = methodNamed(name);
  const code = String((error as NodeJS.ErrnoException | undefined)?.code ?? 'ERR_NODE');
  const status = errors === 'Status' ? error instanceof ApiError && error.code : errors[code];
  return new NodeCallError(status || 500, errorText(error), code);
}

/** Returns the caller's error for a node's answer. The method's own code for the status comes first. */
export function refusalBy(node: string, name: MethodName, status: number, text: string, sent?: string): NodeCallError {
  if (status === 404 && text === NO_SUCH_METHOD)
    return new NodeCallError(status, `node ${node}: its agent needs a newer release`, 'ERR_UNSUPPORTED');
  const { errors } = methodNamed(name);
  const code = Object.entries(typeof errors === 'object' ? errors : {}).find(([, one]) => one === status)?.[0] ?? sent;
  const who = status === 500 ? `node ${node}` : `node ${node} answers with status ${status}`;
  return new NodeCallError(status, `${who}: ${text.trim().slice(0, MAX_REASON_LENGTH)}`, code);
}

type Capability = MethodName extends `${infer Prefix}.${string}` ? Prefix : never;

/** Returns handlers for all methods of a capability. Their code is loaded for the first call. */
export function lazyHandlers(capability: Capability, load: () => Promise<NodeHandlers>): NodeHandlers {
  let loaded: Promise<NodeHandlers> | undefined;
  const handlerOf = (name: MethodName) => async (values: Values, call: Call) =>
    dispatch(await (loaded ??= load()), name, values, call);
  const names = METHOD_NAMES.filter((name) => name.startsWith(`${capability}.`));
  return Object.fromEntries(names.map((name) => [name, handlerOf(name)]));
}
