/**
 * `skein agent --witness`: the agent with fewer parts. It votes and keeps the log as any peer does, so that a cluster of two machines still has
 * a majority when one is gone. It serves no API, runs no pods, and cannot read what is secret.
 */
import '../../base/polyfill.js';
import { join } from 'node:path';
import { systemClock } from '../../base/clock.js';
import { deferred } from '../../base/deferred.js';
import { makeDirectories } from '../../base/directories.js';
import { ServiceGroup } from '../../base/lifecycle.js';
import { errorText } from '../../base/log.js';
import { noMetrics } from '../../base/metrics.js';
import { systemRandom } from '../../base/random.js';
import { KindRegistry } from '../../api/schema/registry.js';
import { createLogger } from '../../observability/log.js';
import type { KindPolicies } from '../../store/kind-policy.js';
import { LevelDisk } from '../../store/level-disk.js';
import { keepFewTexts } from '../../store/object-text.js';
import { Replica } from '../../store/replication/replica.js';
import type { ComponentBase } from '../base.js';
import type { AgentConfig } from '../config.js';
import { PeerAllowlist, PeerAllowlistEnforcer } from '../../cluster/peer-allowlist.js';
import { createKindPolicies } from '../../cluster/kind-policies.js';
import { MachineAddress } from '../../host/machine-address.js';
import { listenHostOf } from '../machine-names.js';
import { createMesh } from '../mesh.js';
import { createPeerNetwork } from '../../cluster/peer-network.js';
import { PeerSearch } from '../../cluster/peer-search.js';
import { replicaSettings } from '../replica-settings.js';
import { witnessNetwork } from '../../cluster/witness/witness-network.js';
import { removeDamagedStores, scrubStore } from '../../cluster/witness/scrub.js';
import { JoinForwarder } from './join-forwarder.js';
import { enrolWitness } from './witness-identity.js';
import { OnDemandRotation } from '../../rotation/on-demand.js';
import { certificateHash } from '../../security/ca/ca-hash.js';
import type { RunOptions } from '../run-options.js';

/** Nobody asks a witness for the past. */
const FRUGAL = { historyEvents: 1, changesPerObject: 0, changesMegabytes: 0, logMegabytes: 1 } as const;
/** Of answers no more go along when peers meet. */
const REPLIES = 1_000;
const LOG_FRAMES = 256;
const DISK_BUFFER_BYTES = 512 * 1024;

export async function runWitness(config: AgentConfig, { signal, onProgress, onReady }: RunOptions): Promise<void> {
  const log = createLogger({ level: config.logLevel, format: config.logFormat, nowMs: () => systemClock.nowMs() });
  const base: ComponentBase = { clock: systemClock, random: systemRandom, log, metrics: noMetrics };
  await makeDirectories(config.dataDir, 0o700);
  const address = await MachineAddress.find(base, config);
  const enrolment = await enrolWitness(base, config, [address.current]);
  await address.prefer(enrolment.joinedFrom);
  const gate = new PeerAllowlist();
  const store = join(config.dataDir, 'store');
  await scrubStore(base, store);
  keepFewTexts();
  const mesh = createMesh(base, config, address, listenHostOf(config, address), enrolment, gate, {
    version: 'witness',
    witness: true,
    displaced: true,
  });
  const { transport, membership } = mesh;
  const replica = new Replica(
    {
      ...base,
      disk: new LevelDisk(store, base.clock, DISK_BUFFER_BYTES),
      network: witnessNetwork(createPeerNetwork(transport, membership)),
      policies: witnessPolicies(),
      executor: () => {
        throw new Error('a witness cannot be the sequencer');
      },
    },
    { ...replicaSettings({ ...config, ...FRUGAL }, false), logFrames: LOG_FRAMES, replies: REPLIES, packs: true },
  );
  const failure = deferred<never>();
  failure.promise.catch(() => undefined);
  replica.subscribe({
    onFailure: (error) => failure.reject(new Error(`the disk failed: ${errorText(error)}`, { cause: error })),
  });
  const removed = () =>
    failure.reject(new Error(`this witness was removed from the cluster; to bring it back, empty ${config.dataDir}`));
  const search = new PeerSearch(
    { ...base, transport, registered: () => replica.registry?.peers ?? [], resolve: () => Promise.resolve([]) },
    config.p2pPort,
  );
  const gatekeeper = new PeerAllowlistEnforcer(base, gate, mesh, replica, removed);
  const gateway = new JoinForwarder(base, mesh.peerMesh, { host: listenHostOf(config, address), port: config.apiPort });
  const rotationDeps = { ...base, mesh: mesh.peerMesh, store: replica };
  const rotation = new OnDemandRotation({
    ...rotationDeps,
    held: { activeCa: certificateHash(enrolment.identity.caCertPem), rotation: enrolment.identity.rotation },
    load: async () => {
      const { RotationParticipant } = await import('../../rotation/participant.js');
      const { WitnessKeys } = await import('./witness-keys.js');
      const keys = new WitnessKeys({ ...base, mesh }, config.dataDir, enrolment.identity);
      return { participant: new RotationParticipant({ ...rotationDeps, keys, gate, transport }) };
    },
  });
  const services = [address, rotation.early, ...mesh.services, replica, search, gatekeeper, gateway, rotation];
  const group = new ServiceGroup('witness', services, log);
  mesh.gossipState(replica);
  const forget = address.onChange(() => mesh.announce());
  await group.start(onProgress);
  await removeDamagedStores(store);
  log.info('ready', { witness: enrolment.identity.nodeName, cluster: enrolment.identity.clusterId });
  onReady?.();
  try {
    await Promise.race([failure.promise, aborted(signal)]);
  } finally {
    forget();
    await group.stop();
    log.info('stopped');
  }
}

const aborted = (signal: AbortSignal) =>
  new Promise<void>((resolve) => {
    if (signal.aborted) resolve();
    signal.addEventListener('abort', () => resolve(), { once: true });
  });

/** As every peer's, but that Secrets, which are sealed here, are one value each. The kinds themselves are asked for by merges alone, which others do. */
function witnessPolicies(): KindPolicies {
  const policies = createKindPolicies({ all: () => KindRegistry.load().all() });
  return {
    ...policies,
    policyOf(group, resource) {
      const policy = policies.policyOf(group, resource);
      return group === '' && resource === 'secrets' ? { ...policies.policyOf('', 'pods'), tombstones: true } : policy;
    },
  };
}
