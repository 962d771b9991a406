/** One link on this peer: its routes to the other cluster, the calls in both directions, and the heartbeat. */
import type { Duplex } from 'node:stream';
import { ApiError, serviceUnavailable, timeout } from '../../../api/errors.js';
import type { LinkSummary } from '../../../api/skein/links.js';
import { abortReason, type Clock } from '../../../base/clock.js';
import { isRecord } from '../../../base/is-record.js';
import { errorText, type Logger } from '../../../base/log.js';
import type { Random } from '../../../base/random.js';
import type { TlsMaterial } from '../../../base/tls.js';
import { relayStreams } from '../../../platform/net/relay.js';
import type { Administration } from './administration.js';
import { MAX_HEADER_BYTES, parseHeader, refuse, type CallHeader, type Handlers } from './calls.js';
import { parseDescription, updatedDescription, type Description } from './description.js';
import type { CallRelay } from './call-relay.js';
import { MAX_CALL_BYTES, type CallOptions, type Grants, type Link } from './link.js';
import { LinkMemory, type TotalMemory } from './memory.js';
import { checkReply, encodeMessage, plainText, readMessage, type Message } from './messages.js';
import type { LinkRecord } from './records.js';
import { Sessions } from './sessions.js';
import { UnlinkNotice } from './unlink-notice.js';

export const HELLO = 'link.v1.hello';
const CONNECTED_MS = 10_000;
const CALL_MS = 10_000;
/** The timeout for receiving an incoming call completely. */
const RECEIVE_MS = 60_000;
/** The memory that a message of an incoming call may take once it is parsed, with the work on it. */
const costOf = (bytes: number) => 2048 + 24 * bytes;
const MAX_ROUTES = 4;

export interface LinkedClusterDeps {
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Logger;
  readonly clusterId: string;
  readonly nodeName: string;
  readonly tls: () => TlsMaterial;
  readonly relay: CallRelay;
  readonly handlers: Handlers;
  readonly memory: TotalMemory;
  readonly administration: Pick<Administration, 'update'>;
  readonly onChange: () => void;
}

export class LinkedCluster implements Link {
  readonly sessions: Sessions;
  /** The other cluster's last description of itself. It is trusted once it has been written to the record. */
  heard: Description | undefined;
  private heardDigest = '';
  private contactMs: number | undefined;
  private readonly loadedMs: number;
  private isGreeting = false;
  private readonly memory: LinkMemory;
  private readonly notice: UnlinkNotice;
  private isStopped = false;
  /** Streams over the mesh, which no session's end would destroy. */
  private readonly relayed = new Set<Duplex>();

  constructor(
    private readonly deps: LinkedClusterDeps,
    public record: LinkRecord,
  ) {
    this.loadedMs = deps.clock.monotonicMs();
    this.memory = new LinkMemory(deps.memory);
    this.notice = new UnlinkNotice({
      log: deps.log,
      record: () => this.record,
      store: (unlinked) =>
        deps.administration.update(this.name, ({ remote }) =>
          remote.clusterId === this.clusterId ? { unlinked } : {},
        ),
    });
    this.sessions = new Sessions({
      ...deps,
      memory: this.memory,
      onUnlinked: () => this.notice.heard(),
      record: () => this.record,
      hasGateway: () => deps.relay.to(this.clusterId).length > 0,
      onStream: (stream) => void this.receive(stream),
      onHeard: () => this.contact(),
      onChange: () => {
        deps.onChange();
        void this.greet();
      },
    });
  }

  get name(): string {
    return this.record.name;
  }
  get clusterId(): string {
    return this.record.remote.clusterId;
  }
  get kind(): Link['kind'] {
    return this.record.remote.kind;
  }
  get offered(): readonly string[] {
    return this.isStopped ? [] : this.record.offered;
  }
  get accepted(): readonly string[] {
    return this.isStopped ? [] : this.record.accepted;
  }
  get remote(): Grants {
    const { offered, accepted } = this.description;
    return { offered, accepted };
  }
  get peers(): readonly string[] {
    return this.description.peers;
  }
  get isUnlinked(): boolean {
    return this.notice.isSet;
  }
  get description(): Description {
    return this.heard ?? this.record.remote;
  }

  silentMs(): number {
    return this.deps.clock.monotonicMs() - (this.contactMs ?? this.loadedMs);
  }

  isConnected(): boolean {
    return this.contactMs !== undefined && this.silentMs() < CONNECTED_MS && !this.isUnlinked;
  }

  summary(): LinkSummary {
    const { name, clusterId, kind, offered, accepted, remote, peers } = this;
    const { version, addresses } = this.description;
    const connected = this.isConnected();
    const { isUnlinked } = this;
    const problem = isUnlinked ? 'the other cluster has removed the link: remove it here too' : this.sessions.problem;
    return {
      name,
      clusterId,
      kind,
      connected,
      version,
      peers,
      addresses,
      offered,
      accepted,
      remote,
      ...(isUnlinked ? { unlinked: true } : {}),
      ...(this.contactMs === undefined ? {} : { silentSeconds: Math.floor(this.silentMs() / 1000) }),
      ...(connected || problem === undefined ? {} : { problem: plainText(problem, 512) }),
    };
  }

  update(record: LinkRecord): void {
    const before = this.record;
    this.record = record;
    if (before.remote.ca === record.remote.ca) return;
    // The description may have come from a holder of the key that is now dropped.
    this.heard = undefined;
    this.heardDigest = '';
    this.sessions.closeUntrusted();
  }

  heartbeat(): void {
    this.sessions.heartbeat();
    this.notice.heartbeat(!this.sessions.isEmpty);
    void this.greet();
  }

  /** With `isRemoved`, the other cluster is notified over the existing connections. */
  stop(isRemoved = false): void {
    this.isStopped = true;
    if (isRemoved) this.sessions.unlink();
    else this.sessions.stop();
    for (const stream of this.relayed) stream.destroy(new Error('the link was removed'));
  }

  async request(method: string, body: unknown, options: CallOptions = {}): Promise<unknown> {
    const { stream, reply } = await this.call('request', method, body, options);
    stream.end().resume();
    return reply['result'];
  }

  async openStream(method: string, parameters: unknown, options: CallOptions = {}): Promise<Duplex> {
    return (await this.call('stream', method, parameters, options)).stream;
  }

  /** A call that another peer of this cluster passes on. */
  takeRelayed({ direction, header: value }: Message, stream: Duplex): void {
    const header = parseHeader(isRecord(value) ? value : {});
    this.track(stream);
    if (direction === 'in') {
      this.contact();
      const reply = this.memory.hold(() => stream.destroy());
      stream.once('close', () => reply.release());
      return void this.serve(header, stream).then(() =>
        stream.destroyed ? reply.release() : reply.set(stream.writableLength),
      );
    }
    for (const multiplexer of this.sessions.ranked(header.to)) {
      const onward = multiplexer.open();
      if (!onward) continue;
      onward.write(encodeMessage(header));
      return void relayStreams(stream, onward);
    }
    // No reply: the caller takes every reply for a sign of life of the other cluster.
    stream.destroy();
  }

  /** Asks the other cluster for its description, which it sends only if it has changed. */
  async greet(): Promise<void> {
    if (this.isGreeting || this.routes({}).length === 0) return;
    this.isGreeting = true;
    try {
      const pinned = this.record.remote.ca;
      const reply = await this.request(HELLO, { known: this.heardDigest });
      if (!isRecord(reply) || pinned !== this.record.remote.ca) return;
      const description = parseDescription(reply['description']);
      if (!description) return;
      this.heard = updatedDescription(this.description, description);
      this.heardDigest = plainText(reply['digest'], 64);
      this.deps.onChange();
    } catch (error) {
      this.deps.log.debug('a heartbeat over a link failed', { link: this.name, error: errorText(error) });
    } finally {
      this.isGreeting = false;
    }
  }

  private contact(): void {
    const wasConnected = this.isConnected();
    this.contactMs = this.deps.clock.monotonicMs();
    if (!wasConnected) this.deps.onChange();
  }

  private track(stream: Duplex): Duplex {
    if (this.isStopped) return stream.destroy();
    this.relayed.add(stream);
    return stream.once('close', () => this.relayed.delete(stream));
  }

  /** Ways to open a stream that already carries the header: this peer's own connections, then those of other peers. */
  private routes(header: Partial<CallHeader>): (() => Promise<Duplex | undefined>)[] {
    if (this.isStopped) return [];
    const { relay } = this.deps;
    const { clusterId } = this;
    const direct = this.sessions.ranked(header.to).map((multiplexer) => () => {
      const stream = multiplexer.open();
      stream?.write(encodeMessage(header));
      return Promise.resolve(stream);
    });
    const relayed = relay
      .to(clusterId)
      .map((peer) => async () => this.track(await relay.open(peer, { clusterId, direction: 'out', header })));
    return [...direct.slice(0, MAX_ROUTES), ...relayed.slice(0, MAX_ROUTES)];
  }

  private async call(
    kind: CallHeader['kind'],
    method: string,
    body: unknown,
    { peer, timeoutMs = CALL_MS, signal }: CallOptions,
  ): Promise<{ readonly stream: Duplex; readonly reply: Message }> {
    signal?.throwIfAborted();
    const message = encodeMessage({ body }, MAX_CALL_BYTES);
    const state: { stream?: Duplex | undefined; failure?: Error } = {};
    let interrupt: (error: Error) => void = () => undefined;
    const interrupted = new Promise<never>((_resolve, reject) => (interrupt = reject));
    const end = (error: Error) => {
      state.failure = error;
      state.stream?.destroy();
      interrupt(error);
    };
    const onAbort = () => end(abortReason(signal as AbortSignal));
    signal?.addEventListener('abort', onAbort);
    const cancel = this.deps.clock.timer(timeoutMs, () =>
      end(timeout(`link ${this.name}: no reply to ${method} within ${timeoutMs} ms`)),
    );
    const tryRoutes = async () => {
      for (const open of this.routes({ kind, method, from: this.deps.nodeName, to: peer })) {
        const stream = (state.stream = await open().catch(() => undefined));
        try {
          if (state.failure) throw state.failure;
          if (!stream) continue;
          stream.write(message);
          const reply = await readMessage(stream);
          this.contact();
          return { stream, reply: checkReply(reply) };
        } catch (error) {
          stream?.destroy();
          if (state.failure || error instanceof ApiError) throw state.failure ?? error;
        }
      }
      throw serviceUnavailable(`link ${this.name}: ${peer ? `the peer ${peer} is not` : 'no peer is'} reachable`);
    };
    try {
      return await Promise.race([tryRoutes(), interrupted]);
    } finally {
      cancel();
      signal?.removeEventListener('abort', onAbort);
    }
  }

  /** A call that arrived on a connection of this peer. Never rejects. */
  private async receive(stream: Duplex): Promise<void> {
    const { relay, nodeName } = this.deps;
    try {
      await this.withMessage(stream, MAX_HEADER_BYTES, async (arrival) => {
        const header = parseHeader(await arrival);
        if (header.to === undefined || header.to === nodeName) return this.serve(header, stream);
        const peer = relay.peers().find(({ name }) => name === header.to);
        if (!peer) throw serviceUnavailable(`the peer ${header.to} is not reachable in its cluster`);
        void relayStreams(stream, await relay.open(peer, { clusterId: this.clusterId, direction: 'in', header }));
      });
    } catch (error) {
      if (error instanceof ApiError) refuse(stream, error);
      else stream.destroy();
    }
  }

  /** Never rejects. */
  private serve(header: CallHeader, stream: Duplex): Promise<void> {
    const { handlers } = this.deps;
    return this.withMessage(stream, MAX_CALL_BYTES, (arrival) => handlers.serve(this, header, stream, arrival));
  }

  /** Reads a message of an incoming call, which counts against the link's memory until `use` has finished. */
  private async withMessage(
    stream: Duplex,
    maxBytes: number,
    use: (arrival: Promise<Message>) => Promise<void>,
  ): Promise<void> {
    const cancel = this.deps.clock.timer(RECEIVE_MS, () => stream.destroy());
    let release: () => void = () => undefined;
    try {
      const reserve = (bytes: number) => void (release = this.memory.holdCall(costOf(bytes)));
      await use(readMessage(stream, maxBytes, reserve).finally(cancel));
    } finally {
      release();
    }
  }
}
