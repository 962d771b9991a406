/**
 * A worker's membership of its cluster, put together: the link to a peer, the mirror that it fills, and the client over
 * both.
 */
import type { Stored } from '../../../api/object.js';
import { groupResourceOf, LEASES, NODES } from '../../../api/resource.js';
import type { Node } from '../../../api/types/core-v1.js';
import { CA_ANNOTATION, MESH_ANNOTATION } from '../../../api/workers/nodes.js';
import type { Envelope, FeedInfo, FeedMessage } from '../../../api/workers/protocol.js';
import type { Cancel } from '../../../base/clock.js';
import { keyIdOf } from '../../../security/serviceaccounts/key-id.js';
import type { Service } from '../../../base/lifecycle.js';
import { safeSuffix, type Random } from '../../../base/random.js';
import { sameJson } from '../../../base/same-json.js';
import type { ControllerDeps } from '../../../client/controller.js';
import type { MachineInstance } from '../../../platform/host/machine-instance.js';
import { FORMATS } from '../../../api/formats.js';
import { WorkerCredentials } from './credentials.js';
import { Heartbeat } from './heartbeat.js';
import { issuerHashOf, type WorkerIdentity } from './identity.js';
import { claimIn, InstanceClaim } from './instance-claim.js';
import { Mirror } from './mirror.js';
import { PeerConnection } from './peer-connection.js';
import { reconnectSpreadMs } from './reconnect-spread.js';
import { WorkerClient, type WorkerClientDeps } from './worker-client.js';

export interface SessionDeps extends ControllerDeps, Pick<WorkerClientDeps, 'tokens'> {
  readonly random: Random;
  readonly save: (identity: WorkerIdentity) => Promise<void>;
  readonly onRemoved: () => void;
  /** This boot of the machine, and what to do when an older one runs with the same identity. */
  readonly instance?: MachineInstance & { readonly onDuplicate: () => void };
  readonly onEnvelope?: (envelope: Envelope) => void;
  /** Called when the peer in use, or its report on the peers, has changed. */
  readonly onPeers?: () => void;
}

export class WorkerSession {
  readonly mirror: Mirror;
  readonly link: PeerConnection;
  readonly client: WorkerClient;
  readonly credentials: WorkerCredentials;
  /** The services in start order. */
  readonly services: readonly Service[];
  /** The last that a peer sent. */
  info: FeedInfo | undefined;
  private readonly heartbeat: Heartbeat;
  private readonly firstSync = Promise.withResolvers<void>();
  private readonly keyListeners = new Set<() => void>();
  private observed: string | undefined;
  private tunnel: unknown;

  constructor(
    private readonly deps: SessionDeps,
    identity: WorkerIdentity,
    mirror = new Mirror(identity.nodeName),
  ) {
    const { nodeName } = identity;
    const credentials = new WorkerCredentials(
      { ...deps, connection: () => link.client('requests').connection },
      identity,
    );
    const link: PeerConnection = new PeerConnection({
      ...deps,
      tls: () => credentials.clientTls,
      servers: () => [...credentials.identity.servers, ...identity.joinedAt],
      hello: () => ({ digests: mirror.digests, formats: [FORMATS.oldest, FORMATS.newest] }),
      spreadMs: () => reconnectSpreadMs(mirror, this.info?.peers.length ?? 1),
      onMessage: (message) => this.receive(message),
      onSwitch: () => deps.onPeers?.(),
    });
    const client = new WorkerClient({
      ...deps,
      mirror,
      remote: ({ resource }) => link.client(resource === LEASES.resource ? 'leases' : 'requests'),
    });
    let issuer = issuerHashOf(identity);
    const claim = deps.instance && new InstanceClaim(deps.instance, safeSuffix(deps.random, 12));
    const annotations = () => ({
      [MESH_ANNOTATION]: JSON.stringify({ tunnel: this.tunnel, observed: this.observed, instance: claim?.own }),
      [CA_ANNOTATION]: issuer,
    });
    const isConnected = () => link.server !== undefined;
    const relay = () => this.info?.relaysRenewals === true && link.renewLease();
    this.heartbeat = new Heartbeat(
      { ...deps, client, isConnected, relay, node: () => this.node, annotations },
      nodeName,
    );
    credentials.onRenewal(() => {
      issuer = issuerHashOf(credentials.identity);
      link.renew();
    });
    mirror.listen(groupResourceOf(LEASES), (_, before) => (before ? undefined : link.reconsider()));
    mirror.listen(NODES.resource, (node) => {
      if (node?.metadata.name !== nodeName) return;
      if (claim?.mustYieldTo(claimIn(node))) deps.instance?.onDuplicate();
      else this.heartbeat.changed();
    });
    [this.mirror, this.link, this.client, this.credentials] = [mirror, link, client, credentials];
    this.services = [link, credentials, this.heartbeat];
  }

  /**
   * The token keys for the kubelet. Listeners are also called after each new connection, because a token request may
   * have been interrupted.
   */
  readonly tokenKeys = {
    isCurrent: (token: string): boolean => this.info?.tokenKeys?.includes(keyIdOf(token) ?? '') ?? true,
    onChange: (listener: () => void): Cancel => {
      this.keyListeners.add(listener);
      return () => void this.keyListeners.delete(listener);
    },
  };

  /** Resolves when a feed has caught up for the first time. */
  get synced(): Promise<void> {
    return this.firstSync.promise;
  }

  get node(): Stored<Node> | undefined {
    return this.mirror.get(NODES.resource, '', this.credentials.identity.nodeName) as Stored<Node> | undefined;
  }

  /** Publishes how other nodes make a tunnel to this one. */
  announce(tunnel: unknown): void {
    this.tunnel = tunnel;
    this.heartbeat.changed();
  }

  private receive(message: FeedMessage): void {
    this.mirror.apply(message);
    if (message.type === 'message') this.deps.onEnvelope?.(message);
    else if (message.type === 'begin') this.observed = message.observed;
    else if (message.type === 'info') {
      const before = this.info?.tokenKeys;
      const wasRelayed = this.info?.relaysRenewals === true;
      this.info = message;
      if (wasRelayed && message.relaysRenewals !== true) this.heartbeat.renewNow();
      if (before && !sameJson(before, message.tokenKeys)) this.tellKeys();
      this.credentials.follow(message);
      this.deps.onPeers?.();
    } else if (message.type === 'synced') {
      this.firstSync.resolve();
      this.heartbeat.connected();
      this.tellKeys();
    }
  }

  private tellKeys(): void {
    for (const listener of this.keyListeners) listener();
  }
}
