/**
 * Snapshots on their way between machines: plain HTTPS between the node servers, with the machines' certificates.
 *
 * | request | answer |
 * |---|---|
 * | `GET /skein/v1/volumes/<name>` | the complete snapshots there, `["3.16"]` |
 * | `GET /skein/v1/volumes/<name>/<number>` | that snapshot |
 * | `GET /skein/v1/volumes/<name>/as/<other>` | the volume as it is now, as snapshot {@link ONLY} of `other` |
 * | `PUT /skein/v1/volumes/<name>/<number>` | 204 when it is complete and on disk; 409 when the machine writes to the volume itself; 507 when it has no room |
 */
import type { ClientRequest, IncomingMessage, ServerResponse } from 'node:http';
import type { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import type { Clock } from '../../../base/clock.js';
import { errorText, type Logger } from '../../../base/log.js';
import { PoolError } from '../pool/volume-pool.js';
import { paced } from './pace.js';
import { numberText, parseNumber, type SnapshotNumber } from './snapshot-number.js';

const PATH = '/skein/v1/volumes/';
const MAX_ANSWER_BYTES = 64 * 1024;
/** Each runs a `btrfs send`. A node provisions four volumes at a time. */
export const MAX_FETCHES_PER_WORKER = 8;

export interface Receiver {
  list(volume: string): Promise<readonly SnapshotNumber[]>;
  /** Throws {@link Refused} when nothing may come. */
  receive(volume: string, number: SnapshotNumber, content: Readable, isTrusted?: boolean): Promise<void>;
  /** Throws when there is none here. */
  read(volume: string, number: SnapshotNumber): Promise<Readable>;
  /** Throws {@link Refused} when this machine does not have the volume itself. */
  clone(volume: string, as: string): Promise<Readable>;
}

/** The number of a snapshot that is the only one of its name. */
export const ONLY: SnapshotNumber = Object.freeze({ term: 1, count: 1 });

export class Refused extends Error {
  readonly code = 'ERR_VOLUME_REFUSED';
}

const NO_ROOM = 507;
export const isNoRoom = (error: unknown): boolean => error instanceof PoolError && error.code === 'ERR_POOL_FULL';

export interface Workers {
  readonly clock: Clock;
  /** The name of the worker that asks; undefined for a peer. */
  readonly nameOf: (request: IncomingMessage) => string | undefined;
}

/** Answers requests for {@link PATH}; false leaves others alone. Only for callers that were authorized. */
export function transferHandler(receiver: Receiver, log: Logger, workers?: Workers) {
  const fetches = new Set<{ readonly worker: string }>();

  async function serve(open: () => Promise<Readable>, response: ServerResponse, worker: string | undefined) {
    if (!workers || worker === undefined) return pipeline(await open(), response);
    if ([...fetches].filter((one) => one.worker === worker).length >= MAX_FETCHES_PER_WORKER)
      throw new Refused(`${worker} is fetching ${MAX_FETCHES_PER_WORKER} volumes already`);
    const fetch = { worker };
    fetches.add(fetch);
    try {
      await pipeline(await open(), paced(workers.clock), response);
    } finally {
      fetches.delete(fetch);
    }
  }

  async function answer(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const [volume = '', text, other] = (request.url ?? '').slice(PATH.length).split('/');
    const [number, worker] = [parseNumber(text), workers?.nameOf(request)];
    if (request.method === 'GET' && text === undefined) {
      response.end(JSON.stringify((await receiver.list(volume)).map(numberText)));
    } else if (request.method === 'GET' && (number || (text === 'as' && other))) {
      await serve(
        () => (number ? receiver.read(volume, number) : receiver.clone(volume, other ?? '')),
        response,
        worker,
      );
    } else if (request.method === 'PUT' && number) {
      await receiver.receive(volume, number, request, worker === undefined);
      response.writeHead(204).end();
    } else response.writeHead(400).end();
  }

  return (request: IncomingMessage, response: ServerResponse): boolean => {
    if (!request.url?.startsWith(PATH)) return false;
    answer(request, response).catch((error: unknown) => {
      log.warn('volume transfer failed', { url: request.url, error: errorText(error) });
      if (response.headersSent) response.destroy();
      else
        response
          .writeHead(error instanceof Refused ? 409 : isNoRoom(error) ? NO_ROOM : 500, { connection: 'close' })
          .end(errorText(error));
    });
    return true;
  };
}

/** Begins a request to a node's server. */
export type NodeRequest = (node: string, method: string, path: string, signal?: AbortSignal) => ClientRequest;

/** How snapshots reach other machines. */
export interface CopyTransport {
  list(node: string, volume: string, signal: AbortSignal): Promise<SnapshotNumber[]>;
  /** Resolves with the number of bytes when the other machine has all of it. */
  send(node: string, volume: string, number: SnapshotNumber, content: Readable, signal: AbortSignal): Promise<number>;
  fetch(node: string, volume: string, number: SnapshotNumber): Promise<Readable>;
}

export const httpTransport = (request: NodeRequest): CopyTransport => ({
  list: (node, volume, signal) => listAt(request, node, volume, signal),
  send: (node, volume, number, content, signal) => sendTo(request, node, volume, number, content, signal),
  fetch: (node, volume, number) => fetchFrom(request, node, `${volume}/${numberText(number)}`),
});

export async function listAt(
  request: NodeRequest,
  node: string,
  volume: string,
  signal?: AbortSignal,
): Promise<SnapshotNumber[]> {
  const asked = request(node, 'GET', `${PATH}${volume}`, signal);
  const answered = responseOf(asked);
  asked.end();
  const parsed: unknown = JSON.parse(await textOf(await answered));
  return Array.isArray(parsed) ? parsed.flatMap((text) => parseNumber(String(text)) ?? []) : [];
}

/** Resolves with the number of bytes when the other machine has all of it. */
export async function sendTo(
  request: NodeRequest,
  node: string,
  volume: string,
  number: SnapshotNumber,
  content: Readable,
  signal?: AbortSignal,
): Promise<number> {
  let asked: ClientRequest;
  try {
    asked = request(node, 'PUT', `${PATH}${volume}/${numberText(number)}`, signal);
  } catch (error) {
    // `btrfs send` would wait for ever, and its snapshot could not be deleted.
    content.destroy();
    throw error;
  }
  const answered = responseOf(asked);
  let bytes = 0;
  content.on('data', (chunk: Buffer) => (bytes += chunk.length));
  // A refusal may come before everything was sent: it says more than the broken stream.
  const [sent, answer] = await Promise.allSettled([pipeline(content, asked), answered]);
  if (answer.status === 'rejected') throw sent.status === 'rejected' ? sent.reason : answer.reason;
  await textOf(answer.value);
  if (sent.status === 'rejected') throw sent.reason;
  return bytes;
}

/** Asks a machine for what {@link Receiver.read} or `clone` gives there. */
export async function fetchFrom(request: NodeRequest, node: string, path: string): Promise<IncomingMessage> {
  const asked = request(node, 'GET', `${PATH}${path}`);
  const answered = responseOf(asked);
  asked.end();
  const response = await answered;
  if (response.statusCode !== 200) await textOf(response);
  return response;
}

export const responseOf = (request: ClientRequest) =>
  new Promise<IncomingMessage>((resolve, reject) => {
    request.once('response', resolve);
    request.once('timeout', () => request.destroy(new Error('request timed out')));
    request.once('error', reject);
  });

export async function textOf(response: IncomingMessage): Promise<string> {
  let text = '';
  for await (const chunk of response) {
    text += String(chunk);
    if (text.length > MAX_ANSWER_BYTES) throw new Error('the answer is too long');
  }
  if (response.statusCode === NO_ROOM) throw new PoolError('ERR_POOL_FULL', text.slice(0, 300));
  if ((response.statusCode ?? 500) >= 300) throw new Error(`status ${response.statusCode}: ${text.slice(0, 300)}`);
  return text;
}
