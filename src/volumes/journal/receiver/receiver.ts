/**
 * Takes the logs of the volumes that have their copy on this machine. It runs outside the agent, whose restart
 * therefore delays no fsync.
 *
 * Keys are only in memory, and no log is opened twice. So a log is sealed for good when it is closed, and also when
 * this process or its machine dies.
 */
import { once } from 'node:events';
import type { AddressInfo, Socket } from 'node:net';
import { createServer, type Server, type TLSSocket } from 'node:tls';
import type { Cancel, Clock } from '../../../base/clock.js';
import type { Random } from '../../../base/random.js';
import type { Endpoint, ReceiverMethods } from '../contracts.js';
import { frameAt, HEADER_BYTES, lengthOf, MAX_FRAME_BYTES, seedOf, wantsFlush } from '../log/frames.js';
import { LogWriter } from '../log/log-writer.js';
import { identityOf, makeAnswer, TLS_OPTIONS } from '../log/wire.js';

/** A writer that stays away for this long has gone on alone, or has lost its volume. */
const ABSENCE_MS = 60_000;
const HANDSHAKE_MS = 5_000;
/** A writer that hears nothing while a frame trickles in would dial again, and restart that frame. */
const HEARTBEAT_MS = 250;
const KEEP_ALIVE_MS = 10_000;
/** Connections that have yet to prove a key, from one address. */
const MAX_HANDSHAKES = 256;
const KEY_BYTES = 32;

interface Deps {
  readonly clock: Clock;
  readonly random: Random;
  readonly onChange: () => void;
}

class Intake {
  readonly writer: LogWriter;
  private socket: TLSSocket | undefined;
  private cancelAbsence: Cancel;
  private answeredMs = 0;

  constructor(
    private readonly clock: Clock,
    readonly terms: { directory: string; log: string; source: string; key: string },
    private readonly seal: () => void,
  ) {
    this.writer = new LogWriter(terms.directory, { onDurable: () => this.answer(), onError: seal });
    this.cancelAbsence = clock.timer(ABSENCE_MS, seal);
  }

  take(socket: TLSSocket): void {
    this.cancelAbsence();
    this.socket?.destroy();
    this.socket = socket;
    socket.setNoDelay(true).setKeepAlive(true, KEEP_ALIVE_MS);
    const seed = seedOf(this.terms.log);
    let [parts, bytes, needed] = [[] as Buffer[], 0, HEADER_BYTES];
    socket.on('data', (data: Buffer) => {
      parts.push(data);
      if (this.socket !== socket) return;
      if ((bytes += data.length) < needed) {
        if (this.clock.monotonicMs() - this.answeredMs >= HEARTBEAT_MS) this.answer();
        return;
      }
      let rest = parts.length > 1 ? Buffer.concat(parts) : data;
      let isFlushing = false;
      while (rest.length >= (needed = rest.length < HEADER_BYTES ? HEADER_BYTES : lengthOf(rest))) {
        const frame = frameAt(seed, rest, 0, this.writer.end);
        if (!frame) return this.seal();
        this.writer.append(frame);
        isFlushing ||= wantsFlush(frame);
        rest = rest.subarray(needed);
      }
      if (needed > MAX_FRAME_BYTES) return this.seal();
      [parts, bytes] = [rest.length > 0 ? [rest] : [], rest.length];
      if (isFlushing) this.writer.flush();
      else this.answer();
    });
    socket.on('close', () => {
      if (this.socket === socket) this.cancelAbsence = this.clock.timer(ABSENCE_MS, this.seal);
    });
    this.answer();
  }

  /** No fsync is acknowledged from the moment of this call. */
  close(): Promise<void> {
    this.cancelAbsence();
    this.socket?.destroy();
    this.socket = undefined;
    return this.writer.close();
  }

  private answer(): void {
    const { socket, writer } = this;
    this.answeredMs = this.clock.monotonicMs();
    // Each answer replaces those before it, and a writer that reads none dials again.
    if (socket && !socket.writableNeedDrain) socket.write(makeAnswer(writer.end, writer.durable));
  }
}

export class Receiver implements ReceiverMethods {
  /** By identity. */
  private readonly intakes = new Map<string, Intake>();
  private readonly servers = new Map<string, Promise<Server>>();
  private readonly claimed = new WeakMap<TLSSocket, string>();

  constructor(private readonly deps: Deps) {}

  get directories(): string[] {
    return [...this.intakes.values()].map(({ terms }) => terms.directory);
  }

  readonly open: ReceiverMethods['open'] = async ({ host, ...request }): Promise<Endpoint> => {
    const { clock, random } = this.deps;
    const { port } = (await this.serverAt(host)).address() as AddressInfo;
    const key = Buffer.from(random.bytes(KEY_BYTES)).toString('hex');
    const intake = new Intake(clock, { ...request, key }, () => void this.seal(request));
    this.intakes.set(identityOf(key), intake);
    await intake.writer.prepare().catch(async (error: unknown) => {
      await this.seal(request);
      throw error;
    });
    return { host, port, key };
  };

  readonly seal: ReceiverMethods['seal'] = async ({ directory }) => {
    const found = [...this.intakes].filter(([, { terms }]) => terms.directory === directory);
    for (const [identity] of found) this.intakes.delete(identity);
    await Promise.all(found.map(([, intake]) => intake.close()));
    this.deps.onChange();
  };

  private serverAt(host: string): Promise<Server> {
    const server = this.servers.get(host) ?? this.listen(host);
    this.servers.set(host, server);
    return server.catch((error: unknown) => {
      this.servers.delete(host);
      throw error;
    });
  }

  private async listen(host: string): Promise<Server> {
    const pskCallback = (socket: TLSSocket, identity: string) => {
      const key = this.intakes.get(identity)?.terms.key;
      this.claimed.set(socket, identity);
      return key === undefined ? null : Buffer.from(key, 'hex');
    };
    const server = createServer({ ...TLS_OPTIONS, handshakeTimeout: HANDSHAKE_MS, pskCallback }, (socket) => {
      const intake = this.intakes.get(this.claimed.get(socket.on('error', () => undefined)) ?? '');
      if (intake) intake.take(socket);
      else socket.destroy();
    });
    const connections = new Map<string, number>();
    // Pods can reach this address too.
    server.prependListener('connection', (socket: Socket) => {
      const from = socket.remoteAddress ?? '';
      const logs = [...this.intakes.values()].filter(({ terms }) => terms.source === from).length;
      const count = (connections.get(from) ?? 0) + 1;
      if (logs === 0 || count > logs + MAX_HANDSHAKES) return void socket.resetAndDestroy();
      connections.set(from, count);
      socket.once('close', () => connections.set(from, (connections.get(from) ?? 1) - 1));
    });
    server.on('tlsClientError', (_, socket) => socket.destroy());
    await once(server.listen(0, host), 'listening');
    // A failed accept concerns one connection only.
    return server.on('error', () => undefined);
  }
}
