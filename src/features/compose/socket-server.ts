/**
 * The HTTP server behind one container's `docker.sock`. It does one thing at a time, in its namespace's turns, and its
 * client gets a bounded share of the agent.
 */
import type { IncomingMessage, Server, ServerResponse } from 'node:http';
import { cpus, totalmem } from 'node:os';
import type { Clock } from '../../base/clock.js';
import { httpListener, type Connection } from '../../platform/net/listeners.js';
import type { Container } from './containers.js';
import {
  API_VERSION,
  containerNamed,
  eventsBetween,
  failure,
  noSuchContainer,
  parseFilters,
  REFUSAL,
  replyTo,
} from './docker-api.js';
import type { Filters, Reply } from './docker-api.js';
import type { Relay } from './relay.js';

export const LIMITS = { openRequests: 160, streams: 8, unreadBytes: 4 * 2 ** 20 };
/** After each answer and each round of events, the server pauses for this many times as long as that took. */
const PAUSE_FACTOR = 9;
const MAX_PAUSE_MS = 1_000;
/** The characters of events that are written in one turn, but for the last event. */
const PIECE_LENGTH = 32 * 1024;
const UNOBSERVED = failure(
  403,
  "logs and statistics need x-skein.observe on the mount of docker.sock, and x-skein.observers in the container's project",
);

interface Stream {
  readonly connection: Connection;
  readonly filters: Filters;
  /** The view that its client knows. */
  known: readonly Container[];
}

/** Returns an empty text at the end. */
function nextPiece(events: Iterator<object, void>): string {
  let piece = '';
  while (piece.length < PIECE_LENGTH) {
    const next = events.next();
    if (next.done) break;
    piece += `${JSON.stringify(next.value)}\n`;
  }
  return piece;
}

export class SocketServer {
  readonly server: Server;
  private readonly open = new Set<ServerResponse>();
  private readonly streams = new Map<ServerResponse, Stream>();
  /** The answers with logs or statistics, each with the service that it is about. */
  private readonly readings = new Map<ServerResponse, { readonly connection: Connection; readonly service: string }>();
  private readonly machine = { NCPU: cpus().length, MemTotal: totalmem() };
  private listed: readonly Container[] | undefined;
  private queue = Promise.resolve();
  private waiting = 0;
  private isRoundQueued = false;
  /** The time used since the last pause. */
  private usedMs = 0;

  /** `view` is undefined while it is not known. An empty one would make a proxy drop its routes. */
  constructor(
    private readonly clock: Clock,
    private readonly view: () => readonly Container[] | undefined,
    namespaceAt?: () => string | undefined,
    private readonly relay?: Relay,
  ) {
    this.server = httpListener({ name: 'docker-socket', clock, namespaceAt }, (...call) => this.accept(...call));
    // As in Docker, idle connections stay open.
    this.server.keepAliveTimeout = 0;
    this.server.on('connection', (socket) =>
      socket.once('close', () => this.open.forEach((one) => one.req.socket === socket && this.forget(one))),
    );
  }

  /** Sends the events for what has changed, soon. A client that falls behind is cut off, and lists again. */
  notify(): void {
    if (this.isRoundQueued || this.streams.size + this.readings.size === 0) return;
    this.isRoundQueued = true;
    this.enqueue(async () => {
      this.isRoundQueued = false;
      await this.endUnobserved();
      for (const [response, stream] of this.streams)
        await this.sendEvents(response, stream).catch(() => response.destroy());
    });
  }

  close(): void {
    this.server.close();
    this.server.closeAllConnections();
  }

  /** `task` must not reject. */
  private enqueue(task: () => Promise<unknown>): void {
    this.queue = this.queue.then(task).then(() => {
      const pauseMs = Math.min(MAX_PAUSE_MS, 1 + PAUSE_FACTOR * this.usedMs);
      this.usedMs = 0;
      return this.clock.sleep(pauseMs);
    });
  }

  private inTurn<T>(connection: Connection, work: () => T): Promise<T> {
    return connection.run(() => {
      const beganMs = this.clock.monotonicMs();
      const result = work();
      this.usedMs += this.clock.monotonicMs() - beganMs;
      return result;
    });
  }

  private async sendEvents(response: ServerResponse, stream: Stream): Promise<void> {
    const { connection, filters, known } = stream;
    const now = await this.inTurn(connection, this.view);
    if (!now || now === known) return;
    stream.known = now;
    const events = eventsBetween(known, now, filters, this.clock.nowMs());
    const step = () => {
      const piece = this.streams.has(response) ? nextPiece(events) : '';
      if (piece === '') return false;
      if (this.isBacklogged()) this.forget(response.destroy());
      else response.write(piece);
      return true;
    };
    while (await this.inTurn(connection, step));
  }

  /** A project that withdraws its consent also ends the readings that are under way. */
  private async endUnobserved(): Promise<void> {
    const [first] = this.readings.values();
    if (!first) return;
    const now = await this.inTurn(first.connection, this.view).catch(() => undefined);
    const observed = new Set(now?.map((one) => one.observed));
    for (const [response, { service }] of this.readings) if (!observed.has(service)) this.relay?.end(response);
  }

  /** Readings wait for their client, and so do not count. */
  private isBacklogged(): boolean {
    const answers = [...this.open].filter((one) => !this.readings.has(one));
    return answers.reduce((sum, { writableLength }) => sum + writableLength, 0) > LIMITS.unreadBytes;
  }

  private forget(response: ServerResponse): void {
    this.open.delete(response);
    this.streams.delete(response);
    if (this.readings.delete(response)) this.relay?.end(response);
  }

  private accept(request: IncomingMessage, response: ServerResponse, connection: Connection): void {
    if (Math.max(this.open.size, this.waiting) >= LIMITS.openRequests) return void request.socket.destroy();
    this.open.add(response.once('close', () => this.forget(response)));
    this.waiting++;
    this.enqueue(() => {
      this.waiting--;
      const serve = () => this.serve(request, response, connection);
      return this.inTurn(connection, serve).catch(() => request.socket.destroy());
    });
  }

  private serve(request: IncomingMessage, response: ServerResponse, connection: Connection): void {
    if (!this.open.has(response)) return;
    response
      .setHeader('Api-Version', API_VERSION)
      .setHeader('Ostype', 'linux')
      .setHeader('Content-Type', 'application/json');
    const reply = this.answer(request, response, connection);
    if (!reply) return;
    response.statusCode = reply.status;
    response.end(typeof reply.body === 'string' ? reply.body : JSON.stringify(reply.body));
  }

  /** Undefined once a stream has begun. */
  private answer(
    { method, url = '' }: IncomingMessage,
    response: ServerResponse,
    connection: Connection,
  ): Reply | undefined {
    if (method !== 'GET' && method !== 'HEAD') return REFUSAL;
    const [path = '', query = ''] = url.replace(/^\/v[\d.]{1,8}(?=\/)/, '').split('?', 2);
    const filters = parseFilters(new URLSearchParams(query).get('filters'));
    if (!filters) return failure(400, 'invalid filter');
    if (this.isBacklogged()) return failure(429, 'earlier responses have not been read');
    const containers = this.view();
    if (!containers) return failure(503, 'the agent is starting');
    if (path === '/containers/json') this.listed = containers;
    const [, key, topic] = /^\/containers\/([^/]+)\/(logs|stats)$/.exec(path) ?? [];
    if (key && topic && method === 'GET') {
      const found = containerNamed(key, containers);
      if (!found) return noSuchContainer(key);
      const { observed: service, node, pod, id, name } = found;
      if (!service || !node || !pod || !this.relay) return UNOBSERVED;
      this.readings.set(response, { connection, service });
      void this.relay.send(node, { service, topic, pod, id, name, query }, response, connection);
      return undefined;
    }
    if (path !== '/events') return replyTo(path, filters, containers, this.machine);
    if (this.streams.size >= LIMITS.streams) return failure(429, 'too many streams of events');
    response.flushHeaders();
    // Proxies list first and subscribe afterwards, and would miss what has changed in between.
    this.streams.set(response, { connection, filters, known: this.listed ?? containers });
    this.notify();
    return undefined;
  }
}
