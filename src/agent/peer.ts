/** The parts of a full peer on which its features, its control plane and its node are built. */
import { join } from 'node:path';
import { ownQuotaBytes } from '../cluster/store-quota.js';
import { shareOf } from '../base/memory-budget.js';
import { withRelease } from '../api/features/version.js';
import { packageVersion } from '../platform/host/package-version.js';
import { PEER_CAPABILITIES } from '../api/previous-release.js';
import { VERSION } from '../api/features/build-version.js';
import { KindRegistry } from '../api/schema/registry.js';
import { kubernetesIp } from '../api/service-addresses.js';
import type { Service } from '../base/lifecycle.js';
import type { TlsMaterial } from '../base/tls.js';
import { createSites } from '../cluster/network/sites.js';
import { PeerAllowlist } from '../cluster/peer-allowlist.js';
import { createContainment, failStopClock, type WatchdogHandle } from '../cluster/quarantine/containment.js';
import { WitnessSeal } from '../cluster/witness/witness-seal.js';
import type { MachineAddress } from '../platform/host/machine-address.js';
import type { Enrolment } from '../cluster/joining/enrolment.js';
import { listenHostOf, type MachineNames } from '../cluster/joining/machine-names.js';
import type { KernelEvents } from '../node/network/kernel-events.js';
import { ADMIN } from '../security/ca/authority.js';
import { Certificates } from '../security/identity/certificates.js';
import { Keyring } from '../security/identity/keyring.js';
import { readNextStoreKey, storeKeyFor } from '../security/identity/store-key.js';
import { LevelDisk } from '../store/level-disk.js';
import { SealedDisk } from '../store/sealed-disk.js';
import { WorkerDirectory } from '../features/workers/peer/directory.js';
import { workerAddresses } from '../features/workers/peer/upkeep.js';
import { createApi } from './api.js';
import type { AgentConfig } from './config.js';
import { createMesh } from './mesh.js';
import type { AgentBase } from './process.js';
import { createStore } from './store.js';
import { nodeIdentity } from '../client/identity.js';

/** Where this machine is, and how that is noticed to change. */
export interface Place {
  readonly address: MachineAddress;
  readonly names: () => MachineNames;
  readonly kernelEvents: Service & Pick<KernelEvents<string>, 'onChange'>;
}

export type Peer = Awaited<ReturnType<typeof createPeer>>;

export async function createPeer(
  base: AgentBase,
  config: AgentConfig,
  place: Place,
  enrolment: Enrolment,
  watchdog: WatchdogHandle,
) {
  const { address, names } = place;
  const { identity } = enrolment;
  const keyring = new Keyring(base, identity, enrolment.ca);
  const registry = KindRegistry.load();
  const gate = new PeerAllowlist();
  const listenHost = listenHostOf(config, address);
  const mesh = createMesh(base, config, address, listenHost, enrolment, gate, {
    apiPort: config.apiPort,
    kubeletPort: config.kubeletPort,
    storeQuotaBytes: ownQuotaBytes(config.storeQuotaMegabytes),
    version: withRelease(VERSION.gitVersion, packageVersion()),
    ...PEER_CAPABILITIES,
    ...(config.safeMode ? { safeMode: true } : {}),
  });
  mesh.peerMesh.setAttribute('podNetwork', config.podNetwork);
  const disk = new SealedDisk(
    new LevelDisk(join(config.dataDir, 'store'), base.clock, shareOf('disk_buffer'), base.log),
    await storeKeyFor(config.dataDir),
    await readNextStoreKey(config.dataDir),
  );
  const seal = new WitnessSeal(keyring.secrets);
  const storeBase = { ...base, clock: failStopClock(base.clock, watchdog) };
  const store = createStore(storeBase, config, enrolment, mesh, registry, disk, seal);
  const { replica } = store;
  mesh.gossipState(replica);
  const directory = new WorkerDirectory();
  const lifeMs = config.certificateHours * 3_600_000;
  const request = () => {
    const { addresses: own, dnsNames } = names();
    const serviceIp = kubernetesIp(identity.serviceCidr);
    return { addresses: [...own, ...workerAddresses(directory)], dnsNames, serviceIp, lifeMs };
  };
  const certificates = new Certificates(base, keyring, {
    dataDir: config.dataDir,
    apiUrl: () => `https://${config.listenAddress ?? address.own}:${config.apiPort}`,
    request,
    lifeMs,
  });
  // Loaded on demand: the policy's schema costs memory.
  const audit =
    config.auditPolicyFile === undefined ? undefined : (await import('./audit.js')).createAudit(base, config);
  const sites = createSites(
    base,
    { mesh, objects: replica, certificates, address, workers: directory },
    config,
    listenHost,
  );
  const api = createApi(base, config, { ...store, keyring, certificates, mesh, sites, registry, audit });
  const apiDeps = { ...base, client: api.client };
  const issueTls = () => watchdogTls(keyring, lifeMs);
  const containment = createContainment(
    { ...apiDeps, membership: mesh.membership, issueTls, renewals: certificates, watchdog, addresses: sites.addresses },
    config,
  );
  const supervised = { ...base, supervisor: containment.supervisor };
  const tokenKeys = {
    isCurrent: (token: string) => api.serviceAccounts.keys.isCurrent(token),
    onChange: (listener: () => void) => keyring.onKeysChange(listener),
  };
  const peerServers = () =>
    mesh.membership
      .members()
      .filter(({ liveness, id, witness }) => liveness !== 'dead' && id !== mesh.transport.self.id && !witness)
      .map(({ name, attributes }) => ({
        name,
        server: `${String(attributes['address'])}:${String(attributes['kubeletPort'])}`,
      }));
  return {
    ...place,
    ...store,
    base,
    supervised,
    nodeDeps: { ...supervised, client: api.client.actingAs(nodeIdentity(config.name)), tokenKeys },
    config,
    identity,
    newCluster: enrolment.newCluster,
    listenHost,
    keyring,
    registry,
    gate,
    mesh,
    disk,
    directory,
    request,
    certificates,
    audit,
    sites,
    api,
    containment,
    peerServers,
    isCurrent: () => replica.view !== undefined,
  };
}

async function watchdogTls(keyring: Keyring, lifeMs: number): Promise<TlsMaterial> {
  const { keyPem, certPem } = await keyring.ca.issueClient({ ...ADMIN, commonName: 'system:skein:watchdog', lifeMs });
  return { key: keyPem, cert: certPem, ca: keyring.trustedPem };
}
