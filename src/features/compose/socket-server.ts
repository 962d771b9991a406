/** The HTTP server behind one container's `docker.sock`. Its client gets a bounded share of the agent. */
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import type { Clock } from '../../base/clock.js';
import type { Container } from './containers.js';
import { API_VERSION, eventsBetween, failure, parseFilters, REFUSAL, replyTo } from './docker-api.js';
import type { Filters, Reply } from './docker-api.js';

export const LIMITS = { connections: 32, openRequests: 64, streams: 8, unreadBytes: 4 * 2 ** 20 };
/** After each answer, the server pauses for this many times as long as the answer took. */
const PAUSE_FACTOR = 9;
const MAX_PAUSE_MS = 1_000;

export class SocketServer {
  readonly server = createServer((request, response) => this.accept(request, response));
  private readonly open = new Set<ServerResponse>();
  /** Each stream of events, with the view that its client knows. */
  private readonly streams = new Map<ServerResponse, { filters: Filters; known: readonly Container[] }>();
  private listed: readonly Container[] | undefined;
  private turn = Promise.resolve();
  private waiting = 0;

  /** `view` is undefined while it is not known. An empty one would make a proxy drop its routes. */
  constructor(
    private readonly clock: Clock,
    private readonly view: () => readonly Container[] | undefined,
  ) {
    this.server.maxConnections = LIMITS.connections;
    // As in Docker, idle connections stay open. A failed accept costs one connection.
    this.server.keepAliveTimeout = 0;
    this.server.on('error', () => undefined);
    this.server.on('connection', (socket) =>
      socket.once('close', () => this.open.forEach((one) => one.req.socket === socket && this.forget(one))),
    );
  }

  /** Sends the events for what has changed. A client that falls behind is cut off, and lists again. */
  notify(): void {
    const now = this.streams.size > 0 ? this.view() : undefined;
    if (!now) return;
    for (const [response, stream] of this.streams) {
      const events = eventsBetween(stream.known, now, stream.filters, this.clock.nowMs());
      stream.known = now;
      if (events.length === 0) continue;
      if (this.isBacklogged()) response.destroy();
      else response.write(events.map((event) => `${JSON.stringify(event)}\n`).join(''));
    }
  }

  close(): void {
    this.server.close();
    this.server.closeAllConnections();
  }

  private isBacklogged(): boolean {
    return [...this.open].reduce((sum, { writableLength }) => sum + writableLength, 0) > LIMITS.unreadBytes;
  }

  private forget(response: ServerResponse): void {
    this.open.delete(response);
    this.streams.delete(response);
  }

  private accept(request: IncomingMessage, response: ServerResponse): void {
    if (Math.max(this.open.size, this.waiting) >= LIMITS.openRequests) return void request.socket.destroy();
    this.open.add(response.once('close', () => this.forget(response)));
    this.waiting++;
    this.turn = this.turn.then(() => this.serve(request, response)).catch(() => void request.socket.destroy());
  }

  private async serve(request: IncomingMessage, response: ServerResponse): Promise<void> {
    this.waiting--;
    if (!this.open.has(response)) return;
    const beganMs = this.clock.monotonicMs();
    response.setHeader('Api-Version', API_VERSION).setHeader('Content-Type', 'application/json');
    const reply = this.answer(request, response);
    if (reply) {
      response.statusCode = reply.status;
      response.end(typeof reply.body === 'string' ? reply.body : JSON.stringify(reply.body));
    }
    await this.clock.sleep(Math.min(MAX_PAUSE_MS, 1 + PAUSE_FACTOR * (this.clock.monotonicMs() - beganMs)));
  }

  /** Undefined once a stream has begun. */
  private answer({ method, url = '' }: IncomingMessage, response: ServerResponse): Reply | undefined {
    if (method !== 'GET' && method !== 'HEAD') return REFUSAL;
    const [path = '', query] = url.replace(/^\/v[\d.]{1,8}(?=\/)/, '').split('?', 2);
    const filters = parseFilters(new URLSearchParams(query).get('filters'));
    if (!filters) return failure(400, 'invalid filter');
    if (this.isBacklogged()) return failure(429, 'earlier responses have not been read');
    const containers = this.view();
    if (!containers) return failure(503, 'the agent is starting');
    if (path === '/containers/json') this.listed = containers;
    if (path !== '/events') return replyTo(path, filters, containers);
    if (this.streams.size >= LIMITS.streams) return failure(429, 'too many streams of events');
    response.flushHeaders();
    // Proxies list first and subscribe afterwards, and would miss what has changed in between.
    this.streams.set(response, { filters, known: this.listed ?? containers });
    this.notify();
    return undefined;
  }
}
