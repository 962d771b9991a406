/** Wires what a peer does for workers: it admits them, feeds them, passes their messages on and renews their certificates. */
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { CAPABILITIES, lacksCapability } from '../api/capabilities.js';
import type { FeedHub } from './peer/feed-hub.js';
import type { WorkerHandlers } from './peer/routes.js';
import { createTokenStore } from '../admin/tokens.js';
import { conflict } from '../api/errors.js';
import { KUBELET_LABEL } from '../api/node-kinds.js';
import { NODES } from '../api/resource.js';
import type { Node } from '../api/types/core-v1.js';
import { MESH_ANNOTATION, CA_ANNOTATION, isReadyWorker, WORKER_ID, workerUser } from '../api/workers/nodes.js';
import type { FeedInfo } from '../api/workers/protocol.js';
import type { Cancel } from '../base/clock.js';
import { ServiceGroup, type Service } from '../base/lifecycle.js';
import { Controller } from '../client/controller.js';
import { Informer } from '../client/informer.js';
import { majorityState } from '../cluster/majority-state.js';
import type { WorkerDirectory } from './peer/directory.js';
import { Switchboard } from './peer/switchboard.js';
import type { PathMesh } from '../node/network/paths/mesh.js';
import type { ClusterCa } from '../security/ca/authority.js';
import type { NodeIdentity } from '../security/ca/identity-store.js';
import type { Certificates } from '../security/identity/certificates.js';
import type { Replica } from '../store/replication/replica.js';
import type { ComponentBase } from '../agent/base.js';
import type { AgentConfig } from '../agent/config.js';
import type { KeyRotation } from '../rotation/feature.js';
import type { Mesh } from '../agent/mesh.js';
import { prepareDemotion, RoleChange } from '../agent/role.js';
import { WORKER_DIRECTORY } from '../security/ca/has-identity.js';
import type { ApiPipeline } from '../control/apiserver/pipeline.js';
import type { Client } from '../client/client.js';
import type { UserInfo } from '../security/authn/user.js';
import { REVOKED_PEERS, type RevokedPeer } from '../store/replication/revoked-peer.js';

export interface WorkersParts {
  readonly identity: Pick<NodeIdentity, 'clusterId' | 'clusterCidr' | 'serviceCidr' | 'nodeName'>;
  /** The CA that signs now. */
  readonly ca: () => ClusterCa;
  readonly rotation: Pick<KeyRotation, 'closedFor'>;
  readonly certificates: Pick<Certificates, 'tls' | 'refresh'>;
  readonly mesh: Pick<Mesh, 'peerMesh'>;
  readonly replica: Replica;
  readonly api: Pick<ApiPipeline, 'client' | 'reads' | 'workerScopes' | 'serviceAccounts'> & {
    clientOf(user: UserInfo): Client;
  };
  readonly directory: WorkerDirectory;
  /** Ends the agent. */
  readonly onFailure: (error: unknown) => void;
}

export interface WorkerStatus {
  readonly name: string;
  readonly id: string;
  readonly ready: boolean;
  readonly address: string | undefined;
  readonly version: string | undefined;
}

export interface Workers {
  readonly service: Service;
  /** Peers and workers, for the pod network. */
  readonly pathMesh: PathMesh;
  readonly handlers: () => Promise<WorkerHandlers>;
  /** Why no worker may join now. */
  refusal(): string | undefined;
  warnings(): string[];
  list(): WorkerStatus[];
  /** This peer is about to be removed, and is to come back as a worker with that token. */
  demote(token: string): Promise<void>;
}

/** Each is 6 bytes in every TLS handshake. */
const MAX_CERTIFIED_WORKERS = 256;
const CERTIFY_AFTER_MS = 500;
/** A certificate with many addresses is slow to make, so more joins are gathered for it. */
const CERTIFY_MS_PER_WORKER = 200;
/** A peer that is being demoted restarts then at the latest: it may not hear of its removal. */
const DEMOTION_MS = 20_000;
const PEER_ATTRIBUTES = ['address', 'kubeletPort', 'version', 'podNetwork', 'tunnel', 'paths', 'displaced'];

/** A worker's API port passes connections on to a peer, whose certificate must then be valid for the worker's address. */
export const workerAddresses = (directory: WorkerDirectory): string[] =>
  directory
    .list()
    .slice(0, MAX_CERTIFIED_WORKERS)
    .flatMap(({ address }) => address ?? []);

export function createWorkers(base: ComponentBase, config: AgentConfig, parts: WorkersParts): Workers {
  const { identity, certificates, replica, api, directory } = parts;
  const { peerMesh } = parts.mesh;
  const { clusterId, clusterCidr, serviceCidr, nodeName } = identity;
  const deps = { ...base, client: api.client };
  peerMesh.setAttribute(CAPABILITIES.workers, true);
  const nodes = new Informer<Node>(deps, NODES);
  nodes.addHandler(directory);
  const peers = () => peerMesh.peers().filter(({ witness }) => !witness);
  let hub: FeedHub | undefined;
  let starting: Promise<FeedHub> | undefined;
  let loading: Promise<WorkerHandlers> | undefined;
  const switchboard = new Switchboard({
    clock: base.clock,
    peerMesh,
    workers: directory,
    deliver: (worker, envelope) => hub?.send(worker, { type: 'message', ...envelope }) ?? false,
  });

  const outdatedPeers = () =>
    peers()
      .flatMap(({ name, attributes }) => (lacksCapability(attributes, 'workers') ? [name] : []))
      .join(', ');
  const refusal = () =>
    outdatedPeers() === ''
      ? parts.rotation.closedFor('a join')
      : `workers can join once ${outdatedPeers()} is upgraded`;

  const info = (): FeedInfo => ({
    peer: nodeName,
    ca: certificates.tls.ca,
    issuer: parts.ca().certPem,
    tokenKeys: api.serviceAccounts.keys.currentIds(),
    servers: peers().flatMap(({ attributes: { address, apiPort }, observedHosts }) =>
      typeof address === 'string' && typeof apiPort === 'number'
        ? [...new Set([address, ...observedHosts])]
            .filter((host) => !host.includes(':'))
            .map((host) => `${host}:${apiPort}`)
        : [],
    ),
    removed: (replica.list(REVOKED_PEERS.group, REVOKED_PEERS.resource) as readonly RevokedPeer[]).flatMap(
      ({ metadata, node }) => (nodes.get('', node) ? [metadata.name ?? ''] : []),
    ),
    peers: peers().map(({ id, name, liveness, attributes, observedHosts }) => ({
      id,
      name,
      liveness,
      observedHosts,
      attributes: Object.fromEntries(PEER_ATTRIBUTES.map((key) => [key, attributes[key]])),
    })),
  });

  async function startHub(): Promise<FeedHub> {
    const feeds = await import('./peer/feed-hub.js');
    const started = new feeds.FeedHub({ ...base, store: replica, scopes: api.workerScopes, info });
    await started.start();
    return (hub = started);
  }

  async function load(): Promise<WorkerHandlers> {
    const { workerHandlers } = await import('./peer/handlers.js');
    return workerHandlers({
      ...deps,
      hub: () => (starting ??= startHub()),
      store: replica,
      tokens: createTokenStore(api.client),
      clientOf: (user) => api.clientOf(user),
      facts: { clusterId, clusterCidr, serviceCidr },
      info,
      refusal,
      issue: (key, worker) => parts.ca().issueWorker(key, workerUser(worker), config.certificateHours * 3_600_000),
      isPeer: (name) => replica.registry?.peers.some((peer) => peer.name === name) === true,
      fresh: () => api.reads.fresh(undefined),
      hasMajority: () => majorityState(replica.registry, replica.view?.voters ?? []).held,
      forward: (envelope) => void switchboard.forward(envelope),
    });
  }

  const upkeep = new Controller(deps, {
    name: 'workers',
    waitFor: [nodes],
    async reconcile() {
      await certificates.refresh();
      const isRegistered = replica.registry?.peers.some(({ id }) => id === peerMesh.selfId) === true;
      if (!directory.named(nodeName)) return {};
      if (!isRegistered) return { requeueAfterMs: CERTIFY_AFTER_MS };
      // This machine was promoted. Without its id on the Node, its certificates as a worker count no more.
      const annotations = { [WORKER_ID]: null, [MESH_ANNOTATION]: null, [CA_ANNOTATION]: null };
      await api.client.patch(NODES, '', nodeName, 'merge', {
        metadata: { labels: { [KUBELET_LABEL]: null }, annotations },
      });
      return {};
    },
  });
  function onWorkers(): void {
    const certified = directory.named(nodeName) ? 0 : Math.min(MAX_CERTIFIED_WORKERS, directory.size);
    upkeep.queue.addAfter('workers', CERTIFY_AFTER_MS + certified * CERTIFY_MS_PER_WORKER);
  }
  let cancels: Cancel[] = [];
  const listeners: Service = {
    name: 'worker-listeners',
    async start() {
      await rm(join(config.dataDir, WORKER_DIRECTORY), { recursive: true, force: true });
      cancels = [switchboard.listen(), directory.onChange(onWorkers)];
    },
    async stop() {
      for (const cancel of cancels.splice(0)) cancel();
      await starting?.catch(() => undefined);
      await hub?.stop();
    },
  };

  return {
    service: new ServiceGroup('workers', [listeners, nodes, upkeep], base.log),
    pathMesh: switchboard.mesh,
    handlers: () => (loading ??= load()),
    refusal,
    warnings: () =>
      directory.size > 0 && outdatedPeers() !== ''
        ? [`the build on ${outdatedPeers()} does not restrict workers: upgrade it, or remove the workers`]
        : [],
    list: () =>
      directory.list().map(({ name, id, address }) => {
        const node = nodes.get('', name);
        return { name, id, address, ready: isReadyWorker(node), version: node?.status?.nodeInfo?.kubeletVersion };
      }),
    async demote(token) {
      if (!peers().some(({ id, liveness }) => id !== peerMesh.selfId && liveness === 'alive'))
        throw conflict({ group: 'skein.dev', resource: 'peers' }, nodeName, 'no other full peer is running');
      await prepareDemotion(config.dataDir, token);
      cancels.push(base.clock.timer(DEMOTION_MS, () => parts.onFailure(new RoleChange('worker'))));
    },
  };
}
