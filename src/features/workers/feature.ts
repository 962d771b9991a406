/**
 * Wires what a peer does for workers: it admits them, feeds them, passes their messages on and renews their
 * certificates.
 */
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import type { Feature } from '../feature.js';
import { workerScopesOf } from './guards.js';
import type { WorkerMember } from './peer/directory.js';
import type { FeedHub } from './peer/feed-hub.js';
import { feedInfo } from './peer/feed-info.js';
import type { WorkersParts } from './peer/parts.js';
import { type WorkerHandlers, workerRoutes } from './peer/routes.js';
import { createTokenStore } from '../../admin/tokens.js';
import { conflict } from '../../api/errors.js';
import { NODES } from '../../api/resource.js';
import type { Node } from '../../api/types/core-v1.js';
import { isReadyWorker, workerUser } from '../../api/workers/nodes.js';
import type { Cancel, Clock } from '../../base/clock.js';
import { ServiceGroup, type Service } from '../../base/lifecycle.js';
import { Informer } from '../../client/informer.js';
import { majorityState } from '../../cluster/majority-state.js';
import { Switchboard } from './peer/switchboard.js';
import type { PathMesh } from '../../node/network/paths/mesh.js';
import type { ComponentBase } from '../../client/component.js';
import { workerUpkeep } from './peer/upkeep.js';
import { prepareDemotion, RoleChange } from './role.js';

export { isBeingDemoted } from './role.js';
import { WORKER_DIRECTORY } from '../../security/ca/has-identity.js';

export interface Workers extends Feature {
  /** Peers and workers, for the pod network. */
  readonly pathMesh: PathMesh;
  /** Why no worker may join now. */
  refusal(): string | undefined;
}

/** A peer that is being demoted restarts then at the latest: it may not hear of its removal. */
export const DEMOTION_MS = 20_000;

export async function beginDemotion(
  replica: WorkersParts['replica'],
  clock: Clock,
  restart: () => void,
): Promise<Cancel> {
  await replica.expectRemoval();
  return clock.timer(DEMOTION_MS, restart);
}

export function createWorkers(
  base: ComponentBase,
  config: { readonly dataDir: string; readonly certificateHours: number },
  parts: WorkersParts,
): Workers {
  const { identity, replica, api, directory } = parts;
  const { peerMesh } = parts.mesh;
  const { clusterId, clusterCidr, serviceCidr, nodeName } = identity;
  const deps = { ...base, client: api.client };
  const nodes = new Informer(deps, NODES);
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

  const scopes = workerScopesOf(api);
  const info = () => feedInfo(parts, peers(), nodes);
  const refusal = () => parts.rotation.closedFor('a join');

  async function startHub(): Promise<FeedHub> {
    const feeds = await import('./peer/feed-hub.js');
    const started = new feeds.FeedHub({ ...base, store: replica, scopes, info });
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
      level: () => replica.level,
      issue: (key, worker) => parts.ca().issueWorker(key, workerUser(worker), config.certificateHours * 3_600_000),
      isPeer: (name) => replica.registry?.peers.some((peer) => peer.name === name) === true,
      fresh: () => api.reads.fresh(undefined),
      hasMajority: () => majorityState(replica.registry, replica.view?.voters ?? []).held,
      forward: (envelope) => void switchboard.forward(envelope),
      renew: ({ name, id }) => {
        if (directory.named(name)?.id === id) parts.mesh.renewals.relay(name);
      },
    });
  }

  const { upkeep, onWorkers } = workerUpkeep(base, parts, nodes);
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

  async function demote(token: string): Promise<void> {
    if (!peers().some(({ id, liveness }) => id !== peerMesh.selfId && liveness === 'alive'))
      throw conflict({ group: 'skein.dev', resource: 'peers' }, nodeName, 'no other full peer is running');
    await prepareDemotion(config.dataDir, token);
    cancels.push(await beginDemotion(replica, base.clock, () => parts.onFailure(new RoleChange('worker'))));
  }

  return {
    services: { beforeApi: new ServiceGroup('workers', [listeners, nodes, upkeep], base.log) },
    pathMesh: switchboard.mesh,
    routes: workerRoutes(() => (loading ??= load()), demote),
    refusal,
    status: () => ({ workers: directory.list().map((worker) => statusOf(worker, nodes.get('', worker.name))) }),
  };
}

const statusOf = ({ name, id, address }: WorkerMember, node: Node | undefined) => ({
  name,
  id,
  address,
  ready: isReadyWorker(node),
  version: node?.status?.nodeInfo?.kubeletVersion,
});
