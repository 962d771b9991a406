/**
 * Manages all links on this peer: follows the stored records, accepts incoming connections, and runs the heartbeats.
 */
import { createHash } from 'node:crypto';
import type { Duplex } from 'node:stream';
import { ApiError } from '../../../api/errors.js';
import type { Cancel, Clock } from '../../../base/clock.js';
import { isRecord } from '../../../base/is-record.js';
import type { Service } from '../../../base/lifecycle.js';
import { errorText, type Logger } from '../../../base/log.js';
import type { Metrics } from '../../../base/metrics.js';
import type { Random } from '../../../base/random.js';
import type { TlsMaterial } from '../../../base/tls.js';
import { Administration } from './administration.js';
import { Handlers, refuse } from './calls.js';
import { MAX_ADDRESSES, type Description } from './description.js';
import { CallRelay, type LinkMesh } from './call-relay.js';
import { chooseVersion, HANDSHAKE_MS, MAX_GREETING_BYTES, secure, SWITCHING_PROTOCOLS, verified } from './handshake.js';
import type { Grants, Links, RequestHandler, StreamHandler } from './link.js';
import { HELLO, LinkedCluster } from './linked-cluster.js';
import { TotalMemory } from './memory.js';
import { encodeMessage, readMessage, type Message } from './messages.js';
import { linksIn, type RecordStore } from './records.js';

const HEARTBEAT_MS = 2_000;
/**
 * Connections that have not proven anything yet. Beyond this the oldest is closed, so that idle ones cannot keep others
 * out.
 */
const MAX_HANDSHAKES = 64;

export interface LinkManagerDeps {
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Logger;
  readonly metrics: Metrics;
  /** Started by the caller, before the manager. */
  readonly store: RecordStore;
  readonly mesh?: LinkMesh;
  readonly clusterId: string;
  readonly kind: Description['kind'];
  readonly nodeName: string;
  readonly version: string;
  /** Returns this peer's current certificate and its cluster's current CAs. */
  readonly tls: () => TlsMaterial;
  /** Where this cluster's API may be reached; with `first`, that `HOST[:PORT]` before the others. */
  readonly addresses: (first?: string) => readonly string[];
}

export class LinkManager implements Links, Service {
  readonly name = 'links';
  readonly clusterId: string;
  readonly administration: Administration;
  private links: LinkedCluster[] = [];
  private readonly handlers: Handlers;
  private readonly relay: CallRelay;
  private readonly memory = new TotalMemory();
  private readonly listeners = new Set<() => void>();
  private readonly handshakes = new Set<Duplex>();
  private cancels: Cancel[] = [];
  private isRunning = false;
  /** The state of which listeners were last notified. */
  private notifiedState: readonly unknown[] = [];
  private readonly connectedGauge;

  constructor(private readonly deps: LinkManagerDeps) {
    this.clusterId = deps.clusterId;
    this.handlers = new Handlers(deps.log);
    this.relay = new CallRelay(deps.mesh);
    this.administration = new Administration({ ...deps, describe: (grants) => this.describe(grants) });
    this.connectedGauge = deps.metrics.gauge('skein_link_connected', 'Whether a linked cluster answers', ['link']);
  }

  start(): Promise<void> {
    const { clock, store } = this.deps;
    this.isRunning = true;
    this.cancels = [
      this.handlers.onRequest(HELLO, ({ link }, body) => this.hello(link, body)),
      this.relay.listen((envelope, stream) => this.takeRelayed(envelope, stream)),
      this.relay.onChange(() => {
        for (const link of this.links) if (!link.isConnected()) void link.greet();
      }),
      clock.interval(HEARTBEAT_MS, () => {
        for (const link of this.links) link.heartbeat();
        this.changed();
      }),
    ];
    store.onChange(() => this.load());
    this.load();
    return Promise.resolve();
  }

  stop(): Promise<void> {
    this.isRunning = false;
    for (const cancel of this.cancels.splice(0)) cancel();
    for (const link of this.links) link.stop();
    for (const carrier of this.handshakes) carrier.destroy();
    return Promise.resolve();
  }

  list(): readonly LinkedCluster[] {
    return this.links;
  }

  get(name: string): LinkedCluster | undefined {
    return this.links.find((link) => link.name === name);
  }

  onChange(listener: () => void): () => void {
    this.listeners.add(listener);
    return () => this.listeners.delete(listener);
  }

  onRequest(method: string, handler: RequestHandler): () => void {
    return this.handlers.onRequest(method, handler);
  }

  onStream(method: string, handler: StreamHandler): () => void {
    return this.handlers.onStream(method, handler);
  }

  /** Lines for `skein status`. */
  warnings(): string[] {
    return this.links
      .filter((link) => link.isUnlinked || (!link.isConnected() && link.silentMs() > HANDSHAKE_MS))
      .map((link) => {
        const { problem } = link.summary();
        if (link.isUnlinked) return `link ${link.name}: ${problem}`;
        return `link ${link.name} has been silent for ${Math.round(link.silentMs() / 1000)} s${problem ? `: ${problem}` : ''}`;
      });
  }

  /** Takes a connection whose HTTP request asked for the upgrade. */
  accept(carrier: Duplex): void {
    carrier.on('error', () => carrier.destroy());
    if (!this.isRunning || carrier.destroyed) return void carrier.destroy();
    const [oldest] = this.handshakes;
    if (oldest && this.handshakes.size >= MAX_HANDSHAKES) {
      this.handshakes.delete(oldest);
      oldest.destroy();
    }
    const cancel = this.deps.clock.timer(HANDSHAKE_MS, () => carrier.destroy());
    const settled = () => {
      cancel();
      this.handshakes.delete(carrier);
    };
    this.handshakes.add(carrier.once('close', settled));
    carrier.write(SWITCHING_PROTOCOLS);
    this.shakeHands(carrier, settled).catch((error: unknown) => {
      this.deps.log.debug('a connection for a link was refused', { error: errorText(error) });
      carrier.destroy();
    });
  }

  private async shakeHands(carrier: Duplex, onSession: () => void): Promise<void> {
    const { tls } = this.deps;
    const greeting = await readMessage(carrier, MAX_GREETING_BYTES);
    let version, link;
    try {
      version = chooseVersion(greeting);
      link = greeting['redeem'] === true ? undefined : this.linkFor(greeting);
    } catch (error) {
      return refuse(carrier, error);
    }
    carrier.write(encodeMessage({ version, ...(link ? {} : { ca: tls().ca }) }));
    const pinned = link?.record.remote.ca;
    const socket = await secure(carrier, tls(), pinned);
    if (!link) {
      socket.write(encodeMessage({}));
      return this.administration.serveRedemption(socket);
    }
    const connection = verified(socket);
    if (pinned !== link.record.remote.ca) throw new Error('the pinned CA changed during the handshake');
    socket.write(encodeMessage({}));
    onSession();
    link.sessions.add(connection, false);
  }

  private linkFor({ from, to }: Message): LinkedCluster {
    if (to !== this.clusterId) throw new ApiError(404, 'NotFound', 'another cluster answers at this address');
    const link = this.links.find(({ clusterId }) => clusterId === from);
    if (!link) throw new ApiError(403, 'Forbidden', 'the other cluster has no link to this one');
    return link;
  }

  private takeRelayed(envelope: Message, stream: Duplex): void {
    const link = this.links.find(({ clusterId }) => clusterId === envelope['clusterId']);
    try {
      if (link) link.takeRelayed(envelope, stream);
      else stream.destroy();
    } catch {
      stream.destroy();
    }
  }

  private describe({ offered, accepted }: Grants): Description {
    const { clusterId, kind, version, nodeName, tls, addresses } = this.deps;
    const peers = [nodeName, ...this.relay.peers().map(({ name }) => name)].sort();
    const reachable = addresses().slice(0, MAX_ADDRESSES);
    return { clusterId, kind, version, ca: tls().ca, addresses: reachable, peers, offered, accepted };
  }

  private hello(grants: Grants, body: unknown): object {
    const description = this.describe(grants);
    const digest = createHash('sha256').update(JSON.stringify(description)).digest('base64url');
    return isRecord(body) && body['known'] === digest ? {} : { digest, description };
  }

  private load(): void {
    if (!this.isRunning) return;
    const before = this.links;
    const { relay, handlers, memory, administration } = this;
    const parts = { ...this.deps, relay, handlers, memory, administration, onChange: () => this.changed() };
    const wanted = linksIn(this.deps.store.cached()).map((record) => ({
      record,
      link:
        before.find(({ name, clusterId }) => name === record.name && clusterId === record.remote.clusterId) ??
        new LinkedCluster(parts, record),
    }));
    this.links = wanted.map(({ link }) => link);
    for (const link of before.filter((one) => !this.links.includes(one))) {
      // A merge after a partition can leave the link to the same cluster under another name.
      link.stop(!this.links.some(({ clusterId }) => clusterId === link.clusterId));
      this.connectedGauge.remove({ link: link.name });
    }
    for (const { link, record } of wanted) {
      link.update(record);
      link.sessions.dialIfDue();
      void link.greet();
    }
    this.changed();
  }

  private changed(): void {
    if (!this.isRunning) return;
    this.relay.announce(this.links.filter(({ sessions }) => !sessions.isEmpty).map(({ clusterId }) => clusterId));
    const state = this.links.flatMap((link) => [link.record, link.heard, link.isConnected(), link.isUnlinked]);
    if (state.length === this.notifiedState.length && state.every((item, i) => item === this.notifiedState[i])) return;
    this.notifiedState = state;
    for (const link of this.links) this.connectedGauge.set(Number(link.isConnected()), { link: link.name });
    for (const listener of this.listeners) {
      try {
        listener();
      } catch (error) {
        this.deps.log.error('a listener for links failed', { error: errorText(error) });
      }
    }
  }
}
