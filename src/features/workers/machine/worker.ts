/**
 * A worker's side of its membership: the session with a peer, the copy of its objects, and what its node gets from
 * them.
 */
import { EventEmitter } from 'node:events';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { Upgrades } from '../../../admin/upgrades.js';
import { badRequest } from '../../../api/errors.js';
import { PODS } from '../../../api/resource.js';
import { workerIdOfKey } from '../../../api/workers/protocol.js';
import type { ComponentBase } from '../../../client/component.js';
import { WorkerChannels } from '../peer/channels.js';
import { readMachineInstance } from '../../../platform/host/machine-instance.js';
import { isSecondInstance, SecondInstanceError } from '../../../platform/host/second-instance.js';
import { parseToken } from '../../../security/ca/token.js';
import { loadWorkerIdentity, publicKeyOf, saveWorkerIdentity, type WorkerIdentity } from './identity.js';
import { MirrorFiles } from './mirror-files.js';
import { ApiPassThrough } from './pass-through.js';
import { SavedTokens } from './saved-tokens.js';
import { WorkerSession } from './session.js';
import { preparePromotion } from '../role.js';
import { delegatedAccess } from './access.js';
import { createWorkerAdmin } from './admin-handler.js';
import { createWorkerImages } from './images.js';
import { createWorkerNetwork, type WorkerNetworkParts } from './network.js';
import { WORKER_DIRECTORY } from '../../../security/ca/has-identity.js';

export type Ending = 'stopped' | 'removed' | 'promoted' | 'duplicate';

export type Worker = Awaited<ReturnType<typeof createWorker>>;

export interface WorkerParts extends Pick<WorkerNetworkParts, 'listenHost' | 'address'> {
  readonly config: WorkerNetworkParts['config'] & { readonly dataDir: string; readonly registryPort: number };
  readonly identity: WorkerIdentity;
}

/** Throws with one clear line when this machine may not start as a worker. */
export async function startingIdentity(dataDir: string): Promise<WorkerIdentity> {
  const identity = await loadWorkerIdentity(dataDir);
  if (!identity) throw new Error('a worker needs --join TOKEN at its first start');
  if (isSecondInstance(dataDir)) throw new SecondInstanceError(identity.nodeName, dataDir);
  return identity;
}

export async function createWorker(base: ComponentBase, { config, identity, address, listenHost }: WorkerParts) {
  const { dataDir } = config;
  const directory = join(dataDir, WORKER_DIRECTORY);
  const ended = Promise.withResolvers<Ending>();
  const events = new EventEmitter<{ peers: [] }>();
  const onPeers = (listener: () => void) => {
    events.on('peers', listener);
    return () => void events.off('peers', listener);
  };
  const pods = () => new Set([...mirror.list(PODS.resource).objects].flatMap(({ metadata }) => metadata.uid ?? []));
  const tokens: SavedTokens = new SavedTokens({ ...base, pods }, join(directory, 'tokens.json'));
  const links = new WorkerChannels(workerIdOfKey(publicKeyOf(identity.joinKeyPem)), (envelope) => link.post(envelope));
  const session: WorkerSession = new WorkerSession(
    {
      ...base,
      tokens,
      save: (next) => saveWorkerIdentity(dataDir, next),
      onRemoved: () => ended.resolve('removed'),
      instance: { ...readMachineInstance(), onDuplicate: () => ended.resolve('duplicate') },
      onEnvelope: (envelope) => links.receive(envelope),
      onPeers: () => void events.emit('peers'),
    },
    identity,
  );
  const { mirror, link, client }: WorkerSession = session;
  const files = new MirrorFiles(base, mirror, directory);
  const hasCopy = await files.load();
  const apiPort = new ApiPassThrough(() => link.server, {
    host: config.listenAddress ?? '0.0.0.0',
    port: config.apiPort,
  });
  onPeers(() => apiPort.review());

  const deps = { ...base, client, tokenKeys: session.tokenKeys };
  const network = createWorkerNetwork({ clock: base.clock, config, listenHost, address, session, links, onPeers });
  const registry = createWorkerImages(deps, config, () => link.client('streams').connection);
  const admin = createWorkerAdmin({
    upgrades: new Upgrades({ calls: network.sites.servers.calls, isFullPeer: () => false }),
    async promote(token) {
      if (!isPeerToken(token)) throw badRequest('this is not a join token for a peer');
      await preparePromotion(dataDir, token);
      ended.resolve('promoted');
    },
  });
  return {
    identity,
    deps,
    session,
    hasCopy,
    ended,
    admin,
    /** The services are in start order. */
    services: [apiPort, files, tokens, ...session.services],
    registry,
    node: {
      ...network,
      certificates: session.credentials,
      isCurrent: () => !mirror.isCatchingUp,
      registry,
      handlers: admin.handlers,
      access: delegatedAccess(client),
      isWorker: true as const,
    },
    /** Deletes what this machine has kept of the cluster's objects. */
    async forget() {
      await files.remove();
      await rm(join(directory, 'tokens.json'), { force: true });
    },
  };
}

function isPeerToken(text: string): boolean {
  try {
    return parseToken(text, 0).worker !== true;
  } catch {
    return false;
  }
}
