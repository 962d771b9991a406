/**
 * The kubelet's HTTP endpoints: HTTPS on 10250 for the API server (logs, exec, attach, port-forward, pods, stats),
 * where every request passes `authorize`; and plain, read-only HTTP on 10255.
 */
import type { IncomingMessage, Server, ServerResponse } from 'node:http';
import type { ServerOptions } from 'node:https';
import type { AddressInfo } from 'node:net';
import type { Duplex, Writable } from 'node:stream';
import type { Cancel } from '../../../base/clock.js';
import type { Service } from '../../../base/lifecycle.js';
import { errorText, type Logger } from '../../../base/log.js';
import { parseRequestTarget } from '../../../platform/net/request-target.js';
import type { TlsRenewals } from '../../../base/tls.js';
import { httpListener, httpsListener, type Connection, type HttpHandler } from '../../../platform/net/listeners.js';
import { followRenewals } from '../../../platform/net/tls-renewals.js';
import { within, type Span, type Tracer } from '../../../base/tracing.js';
import type { Stored } from '../../../api/object.js';
import { PROJECT_LABEL } from '../../../api/skein/compose-labels.js';
import { signalNumberOf, AWAIT_ATTACH } from '../../../api/skein/docker-annotations.js';
import { Ledger, overBudgetText, type Budget } from '../../../api/skein/namespace-budget.js';
import { EXEC_AS, EXEC_SIGNAL, execAsRefusal } from '../../../api/skein/exec-as.js';
import { IMPORT_COMMAND, neverStarts } from '../../../api/storage/imports.js';
import type { Pod } from '../../../api/types/core-v1.js';
import { instancesOf, newestSandbox, podContainers, type Observed } from '../pod-model.js';
import { serveRemoteCommand, type RemoteStreams } from '../streaming/remote-command.js';
import { servePortForward } from '../streaming/port-forward.js';
import { NO_SUCH_METHOD } from '../../../client/node-calls/calls.js';
import { attachFromLog, attachToContainer, attachToHeld } from './attach.js';
import { sendLogs } from './container-logs.js';
import { sendNodeView, type NodeViewDeps } from './node-views.js';
import type { FoundPod } from './pod-view.js';
import {
  EVERYTHING,
  holds,
  visibilityFor,
  visiblePods,
  visibleSummary,
  type ReadOnlyOptions,
} from './read-only-view.js';
import { StatsSummary, type SummaryDeps } from './summary.js';
import { sendSystemLog } from './system-logs.js';

const STREAM_BUDGET: Budget = { name: 'exec, attach and port-forward connections to this node', limit: 1_000 };

export interface KubeletServerDeps extends NodeViewDeps, Pick<SummaryDeps, 'root' | 'volumeUse'> {
  readonly log: Logger;
  /** Goes on with the traces of API servers. */
  readonly tracer?: Tracer;
  /** cAdvisor's machine facts, for `/spec`. */
  readonly machineSpec?: () => Promise<object>;
  /** Carries out the import command for a pod that never starts. */
  readonly importFiles?: (pod: Stored<Pod>, request: string, streams: RemoteStreams) => Promise<void>;
}

/**
 * Answers a request it knows; false leaves it to others. Callers are authorized for `nodes/proxy`, and `request.url` is
 * normalized.
 */
export type ExtraHandler = (request: IncomingMessage, response: ServerResponse) => boolean;

export interface KubeletServerOptions extends ReadOnlyOptions {
  readonly host: string;
  /** 10250; 0 for any. */
  readonly port: number;
  /** Key, certificate and the CA of clients. */
  readonly tls: Pick<ServerOptions, 'key' | 'cert' | 'ca' | 'requestCert' | 'rejectUnauthorized' | 'SNICallback'>;
  /** Tells of certificates that take the place of `tls`. */
  readonly renewals?: TlsRenewals;
  /**
   * Whether the caller may use this subresource of the Node: false when unauthenticated (401), a text when forbidden
   * (403).
   */
  readonly authorize: (request: IncomingMessage, subresource: string) => boolean | string | Promise<boolean | string>;
  /** Absent for none; 10255; 0 for any. */
  readonly readOnlyPort?: number;
  /** `host` if absent. */
  readonly readOnlyHost?: string;
  readonly extra?: readonly ExtraHandler[];
}

/** The header limit of one request, as upstream: the command of an exec is in its path. */
const MAX_HEADER_BYTES = 1024 * 1024;

/** Node's own timeout for a whole request is off, because it would cut long uploads of volumes: see `limitBodyTime`. */
const TIMEOUTS = { requestTimeout: 0, headersTimeout: 60_000 };
export const BODY_TIMEOUT_MS = 300_000;

/** The subresources by the first segment of a path. All other paths, and all upgrades, need `nodes/proxy`. */
const SUBRESOURCES: ReadonlyMap<string, string> = new Map([
  ['stats', 'stats'],
  ['metrics', 'metrics'],
  ['logs', 'log'],
  ['spec', 'spec'],
  ['pods', 'pods'],
  ['runningpods', 'pods'],
  ['configz', 'configz'],
  ['healthz', 'healthz'],
]);
const PROXY = 'proxy';
const subresourceOf = ({ pathname }: URL) => SUBRESOURCES.get(pathname.split('/', 2)[1] ?? '') ?? PROXY;

/**
 * Undefined for a malformed target. Rewrites `request.url`, so that no handler can read it differently than
 * authorization did.
 */
function normalizedUrl(request: IncomingMessage): URL | undefined {
  const url = parseRequestTarget(request.url);
  // A handler that parses the URL again would take `//` for the beginning of a host.
  if (!url || url.pathname.startsWith('//')) return undefined;
  try {
    if (decodeURIComponent(url.pathname).includes('\0')) return undefined;
  } catch {
    return undefined;
  }
  request.url = url.pathname + url.search;
  return url;
}

export class KubeletServer implements Service {
  readonly name = 'kubelet/server';
  private readonly servers: Server[] = [];
  private summary: StatsSummary | undefined;
  private readonly sockets = new Set<Duplex>();
  private readonly streams = new Ledger(STREAM_BUDGET);
  /** Authorized requests that an extra handler has taken. */
  private readonly transfers = new WeakSet<IncomingMessage>();
  private stopRenewals: () => void = () => undefined;

  constructor(
    private readonly deps: KubeletServerDeps,
    private readonly options: KubeletServerOptions,
  ) {}

  /** The ports in use: secure first. */
  get ports(): number[] {
    return this.servers.map((server) => (server.address() as AddressInfo | null)?.port ?? 0);
  }

  async start(): Promise<void> {
    const { host, port, tls, readOnlyPort, readOnlyHost = host } = this.options;
    const callers = {
      clock: this.deps.clock,
      namespaceAt: (address: string) => this.deps.pods.list().find((pod) => holds(pod, address))?.metadata.namespace,
    };
    const secure = httpsListener(
      { ...callers, name: 'kubelet' },
      { requestCert: true, rejectUnauthorized: false, maxHeaderSize: MAX_HEADER_BYTES, ...TIMEOUTS, ...tls },
      this.listener(true),
    );
    this.stopRenewals = followRenewals(secure, String(tls.ca ?? ''), this.options.renewals);
    secure.on('upgrade', (request: IncomingMessage, socket: Duplex, head: Buffer) => {
      socket.on('error', () => socket.destroy());
      this.upgrade(request, socket, head).catch(() => socket.destroy());
    });
    try {
      await this.listen(secure, port, host);
      if (readOnlyPort !== undefined)
        await this.listen(
          httpListener({ ...callers, name: 'kubelet-read-only' }, this.listener(false)),
          readOnlyPort,
          readOnlyHost,
        );
    } catch (error) {
      await this.stop();
      throw error;
    }
  }

  async stop(): Promise<void> {
    this.stopRenewals();
    for (const socket of this.sockets) socket.destroy();
    await Promise.all(
      this.servers.splice(0).map((server) => new Promise<void>((resolve) => server.close(() => resolve()))),
    );
  }

  private listen(server: Server, port: number, host: string): Promise<void> {
    this.servers.push(server);
    const track = (socket: Duplex) => {
      this.sockets.add(socket);
      socket.once('close', () => this.sockets.delete(socket));
    };
    server.on('connection', track);
    server.on('secureConnection', track);
    return new Promise((resolve, reject) => {
      // Stays for good: a failed accept (no file descriptors, say) concerns one connection only.
      server.on('error', reject);
      server.listen(port, host, resolve);
    });
  }

  private listener(secure: boolean): HttpHandler {
    return (request, response, connection) => {
      if (secure) this.limitBodyTime(request);
      this.answer(request, response, secure, connection).catch((error: unknown) => {
        this.deps.log.debug('kubelet request failed', { url: request.url, error: errorText(error) });
        if (response.headersSent) response.destroy();
        else text(response, 500, errorText(error));
      });
    };
  }

  /** A body must arrive within {@link BODY_TIMEOUT_MS}; that of a transfer must only make progress in that time. */
  private limitBodyTime(request: IncomingMessage): void {
    const { socket } = request;
    let cancel: Cancel;
    const wait = (bytes: number) => {
      cancel = this.deps.clock.timer(BODY_TIMEOUT_MS, () => {
        if (request.complete) return;
        if (this.transfers.has(request) && socket.bytesRead > bytes) wait(socket.bytesRead);
        else socket.destroy();
      });
    };
    wait(socket.bytesRead);
    request.once('close', () => cancel());
  }

  /**
   * Starts a span, for authorized requests only, so that other clients' traces cost nothing. It ends with the response.
   */
  private spanOf({ method, url = '/', headers: { traceparent } }: IncomingMessage, answer: Writable): Span | undefined {
    if (typeof traceparent !== 'string') return undefined;
    const [pathname = ''] = url.split('?', 1);
    const attributes = { 'url.path': pathname, 'k8s.node.name': this.deps.nodeName };
    const name = `${method} /${pathname.split('/')[1]}`;
    const span = this.deps.tracer?.begin(name, { traceparent, trusted: true, kind: 'server', attributes });
    answer.once('close', () => span?.end());
    return span;
  }

  private async answer(
    request: IncomingMessage,
    response: ServerResponse,
    secure: boolean,
    connection: Connection,
  ): Promise<void> {
    const url = normalizedUrl(request);
    if (!url) return text(response, 400, 'malformed path\n');
    if (url.pathname === '/healthz') return text(response, 200, 'ok');
    const allowed = !secure || (await this.options.authorize(request, subresourceOf(url)));
    if (allowed !== true) {
      return allowed === false ? text(response, 401, 'Unauthorized') : text(response, 403, allowed);
    }
    const show = () => this.show(url, request, response, secure, connection);
    if (!secure) return show();
    // The turn has ended during the authorization.
    return connection.run(() => (request.socket.destroyed ? undefined : within(this.spanOf(request, response), show)));
  }

  private async show(
    url: URL,
    request: IncomingMessage,
    response: ServerResponse,
    secure: boolean,
    connection: Connection,
  ): Promise<void> {
    const { pods } = this.deps;
    const visibility = secure ? EVERYTHING : visibilityFor(request.socket, pods.list(), this.options);
    if (url.pathname === '/pods' || url.pathname === '/pods/') {
      const items = visiblePods(pods.list(), visibility);
      return json(response, { kind: 'PodList', apiVersion: 'v1', metadata: {}, items });
    }
    if (url.pathname === '/stats/summary') {
      this.summary ??= new StatsSummary(this.deps);
      const summary = await this.summary.read(url.searchParams.get('only_cpu_and_memory') === 'true');
      return connection.run(() => json(response, visibleSummary(summary, visibility)));
    }
    if (url.pathname === '/spec' || url.pathname === '/spec/')
      return json(response, (await this.deps.machineSpec?.()) ?? {});
    if (secure && (await sendNodeView(url.pathname, response, this.deps))) return undefined;
    if (secure && /^\/logs(?:\/|$)/.test(url.pathname)) {
      return sendSystemLog(url.pathname, request.method, response);
    }
    const [kind, namespace = '', pod = '', container = ''] = url.pathname.split('/').slice(1).map(decodeURIComponent);
    if (secure && kind === 'containerLogs') {
      const found = pods.find(namespace, pod);
      if (!found) return text(response, 404, `pod "${pod}" does not exist\n`);
      return sendLogs(found, container, url.searchParams, response, this.deps);
    }
    const mayUseExtras = secure && subresourceOf(url) === PROXY;
    if (mayUseExtras && this.options.extra?.some((handler) => handler(request, response))) {
      this.transfers.add(request);
      return undefined;
    }
    return text(response, 404, NO_SUCH_METHOD);
  }

  private async upgrade(request: IncomingMessage, socket: Duplex, head: Buffer): Promise<void> {
    try {
      const url = normalizedUrl(request);
      if (!url) return refuse(socket, '400 Bad Request', 'malformed path');
      const allowed = await this.options.authorize(request, PROXY);
      if (allowed === false) return refuse(socket, '401 Unauthorized', 'Unauthorized');
      if (allowed !== true) return refuse(socket, '403 Forbidden', allowed);
      return await within(this.spanOf(request, socket), () => this.connect(url, request, socket, head));
    } catch (error) {
      return refuse(socket, '500 Internal Server Error', errorText(error));
    }
  }

  private async connect(url: URL, request: IncomingMessage, socket: Duplex, head: Buffer): Promise<void> {
    const [kind, namespace = '', name = '', third = '', fourth] = url.pathname
      .split('/')
      .slice(1)
      .map(decodeURIComponent);
    const { pods } = this.deps;
    let found = pods.find(namespace, name);
    if (!found) return refuse(socket, '404 Not Found', `pod does not exist`);
    // The close of a socket that is gone would never be heard of.
    if (socket.destroyed) return undefined;
    if (!this.streams.charge(namespace, 1)) {
      return refuse(socket, '429 Too Many Requests', `the connection is refused: ${overBudgetText(STREAM_BUDGET)}`);
    }
    socket.once('close', () => this.streams.refund(namespace, 1));
    if (kind !== 'exec' && kind !== 'attach' && kind !== 'portForward')
      return refuse(socket, '404 Not Found', 'not found');
    const woken = pods.keepAwake?.(found.pod.metadata.uid, kind === 'portForward' ? 'port-forward' : kind);
    if (woken) {
      socket.once('close', () => void woken.then((release) => release()));
      await woken;
      if (socket.destroyed) return undefined;
      found = pods.find(namespace, name) ?? found;
    }
    if (kind === 'portForward') return this.portForward(request, socket, head, found.observed);
    // `/exec/{namespace}/{pod}/{uid}/{container}` is known too.
    return this.command(request, socket, head, kind, found, fourth ?? third, url.searchParams);
  }

  private portForward(request: IncomingMessage, socket: Duplex, head: Buffer, observed: Observed): void {
    const sandbox = newestSandbox(observed);
    if (!sandbox || sandbox.state !== 'ready') return refuse(socket, '500 Internal Server Error', 'pod is not running');
    return servePortForward(
      request,
      socket,
      head,
      (port) => this.deps.runtime.portForward(sandbox.id, port),
      this.deps.clock,
    );
  }

  private command(
    request: IncomingMessage,
    socket: Duplex,
    head: Buffer,
    kind: 'exec' | 'attach',
    { pod, observed, held }: FoundPod,
    name: string,
    query: URLSearchParams,
  ): void {
    const { importFiles, clock } = this.deps;
    const [program, argument = '', ...rest] = query.getAll('command');
    if (kind === 'exec' && program === IMPORT_COMMAND && neverStarts(pod) && importFiles) {
      const channels = { stdin: true, stdout: true, stderr: false, tty: false };
      const run = (streams: RemoteStreams) => importFiles(pod, argument, streams).then(() => 0);
      return serveRemoteCommand(request, socket, head, channels, run, clock);
    }
    const [container] = instancesOf(observed, name);
    const spec = podContainers(pod).find((one) => one.spec.name === name)?.spec;
    const isFromStart = kind === 'attach' && pod.metadata.annotations?.[AWAIT_ATTACH] === 'true';
    const early = isFromStart && held?.name === name ? held : undefined;
    const isThere = container?.state === 'running' || (isFromStart && container?.state === 'exited');
    const id = early?.id ?? (isThere ? container.id : undefined);
    if (id === undefined) return refuse(socket, '500 Internal Server Error', `container not found ("${name}")`);
    const flag = (...names: string[]) => names.some((one) => ['1', 'true'].includes(query.get(one) ?? ''));
    const tty = kind === 'attach' ? (spec?.tty ?? flag('tty')) : flag('tty');
    const options = {
      stdin: flag('input', 'stdin'),
      stdout: flag('output', 'stdout'),
      stderr: flag('error', 'stderr') && !tty,
      tty,
    };
    const { runtime } = this.deps;
    if (kind === 'exec' && program === EXEC_SIGNAL && pod.metadata.labels?.[PROJECT_LABEL] !== undefined) {
      const [signal, send] = [signalNumberOf(argument), runtime.signalContainer?.bind(runtime)];
      if (!send) return refuse(socket, '400 Bad Request', `the runtime ${runtime.name} sends no signals`);
      if (!signal) return refuse(socket, '400 Bad Request', 'there is no such signal');
      return serveRemoteCommand(request, socket, head, options, () => send(id, signal).then(() => 0), clock);
    }
    const isAsUser = kind === 'exec' && program === EXEC_AS;
    const refusal = runtime.execsAsUser
      ? execAsRefusal(pod, spec)
      : `the runtime ${runtime.name} runs no command as another user`;
    if (isAsUser && refusal) return refuse(socket, '400 Bad Request', refusal);
    return serveRemoteCommand(
      request,
      socket,
      head,
      options,
      async (streams) => {
        const shared = { tty, ...streams };
        if (isAsUser) return runtime.exec(id, { command: rest, user: argument, ...shared });
        if (kind === 'exec') return runtime.exec(id, { command: query.getAll('command'), ...shared });
        if (early) await attachToHeld(runtime, early, shared);
        else if (isFromStart) await attachFromLog(runtime, id, shared);
        else if (container) await attachToContainer(this.deps, container, shared);
        return 0;
      },
      this.deps.clock,
    );
  }
}

function text(response: ServerResponse, status: number, body: string): void {
  response.writeHead(status, { 'Content-Type': 'text/plain; charset=utf-8' }).end(body);
}

function json(response: ServerResponse, body: unknown): void {
  response.writeHead(200, { 'Content-Type': 'application/json' }).end(JSON.stringify(body));
}

function refuse(socket: Duplex, status: string, why: string): void {
  const body = Buffer.from(why);
  // A client that never closes its side must not keep the socket.
  socket.once('finish', () => socket.destroy());
  socket.end(
    `HTTP/1.1 ${status}\r\nConnection: close\r\nContent-Type: text/plain\r\nContent-Length: ${body.length}\r\n\r\n${why}`,
  );
}
