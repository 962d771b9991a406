/**
 * Serves node methods over HTTP. The kubelet's server has authorized each request, and normalized its URL, before it
 * gets here.
 */
import type { IncomingMessage, ServerResponse } from 'node:http';
import { finished, PassThrough, type Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { ApiError, badRequest, internalError } from '../../api/errors.js';
import { MAX_JSON_BYTES, type Caller, type NodeDisk, type NodeMethod } from '../../api/node-calls/method.js';
import type { MethodName } from '../../api/node-calls/methods.js';
import { methodNamed, methodsAt, type Match, type Values } from '../../api/node-calls/routes.js';
import type { Cancel, Clock } from '../../base/clock.js';
import { isRecord } from '../../base/is-record.js';
import { errorText, type Logger } from '../../base/log.js';
import { ProgressMeter, type Gauge } from '../../base/progress.js';
import { dispatch, failureOf, NodeCallError, type NodeHandlers } from './calls.js';
import { ERROR_CODE, fromHeaders, PARAMETERS_LENGTH, readUpTo, toHeaders } from './wire.js';

export interface MethodServerDeps {
  readonly clock: Pick<Clock, 'timer' | 'interval'>;
  readonly log: Logger;
  readonly callerOf: (request: IncomingMessage) => Caller;
  readonly writeProgress?: (disk: NodeDisk) => Gauge;
}

/**
 * How long a refused upload is still read. Closing with unread input resets the connection, and the answer could be
 * lost.
 */
const LINGER_MS = 2_000;
/** TCP keepalive ends the duplex calls of a machine that has lost power. */
const KEEPALIVE_MS = 60_000;

/** The returned function answers a request, or returns false if no handler has its path. */
export function methodServer(deps: MethodServerDeps, handlers: NodeHandlers) {
  return (request: IncomingMessage, response: ServerResponse): boolean => {
    const served = methodsAt(request.url).filter(({ name }) => handlers[name]);
    if (served.length === 0) return false;
    const match = served.find(({ verb }) => verb === request.method);
    if (!match) response.writeHead(405, { allow: served.map(({ verb }) => verb).join(', ') }).end();
    else {
      answer(deps, handlers, match, request, response)
        .catch((error: unknown) => fail(deps, match.name, error, request, response))
        .catch(() => response.destroy());
    }
    return true;
  };
}

async function answer(
  deps: MethodServerDeps,
  handlers: NodeHandlers,
  { name, values }: Match,
  request: IncomingMessage,
  response: ServerResponse,
): Promise<void> {
  const method = methodNamed(name);
  const closed = new AbortController();
  // Unlike a listener, this also notices a caller that left while it was being authorized.
  finished(response, () => closed.abort());
  const caller = deps.callerOf(request);
  const parameters = { ...(await bodyOf(request, method)), ...fromHeaders(method.headers, request.headers), ...values };
  const data = method.body === 'duplex' ? request : detached(request);
  const cancel = breakSilence(deps, method, response);
  const result = await dispatch(handlers, name, parameters, { caller, data, signal: closed.signal }).finally(cancel);

  const { status = 200, json, stream, headers } = method.result;
  const type = json ? 'application/json' : stream;
  const fields = (result ?? {}) as Values;
  if (!response.headersSent)
    response.writeHead(status, toHeaders({ ...headers, type: 'content-type' }, { ...fields, type }));
  if (method.body === 'duplex') request.socket.setKeepAlive(true, KEEPALIVE_MS);
  else request.unpipe().resume();
  if (stream === undefined) return void response.end(json && JSON.stringify(result ?? null));
  // The first byte may take long, and the caller must know that it is worth waiting for.
  response.flushHeaders();
  await pipeline(fields['content'] as Readable, response);
}

/** Tells the caller that a handler is still at work. Status 102 resets the timeout of its socket. */
function breakSilence(
  { clock, writeProgress }: MethodServerDeps,
  { deadline: { heartbeatMs, silenceMs, waitsFor } }: NodeMethod,
  response: ServerResponse,
): Cancel | undefined {
  if (heartbeatMs !== undefined) return clock.interval(heartbeatMs, () => response.write('\n'));
  if (waitsFor === undefined || !writeProgress) return undefined;
  const meter = new ProgressMeter(writeProgress(waitsFor));
  const check = () => {
    if (response.destroyed) return;
    if (meter.read()) response.writeProcessing();
    cancel = clock.timer(silenceMs / 8, check);
  };
  let cancel = clock.timer(silenceMs / 8, check);
  return () => cancel();
}

/** Reads the parameters in the body, and leaves the data after them. */
async function bodyOf(request: IncomingMessage, { body, maxBytes = MAX_JSON_BYTES }: NodeMethod): Promise<Values> {
  if (body !== 'json' && body !== 'framed') return {};
  const length = body === 'json' ? undefined : Number(request.headers[PARAMETERS_LENGTH]);
  const malformed = new NodeCallError(400, `the parameters must be a JSON object of at most ${maxBytes} bytes`);
  if (length !== undefined && !(length > 0 && length <= maxBytes)) throw malformed;
  const read = await readUpTo(request, length ?? maxBytes + 1);
  if (length !== undefined && read.length > length) request.unshift(read.subarray(length));
  try {
    const value: unknown =
      (length ?? read.length) > maxBytes ? undefined : JSON.parse(read.toString('utf8', 0, length));
    if (isRecord(value)) return value;
  } catch {
    // The parser's message would quote the body, which can hold credentials.
  }
  throw malformed;
}

/** Returns the rest of the body as a stream that can be destroyed without closing the connection. */
function detached(request: IncomingMessage): Readable {
  // A handler that reads the data sees the error, also if it begins later.
  const data = new PassThrough().on('error', () => undefined);
  finished(request, (error) => error && data.destroy(error));
  return request.pipe(data);
}

function fail(
  { clock, log }: MethodServerDeps,
  name: MethodName,
  error: unknown,
  request: IncomingMessage,
  response: ServerResponse,
): void {
  const { status, message, code } = failureOf(name, error);
  const { errors, body } = methodNamed(name);
  const isExpected = status < 500 || body === 'duplex' || code === 'ERR_STREAM_PREMATURE_CLOSE';
  log[isExpected ? 'debug' : 'warn']('a call to this node failed', { url: request.url, error: errorText(error) });
  if (response.headersSent) return void response.destroy();
  const text = errors === 'Status' ? JSON.stringify(apiErrorOf(error).toStatus()) : message;
  response.writeHead(status, {
    'content-type': errors === 'Status' ? 'application/json' : 'text/plain; charset=utf-8',
    'content-length': Buffer.byteLength(text),
    [ERROR_CODE]: code,
    ...(body !== undefined && { connection: 'close' }),
  });
  response.write(text);
  const end = () => {
    if (!response.writableEnded) response.end();
  };
  response.once('close', clock.timer(LINGER_MS, end));
  finished(request.unpipe().resume(), end);
}

function apiErrorOf(error: unknown): ApiError {
  if (!(error instanceof NodeCallError)) return error instanceof ApiError ? error : internalError(error);
  return error.status === 403 ? new ApiError(403, 'Forbidden', error.message) : badRequest(error.message);
}
