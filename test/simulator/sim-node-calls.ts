/**
 * Calls between simulated nodes. The real table, checks and handlers run, and parameters and results pass through JSON.
 * A call takes time and can lose its connection; its handler then goes on, as a real one may. Streams are handed over
 * as they are.
 */
import { Readable } from 'node:stream';
import type { Caller } from '../../src/api/node-calls/method.js';
import type { MethodName } from '../../src/api/node-calls/methods.js';
import { methodNamed, requestLineOf, workerRightFor } from '../../src/api/node-calls/routes.js';
import type { Clock } from '../../src/base/clock.js';
import {
  dispatch,
  failureOf,
  refusalBy,
  type CallOptions,
  type NodeCalls,
  type NodeHandlers,
  type ParametersOf,
  type ResultOf,
} from '../../src/client/node-calls/calls.js';

export interface SimNodeConnection {
  readonly handlers: NodeHandlers;
  isOpen(): boolean;
}

export interface SimNodeCallsDeps {
  readonly clock: Clock;
  readonly caller: Caller;
  readonly delayMs: () => number;
  /** Returns undefined if the node cannot be reached. */
  readonly connect: (node: string) => SimNodeConnection | undefined;
  /** The size of a simulated stream, in bytes. */
  readonly sizeOf?: (data: Readable) => number;
  /** The time that the data of a call takes to arrive. Bytes flow meanwhile, so it is no silence. */
  readonly uploadMs?: () => number;
  /** Stands for the authorizer, if the caller is a worker. */
  readonly grants?: (right: NonNullable<ReturnType<typeof workerRightFor>>) => boolean;
}

const POLL_MS = 100;
const throughJson = <T>(value: T) => JSON.parse(JSON.stringify(value ?? null)) as T;

export class SimNodeCalls implements NodeCalls {
  constructor(private readonly deps: SimNodeCallsDeps) {}

  async call<Name extends MethodName>(
    node: string,
    name: Name,
    parameters: ParametersOf<Name>,
    { data, onSent, signal }: CallOptions = {},
  ): Promise<ResultOf<Name>> {
    const { clock, caller, delayMs, connect, sizeOf, uploadMs, grants } = this.deps;
    const { callers, deadline, result } = methodNamed(name);
    const { method, path } = requestLineOf(name, parameters);
    await clock.sleep(delayMs(), signal);
    const connection = connect(node);
    if (!connection) throw new Error(`cannot connect to ${node}`);
    const right = caller.worker && workerRightFor(method, path);
    if (caller.worker && callers !== 'anyone' && !(right && grants?.(right)))
      throw refusalBy(node, name, 403, 'Forbidden');
    if (data && sizeOf) onSent?.(sizeOf(data));
    for (let leftMs = data ? (uploadMs?.() ?? 0) : 0; leftMs > 0; leftMs -= 1_000) {
      await clock.sleep(Math.min(leftMs, 1_000), signal);
      if (!connection.isOpen()) throw new Error(`lost the connection to ${node}`);
    }
    const closed = new AbortController();
    const call = { caller, data: data ?? Readable.from([]), signal: closed.signal };
    const answer = dispatch(connection.handlers, name, throughJson(parameters), call);
    let isAnswered = false;
    const note = () => (isAnswered = true);
    answer.then(note, note);
    const limitMs = deadline.answerMs ?? (deadline.heartbeatMs ? Infinity : deadline.silenceMs);
    try {
      for (let waitedMs = 0; waitedMs === 0 || !isAnswered; waitedMs += POLL_MS) {
        if (waitedMs >= limitMs) throw new Error(`node ${node} does not answer`);
        await clock.sleep(POLL_MS, signal);
        if (!connection.isOpen()) throw new Error(`lost the connection to ${node}`);
      }
    } finally {
      if (!isAnswered || result.stream === undefined) closed.abort();
    }
    const value = await answer.catch((error: unknown) => {
      const { status, message, code } = failureOf(name, error);
      throw refusalBy(node, name, status, message, code);
    });
    return (result.json ? throughJson(value) : (value ?? {})) as ResultOf<Name>;
  }
}
