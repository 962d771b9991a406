/**
 * The agent of a worker: the node's parts over a peer's API (ADR 44). It loads no store, no API server, no controller and no libp2p.
 *
 * ```
 * identity -> link to a peer -> mirror -> node
 * ```
 */
import '../../base/polyfill.js';
import { EventEmitter, once } from 'node:events';
import { existsSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { Upgrades } from '../../admin/upgrades.js';
import { badRequest } from '../../api/errors.js';
import { NODES, PODS } from '../../api/resource.js';
import { servesIngresses } from '../../api/workers/nodes.js';
import { workerIdOfKey } from '../../api/workers/protocol.js';
import { waitAtMost } from '../../base/at-most.js';
import { systemClock } from '../../base/clock.js';
import { deferred } from '../../base/deferred.js';
import { ServiceGroup, type Service } from '../../base/lifecycle.js';
import { systemRandom } from '../../base/random.js';
import { ClusterIpv6Setting } from '../../cluster/cluster-ipv6.js';
import { WorkerChannels } from '../../workers/peer/channels.js';
import { MachineAddress } from '../../host/machine-address.js';
import { readMachineInstance } from '../../host/machine-instance.js';
import { isSecondInstance, markSecondInstance, SecondInstanceError } from '../../host/second-instance.js';
import { TRIAL } from '../../installation/trial.js';
import { ADDRESSES_AND_ROUTES, KernelEvents } from '../../node/network/kernel-events.js';
import { createLogger } from '../../observability/log.js';
import { PrometheusMetrics } from '../../observability/metrics.js';
import { parseToken } from '../../security/ca/token.js';
import { loadWorkerIdentity, publicKeyOf, saveWorkerIdentity } from '../../workers/machine/identity.js';
import { MirrorFiles } from '../../workers/machine/mirror-files.js';
import { ApiPassThrough } from '../../workers/machine/pass-through.js';
import { SavedTokens } from '../../workers/machine/saved-tokens.js';
import { WorkerSession } from '../../workers/machine/session.js';
import type { AgentConfig } from '../config.js';
import { listenHostOf } from '../machine-names.js';
import type { NodeSettings } from '../node-settings.js';
import { createNode, vacateNode } from '../node.js';
import { machineRangeWarning } from '../pod-range.js';
import { preparePromotion, RoleChange } from '../role.js';
import type { RunOptions } from '../run-options.js';
import { plainStartError, surviveUncaughtErrors } from '../start-errors.js';
import { delegatedAccess } from './access.js';
import { createWorkerAdmin } from './admin-handler.js';
import { createWorkerImages } from './images.js';
import { createWorkerNetwork } from './network.js';
import { WORKER_DIRECTORY } from '../../security/ca/has-identity.js';

/** How long a start waits for a peer before it goes by what is on disk: its pods may have been moved meanwhile. */
const PATIENCE_MS = 5_000;
/** How long the agent waits at its end for the answer to an upgrade or promotion. */
const ANSWER_MS = 3_000;

type Ending = 'stopped' | 'removed' | 'promoted' | 'duplicate';

/** Runs until the signal aborts; containers keep running. Throws with one clear line when it cannot start or go on. */
export async function runWorker(config: AgentConfig, { signal, onProgress, onReady }: RunOptions): Promise<void> {
  const { dataDir } = config;
  const clock = systemClock;
  const log = createLogger({ level: config.logLevel, format: config.logFormat, nowMs: () => clock.nowMs() });
  const metrics = new PrometheusMetrics();
  metrics.collectProcess(clock);
  const base = { clock, random: systemRandom, log, metrics };
  surviveUncaughtErrors(base);
  const identity = await loadWorkerIdentity(dataDir);
  if (!identity) throw new Error('a worker needs --join TOKEN at its first start');
  const { nodeName, clusterId, clusterCidr, serviceCidr } = identity;
  if (isSecondInstance(dataDir)) throw new SecondInstanceError(nodeName, dataDir);
  const directory = join(dataDir, WORKER_DIRECTORY);
  const kernelEvents = new KernelEvents(base, ADDRESSES_AND_ROUTES);
  const address = await MachineAddress.find({ ...base, events: kernelEvents }, config);
  const rangeWarning = machineRangeWarning(clusterCidr, address.all);
  if (rangeWarning !== undefined) log.warn(rangeWarning);

  const ended = deferred<Ending>();
  if (signal.aborted) return;
  signal.addEventListener('abort', () => ended.resolve('stopped'), { once: true });
  const events = new EventEmitter<{ peers: []; ingress: [] }>();
  const onPeers = (listener: () => void) => {
    events.on('peers', listener);
    return () => void events.off('peers', listener);
  };
  const pods = () => new Set(Array.from(mirror.list(PODS.resource).objects, ({ metadata }) => metadata.uid ?? ''));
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
  const listenHost = listenHostOf(config, address);
  const network = createWorkerNetwork({ clock: base.clock, config, listenHost, address, session, links, onPeers });
  const registry = createWorkerImages(deps, config, () => link.client('streams').connection);
  const ipv6 = new ClusterIpv6Setting(deps, { prefix: undefined, clusterId });
  const admin = createWorkerAdmin({
    upgrades: new Upgrades({ calls: network.sites.servers.calls }),
    async promote(token) {
      if (!isPeerToken(token)) throw badRequest('this is not a join token for a peer');
      await preparePromotion(dataDir, token);
      ended.resolve('promoted');
    },
  });
  const settings = (ingress: boolean): NodeSettings => ({
    nodeName,
    clusterCidr,
    serviceCidr,
    ...network,
    config: { ...config, ingress },
    address,
    listenHost,
    kernelEvents,
    ipv6,
    certificates: session.credentials,
    isCurrent: () => !mirror.isCatchingUp,
    registry,
    handlers: admin.handlers,
    access: delegatedAccess(client),
    isWorker: true,
  });
  const wantsIngress = () => config.ingress && session.node !== undefined && servesIngresses(session.node);
  mirror.listen(NODES.resource, () => void (wantsIngress() && events.emit('ingress')));

  const membership = new ServiceGroup(
    'worker',
    [kernelEvents, address, apiPort, files, tokens, ...session.services],
    log,
  );
  const running: Service[] = [];
  const start = async (service: Service) => {
    await service.start().catch((error: unknown) => Promise.reject(plainStartError(error)));
    running.push(service);
    onProgress?.();
  };
  let ending: Ending | undefined;
  try {
    await start(membership);
    // A new build has to show that it reaches a peer, or it is rolled back.
    const patience = hasCopy && !existsSync(TRIAL) ? [clock.sleep(PATIENCE_MS, signal).catch(() => undefined)] : [];
    ending = await Promise.race([ended.promise, Promise.race([session.synced, ...patience]).then(() => undefined)]);
    if (ending === undefined) await start(new ServiceGroup('worker-parts', [ipv6, registry.service], log));
    // Once more when it is told to serve Ingresses: until then it loads none of that code.
    for (let isFirst = true; ending === undefined; isFirst = false) {
      if (!isFirst) await running.pop()?.stop();
      const hasIngress = wantsIngress();
      const told = hasIngress ? [] : [once(events, 'ingress').then(() => undefined)];
      await start(await createNode(deps, settings(hasIngress)));
      if (isFirst) log.info('ready', { worker: nodeName, cluster: clusterId });
      if (isFirst) onReady?.();
      ending = await Promise.race([ended.promise, ...told]);
    }
  } finally {
    await waitAtMost(clock, ANSWER_MS, admin.answered());
    for (const service of running.toReversed()) await service.stop();
    log.info('stopped');
  }
  if (ending === 'promoted') throw new RoleChange('peer');
  if (ending === 'duplicate') {
    await markSecondInstance(dataDir);
    await vacateNode(deps, settings(false));
    throw new SecondInstanceError(nodeName, dataDir);
  }
  if (ending !== 'removed') return;
  // Its pods run elsewhere by now.
  await files.remove();
  await rm(join(directory, 'tokens.json'), { force: true });
  await vacateNode(deps, settings(false));
  throw new Error('this worker was removed from the cluster; to bring it back, join with a new worker token');
}

function isPeerToken(text: string): boolean {
  try {
    return parseToken(text, 0).worker !== true;
  } catch {
    return false;
  }
}
