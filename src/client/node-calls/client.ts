/**
 * The client of all node methods. It owns the connection, the deadlines, backpressure and the decoding of errors. It
 * never retries.
 */
import type { Agent, ClientRequest, IncomingMessage, RequestOptions } from 'node:http';
import { finished, type Readable } from 'node:stream';
import { validate } from 'zod/mini';
import { MAX_JSON_BYTES, type NodeMethod } from '../../api/node-calls/method.js';
import type { MethodName } from '../../api/node-calls/methods.js';
import { methodNamed, requestLineOf, type Values } from '../../api/node-calls/routes.js';
import type { Cancel, Clock } from '../../base/clock.js';
import { refusalBy, type CallOptions, type NodeCalls, type ParametersOf, type ResultOf } from './calls.js';
import { ERROR_CODE, fromHeaders, PARAMETERS_LENGTH, readUpTo, toHeaders } from './wire.js';

/** Begins a request to a node's kubelet port. Throws if the node has no known address. */
export type Connect = (node: string, options: RequestOptions) => ClientRequest;

const MAX_REFUSAL_BYTES = 4_096;

export class NodeClient implements NodeCalls {
  constructor(
    private readonly clock: Pick<Clock, 'timer'>,
    private readonly connect: Connect,
    private readonly pool?: Agent,
  ) {}

  async call<Name extends MethodName>(
    node: string,
    name: Name,
    parameters: ParametersOf<Name>,
    options: CallOptions = {},
  ): Promise<ResultOf<Name>> {
    const method = methodNamed(name);
    const { data } = options;
    let request: ClientRequest | undefined;
    try {
      request = this.send(node, name, parameters, options);
      const response = await this.responseTo(request, node, method);
      const { statusCode = 500, headers } = response;
      if (statusCode >= 300) {
        const text = String(await readUpTo(response, MAX_REFUSAL_BYTES));
        throw refusalBy(node, name, statusCode, text, headers[ERROR_CODE]?.toString());
      }
      if (data && method.body !== 'duplex') await restOf(data);
      return (await resultOf(response, node, method)) as ResultOf<Name>;
    } catch (error) {
      request?.destroy();
      // A program that produces the data would otherwise wait for ever.
      data?.destroy();
      throw error;
    }
  }

  private send(node: string, name: MethodName, values: Values, { data, onSent, signal }: CallOptions): ClientRequest {
    const { body, headers, deadline, ownConnection, keepsConnection } = methodNamed(name);
    const json = body === 'json' || body === 'framed' ? Buffer.from(JSON.stringify(values)) : undefined;
    const request = this.connect(node, {
      ...requestLineOf(name, values),
      headers: { ...toHeaders(headers, values), ...(body === 'framed' && { [PARAMETERS_LENGTH]: json?.length }) },
      timeout: deadline.silenceMs,
      ...(signal && { signal }),
      ...(ownConnection && { agent: false }),
      ...(keepsConnection && { agent: this.pool }),
    });
    if (!data) return request.end(json);
    if (json) request.write(json);
    if (body === 'duplex') {
      request.setNoDelay(true);
      request.flushHeaders();
    }
    finished(data, { writable: false }, (error) => error && request.destroy(error));
    data.pipe(request.once('close', () => data.destroy()));
    if (onSent) data.on('data', (chunk: Buffer) => onSent(chunk.length));
    return request;
  }

  private responseTo(request: ClientRequest, node: string, { deadline }: NodeMethod): Promise<IncomingMessage> {
    let response: IncomingMessage | undefined;
    const giveUp = () => {
      const error = new Error(`node ${node} does not answer`);
      response?.destroy(error);
      request.destroy(error);
    };
    let cancel: Cancel | undefined;
    const allow = (ms: number | undefined) => {
      cancel?.();
      cancel = ms === undefined ? undefined : this.clock.timer(ms, giveUp);
    };
    allow(deadline.answerMs);
    return new Promise((resolve, reject) => {
      request.on('error', reject).once('close', () => allow(undefined));
      request.on('timeout', () => response ?? giveUp());
      request.once('response', (begun) => {
        allow(deadline.firstByteMs);
        if (cancel) begun.socket.once('data', () => allow(undefined));
        // Whoever reads the response sees its error, also if the reading begins later.
        response = begun.on('error', () => undefined).on('timeout', () => cancel ?? giveUp());
        resolve(response);
      });
    });
  }
}

/**
 * A node may succeed before it has read the padding at the end of the data. Whether that still arrives does not matter.
 */
const restOf = (data: Readable) => new Promise((resolve) => finished(data, { writable: false }, resolve));

async function resultOf(response: IncomingMessage, node: string, method: NodeMethod): Promise<unknown> {
  const { result, deadline, maxBytes = MAX_JSON_BYTES } = method;
  const fields = fromHeaders(result.headers, response.headers);
  if (result.stream !== undefined) return { ...fields, content: response };
  const body = await readUpTo(response, maxBytes + 1, deadline.heartbeatMs !== undefined);
  if (body.length > maxBytes) throw new Error(`the answer of node ${node} is too long`);
  if (!result.json) return fields;
  const value: unknown = JSON.parse(String(body));
  if (!validate(result.json, value)) throw new Error(`the answer of node ${node} is malformed`);
  return value;
}
