/**
 * Where the API server listens: TLS with HTTP/2 and HTTP/1.1 on one port, as the client asks for by ALPN. Connections
 * that change their protocol (exec, attach, port-forward) come by HTTP/1.1. Limits of HTTP/2 are upstream's; floods of
 * reset streams and of control frames (CVE-2023-44487, CVE-2019-9512 and its like) end their connection by nghttp2's
 * own limits.
 */
import { createServer as createHttp, type Server } from 'node:http';
import { createSecureServer, type Http2SecureServer, type ServerHttp2Session } from 'node:http2';
import type { AddressInfo, Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import type { TLSSocket } from 'node:tls';
import type { Clock } from '../../../base/clock.js';
import type { Service } from '../../../base/lifecycle.js';
import { memoryBudget } from '../../../base/memory-budget.js';
import type { TlsMaterial, TlsRenewals } from '../../../base/tls.js';
import { ConnectionLimit } from '../../../platform/net/connection-limit.js';
import { followRenewals } from '../../../platform/net/tls-renewals.js';
import { LocalFanOut, sendWithin, type FanOut } from './fan-out.js';
import { FlushSchedule } from './flush-schedule.js';
import type { ApiRequest, ApiResponse } from './messages.js';

export interface ListenerOptions {
  /** 0 takes any free port. */
  readonly port: number;
  readonly host: string;
  /** PEM; absent: plain HTTP/1.1 (tests only). */
  readonly tls?: TlsMaterial;
  /** Tells of certificates that take the place of `tls`. */
  readonly renewals?: TlsRenewals;
  /** Bytes that may wait for one reader of shared frames before it is cut off. */
  readonly feedBytes: number;
  /** How long an HTTP/2 connection may have no stream before it is closed, in milliseconds; 90,000 by default. */
  readonly idleMs?: number;
  /** By default it follows from the machine's memory. */
  readonly maxConnections?: number;
}

/** A handler that throws ends its own request and nothing else. */
export interface ListenerHandlers {
  readonly request: (request: ApiRequest, response: ApiResponse) => void;
  readonly upgrade: (request: ApiRequest, socket: Duplex, head: Buffer) => void;
}

/** What takes requests in. */
export interface Front extends Service {
  /** Throws before it has started. */
  readonly address: AddressInfo;
  /** Makes what sends the same frames to several answers. */
  fanOut(): FanOut<ApiResponse>;
}

const KIB = 1024;
/** The header limit of one request. `kubectl exec` puts the whole command into the path. */
export const MAX_HEADER_BYTES = 1024 * KIB;

/**
 * The settings that upstream's server sends to its clients (`http2-max-streams-per-connection` is 100 by default
 * there).
 */
const SETTINGS = {
  maxConcurrentStreams: 100,
  // Most bodies fit into one frame and need no window update.
  initialWindowSize: 256 * KIB,
  maxFrameSize: 256 * KIB,
  maxHeaderListSize: MAX_HEADER_BYTES,
};
/** Bytes that all streams of a connection may have under way to the server. */
const CONNECTION_WINDOW = SETTINGS.maxConcurrentStreams * SETTINGS.initialWindowSize;
/** Upstream's time, too. */
const IDLE_MS = 90_000;
/**
 * The megabytes of a connection's in-flight responses at which its new streams are refused. The limit is large because
 * a list may be: each response is bounded where it is produced, and over HTTP/1.1 no client is refused for its unread
 * responses.
 */
const SESSION_MEMORY_MB = 4_096;

/** How long what has been answered may take to leave when the server stops, in milliseconds. */
const LEAVE_MS = 500;

/** Watches and uploads outlive any fixed request timeout; slow headers do not. */
const HTTP1 = {
  requestTimeout: 0,
  keepAliveTimeout: 120_000,
  requireHostHeader: true,
  maxHeaderSize: MAX_HEADER_BYTES,
};

/** An idle TLS connection takes tens of kilobytes. */
const connectionsFor = (memoryBytes: number) => Math.min(32_768, Math.max(4_096, memoryBytes / (256 * KIB)));

export class Listener implements Front {
  readonly name = 'apiserver-listener';
  private readonly sockets = new Set<Socket>();
  private readonly sessions = new Set<ServerHttp2Session>();
  private readonly flushes: FlushSchedule;
  private server: Server | Http2SecureServer | undefined;
  private stopRenewals: () => void = () => undefined;

  constructor(
    private readonly clock: Clock,
    private readonly options: ListenerOptions,
    private readonly handlers: ListenerHandlers,
  ) {
    this.flushes = new FlushSchedule(clock);
  }

  get address(): AddressInfo {
    const address = this.server?.address();
    if (typeof address !== 'object' || address === null) throw new Error('the API server is not listening');
    return address;
  }

  async start(): Promise<void> {
    const { tls, port, host } = this.options;
    const server: Server | Http2SecureServer = tls ? this.createSecure(tls) : createHttp();
    Object.assign(server, HTTP1);
    const { request, upgrade } = this.handlers;
    server.on('request', (incoming: ApiRequest, response: ApiResponse) => {
      try {
        request(incoming, response);
      } catch {
        response.destroy();
      }
    });
    server.on('upgrade', (incoming: ApiRequest, socket: Duplex, head: Buffer) => {
      // Node no longer listens for errors of a socket that it has handed over.
      socket.on('error', () => socket.destroy());
      try {
        upgrade(incoming, socket, head);
      } catch {
        socket.destroy();
      }
    });
    const limit = new ConnectionLimit(this.options.maxConnections ?? connectionsFor(memoryBudget()));
    server.on('connection', (socket: Socket) => {
      this.sockets.add(socket);
      socket.on('error', () => socket.destroy());
      socket.once('close', () => this.sockets.delete(socket));
      limit.admit(socket, () => socket.destroy());
    });
    await new Promise<void>((resolve, reject) => {
      // Stays for good: a failed accept (no file descriptors, say) concerns one connection only.
      server.on('error', reject);
      server.listen(port, host, resolve);
    });
    this.server = server;
  }

  fanOut(): FanOut<ApiResponse> {
    return new LocalFanOut(this.flushes, (response, frames, readers) =>
      sendWithin(response, frames, this.options.feedBytes, readers),
    );
  }

  /**
   * Stops accepting requests and notifies HTTP/2 clients (GOAWAY). Connections that are still open after a moment are
   * closed.
   */
  async stop(): Promise<void> {
    const { server } = this;
    if (!server) return;
    this.server = undefined;
    this.stopRenewals();
    const closed = new Promise<void>((resolve) => server.close(() => resolve()));
    for (const session of this.sessions) session.close();
    const cancel = this.clock.timer(LEAVE_MS, () => {
      for (const socket of this.sockets) socket.destroy();
    });
    await closed;
    cancel();
  }

  private createSecure(tls: TlsMaterial): Http2SecureServer {
    const server = createSecureServer({
      ...tls,
      requestCert: true,
      rejectUnauthorized: false,
      allowHTTP1: true,
      noDelay: true,
      settings: SETTINGS,
      maxSessionMemory: SESSION_MEMORY_MB,
    });
    server.on('tlsClientError', (_error: Error, socket: TLSSocket) => socket.destroy());
    server.on('session', (session: ServerHttp2Session) => this.follow(session));
    this.stopRenewals = followRenewals(server, tls.ca, this.options.renewals);
    return server;
  }

  private follow(session: ServerHttp2Session): void {
    this.sessions.add(session);
    session.once('close', () => this.sessions.delete(session));
    session.setLocalWindowSize(CONNECTION_WINDOW);
    const { idleMs = IDLE_MS } = this.options;
    // No GOAWAY: a client that does not read would never see it.
    const unused = () => this.clock.timer(idleMs, () => session.destroy());
    let streams = 0;
    let cancel = unused();
    session.on('stream', (stream) => {
      streams++;
      cancel();
      stream.once('close', () => {
        if (--streams === 0 && !session.destroyed) cancel = unused();
      });
    });
    session.once('close', () => cancel());
  }
}
