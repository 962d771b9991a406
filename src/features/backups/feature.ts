/** Scheduled backups on this peer. Their code is loaded when the cluster first has a schedule. */
import type { Feature } from '../feature.js';
import type { ObjectReader } from '../../store/object-store.js';
import { backupWarningsIn, backupHealth, backupMetrics } from './peer/health.js';
import { type BackupDeps, backupRoutes } from './peer/store-backup.js';
import type { PeerBackups, PeerBackupsDeps } from './peer/peer-backups.js';
import { majorityState } from '../../cluster/majority-state.js';
import { VERSION } from '../../control/apiserver/http/path-handler.js';
import type { ObjectReads } from '../../control/apiserver/reads/object-reads.js';
import { backupStarter } from './controllers/starter.js';
import { launchedCommand } from '../../platform/host/launcher.js';
import type { NodeIdentity } from '../../security/ca/identity-store.js';
import type { Keyring } from '../../security/identity/keyring.js';
import type { Replica } from '../../store/replication/replica.js';
import type { KeyRotation } from '../rotation/feature.js';
import { lazyHandlers } from '../../client/node-calls/calls.js';

export interface BackupsDeps extends Pick<PeerBackupsDeps, 'client' | 'clock' | 'registry' | 'servers'> {
  readonly replica: Pick<Replica, 'registry' | 'view' | 'snapshot'> & ObjectReader;
  readonly reads: Pick<ObjectReads, 'fresh'>;
  readonly keyring: Pick<Keyring, 'identity'>;
  readonly rotation: Pick<KeyRotation, 'refuseWhileRunning'>;
}

export function createBackups(
  deps: BackupsDeps,
  { nodeName, clusterId, clusterCidr, serviceCidr }: NodeIdentity,
  dataDir: string,
): Feature {
  const { replica, reads, keyring, rotation, clock } = deps;
  const store: BackupDeps = {
    fresh: () => reads.fresh(undefined),
    snapshot: () => replica.snapshot(),
    facts: { clusterId, clusterCidr, serviceCidr, version: VERSION.gitVersion },
    keys: () => {
      rotation.refuseWhileRunning('a backup with keys');
      const { caCertPem, caKeyPem, clusterSecret } = keyring.identity;
      return { caCertPem, caKeyPem, clusterSecret };
    },
    nowMs: () => clock.nowMs(),
  };
  const parts: PeerBackupsDeps = {
    ...deps,
    store,
    command: launchedCommand,
    hasMajority: () => majorityState(replica.registry, replica.view?.voters ?? []).held,
  };
  let loaded: Promise<PeerBackups> | undefined;
  const load = () =>
    (loaded ??= import('./peer/peer-backups.js').then(({ PeerBackups }) => new PeerBackups(parts, nodeName, dataDir)));
  return {
    routes: backupRoutes(store),
    whileElected: (term) => backupStarter(term, load),
    warnings: () => ({ repeated: backupWarningsIn(replica, clock.nowMs()) }),
    status: () => ({ backups: backupHealth(replica) }),
    metrics: () => backupMetrics(replica, clock.nowMs()),
    nodeHandlers: lazyHandlers('backups', async () => (await load()).handlers()),
  };
}
