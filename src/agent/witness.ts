/**
 * `skein agent --witness`: the agent with fewer parts. It votes and keeps the log as any peer does, so that a cluster
 * of two machines still has a majority when one is gone. It serves no API, runs no pods, and cannot read what is
 * secret.
 */
import { RemovedError } from '../platform/host/removed.js';
import { join } from 'node:path';
import { witnessVersion } from '../api/features/version.js';
import { packageVersion } from '../platform/host/package-version.js';
import { systemClock } from '../base/clock.js';
import { makeDirectories } from '../base/directories.js';
import { ServiceGroup } from '../base/lifecycle.js';
import { errorText } from '../base/log.js';
import { noMetrics } from '../base/metrics.js';
import { systemRandom } from '../base/random.js';
import { witnessPolicies } from '../cluster/witness/policies.js';
import { createWitnessRotation } from '../features/rotation/witness.js';
import { LevelDisk } from '../store/level-disk.js';
import { keepFewTexts } from '../store/object-text.js';
import { Replica } from '../store/replication/replica.js';
import type { ComponentBase } from '../client/component.js';
import type { AgentConfig } from './config.js';
import { PeerAllowlist, PeerAllowlistEnforcer } from '../cluster/peer-allowlist.js';
import { MachineAddress } from '../platform/host/machine-address.js';
import { listenHostOf } from '../cluster/joining/machine-names.js';
import { createMesh } from './mesh.js';
import { createPeerNetwork } from '../cluster/peer-network.js';
import { PeerSearch } from '../cluster/peer-search.js';
import { aborted, logOf } from './process.js';
import { replicaSettings } from './replica-settings.js';
import { removeDamagedStores } from '../cluster/witness/damaged-stores.js';
import { witnessUpgrades } from '../admin/witness-upgrades.js';
import { JoinForwarder } from '../cluster/joining/join-forwarder.js';
import { enrolWitness } from '../cluster/joining/witness-identity.js';
import type { RunOptions } from '../platform/host/run-options.js';

/** No client requests history from a witness. */
const FRUGAL = { historyEvents: 1, changesPerObject: 0, changesMegabytes: 0, logMegabytes: 1 } as const;
/** The maximum number of replies that are sent along when peers connect. */
const REPLIES = 1_000;
const LOG_FRAMES = 256;
const DISK_BUFFER_BYTES = 512 * 1024;

export async function runWitness(config: AgentConfig, { signal, onProgress, onReady }: RunOptions): Promise<void> {
  const log = logOf(config);
  const base: ComponentBase = { clock: systemClock, random: systemRandom, log, metrics: noMetrics };
  await makeDirectories(config.dataDir, 0o700);
  const address = await MachineAddress.find(base, config);
  const enrolment = await enrolWitness(base, config, [address.current]);
  await address.prefer(enrolment.joinedFrom);
  const gate = new PeerAllowlist();
  const store = join(config.dataDir, 'store');
  keepFewTexts();
  const mesh = createMesh(base, config, address, listenHostOf(config, address), enrolment, gate, {
    version: witnessVersion(packageVersion()),
    witness: true,
    displaced: true,
  });
  const { transport, membership } = mesh;
  const replica = new Replica(
    {
      ...base,
      disk: new LevelDisk(store, base.clock, DISK_BUFFER_BYTES, log),
      network: createPeerNetwork(transport, membership),
      policies: witnessPolicies(),
      executor: () => {
        throw new Error('a witness cannot be the sequencer');
      },
    },
    { ...replicaSettings({ ...config, ...FRUGAL }, false), logFrames: LOG_FRAMES, replies: REPLIES, packs: true },
  );
  const failure = Promise.withResolvers<never>();
  failure.promise.catch(() => undefined);
  replica.subscribe({
    onFailure: (error) => failure.reject(new Error(`the disk failed: ${errorText(error)}`, { cause: error })),
  });
  const removed = () =>
    failure.reject(
      new RemovedError(`this witness was removed from the cluster; to bring it back, empty ${config.dataDir}`),
    );
  const search = new PeerSearch(
    { ...base, transport, registered: () => replica.registry?.peers ?? [], resolve: () => Promise.resolve([]) },
    config.p2pPort,
  );
  const gatekeeper = new PeerAllowlistEnforcer(base, gate, mesh, replica, removed);
  const gateway = new JoinForwarder(base, mesh.peerMesh, { host: listenHostOf(config, address), port: config.apiPort });
  const rotation = createWitnessRotation(base, { mesh, replica, gate, identity: enrolment.identity }, config.dataDir);
  const early = [address, rotation.early, witnessUpgrades(mesh.peerMesh)];
  const services = [...early, ...mesh.services, replica, search, gatekeeper, gateway, rotation];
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
