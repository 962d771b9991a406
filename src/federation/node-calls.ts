/**
 * Calls from a peer to a node's kubelet port, which only peers and administrators may use: `POST PATH/OPERATION`. The body is the parameters as
 * JSON, whose length is in a header, and then any data. The response is JSON or data; a failure is a 500 with its text.
 */
import type { IncomingMessage, ServerResponse } from 'node:http';
import { PassThrough, Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { errorText } from '../base/log.js';
import type { NodeRequest } from '../node/volumes/replicated/transfer.js';

const MAX_PARAMETER_BYTES = 1024 * 1024;
const MAX_ANSWER_BYTES = 1024 * 1024;
const PARAMETERS_LENGTH = 'skein-parameters-length';

const ERROR_CODE = 'skein-error-code';

/** The node has answered with a failure. */
export class NodeCallError extends Error {
  constructor(
    /** Of the error on the node. */
    readonly code: string,
    message: string,
  ) {
    super(message);
  }
}

export type NodeOperation = (parameters: never, data: Readable) => Promise<unknown>;

/** Never rejects. */
export async function serveCall(
  operation: NodeOperation | undefined,
  request: IncomingMessage,
  response: ServerResponse,
): Promise<void> {
  try {
    if (!operation || request.method !== 'POST') return void response.writeHead(404).end('no such operation');
    const result = await operation((await parametersOf(request)) as never, dataOf(request));
    if (result instanceof Readable) await pipeline(result, response);
    else response.end(JSON.stringify(result ?? null));
  } catch (error) {
    if (response.headersSent) response.destroy();
    else {
      const code = (error as NodeJS.ErrnoException).code ?? 'ERR_NODE';
      response.writeHead(500, { [ERROR_CODE]: code }).end(error instanceof Error ? error.message : errorText(error));
      // The caller stops sending when it has the answer. Closing earlier could lose that.
      request.unpipe().resume();
    }
  }
}

async function parametersOf(request: IncomingMessage): Promise<unknown> {
  const length = Number(request.headers[PARAMETERS_LENGTH]);
  if (!(length > 0 && length <= MAX_PARAMETER_BYTES)) throw new Error('the parameters are missing or too long');
  let read = Buffer.alloc(0);
  for await (const chunk of request.iterator({ destroyOnReturn: false }) as AsyncIterable<Buffer>) {
    read = Buffer.concat([read, chunk]);
    if (read.length >= length) break;
  }
  if (read.length > length) request.unshift(read.subarray(length));
  return JSON.parse(read.toString('utf8', 0, length));
}

/** Destroying it leaves the connection open, so that the reason still reaches the caller. */
function dataOf(request: IncomingMessage): Readable {
  // An operation that reads the data sees the error, also if it begins later.
  const data = new PassThrough().on('error', () => undefined);
  return request.on('error', (error) => data.destroy(error)).pipe(data);
}

export interface NodeCall {
  readonly node: string;
  readonly path: string;
  readonly parameters: unknown;
  /** Destroyed when the call has ended. */
  readonly data?: Readable | undefined;
  readonly signal?: AbortSignal | undefined;
}

/** Resolves with the response once the node has accepted the call. */
export async function openCall(
  request: NodeRequest,
  { node, path, parameters, data, signal }: NodeCall,
): Promise<IncomingMessage> {
  try {
    const head = Buffer.from(JSON.stringify(parameters));
    const asked = request(node, 'POST', path, signal).setHeader(PARAMETERS_LENGTH, head.length);
    const response = await new Promise<IncomingMessage>((resolve, reject) => {
      asked.on('response', resolve).on('error', reject);
      asked.on('timeout', () => asked.destroy(new Error(`node ${node} does not answer`)));
      asked.write(head);
      if (data) data.on('error', (error) => asked.destroy(error)).pipe(asked);
      else asked.end();
    });
    if (response.statusCode === 200) return response;
    const text = (await textOf(response)).slice(0, 500);
    if (data) asked.destroy();
    const why = response.statusCode === 404 ? 'its agent needs a newer release' : text;
    throw new NodeCallError(String(response.headers[ERROR_CODE] ?? 'ERR_NODE'), `node ${node}: ${why}`);
  } finally {
    data?.destroy();
  }
}

export const callNode = async <T>(request: NodeRequest, call: NodeCall): Promise<T> =>
  JSON.parse(await textOf(await openCall(request, call))) as T;

async function textOf(response: IncomingMessage): Promise<string> {
  let text = '';
  for await (const chunk of response.setEncoding('utf8')) {
    text += String(chunk);
    if (text.length > MAX_ANSWER_BYTES) throw new Error('the answer is too long');
  }
  return text;
}
