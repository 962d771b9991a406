/** The replica of this peer, with the API's write pipeline as what its sequencer executes. */
import { quotaExecutor } from '../cluster/quota-guard.js';
import { StoreQuota } from '../cluster/store-quota.js';
import type { MeshView } from '../cluster/mesh.js';
import type { KindRegistry } from '../api/schema/registry.js';
import { createWritePipeline, type WritePipeline } from '../control/apiserver/pipeline.js';
import { DEFAULT_ADMISSION } from '../security/admission/default-plugins.js';
import type { NodeIdentity } from '../security/ca/identity-store.js';
import type { Disk } from '../store/disk.js';
import { FORMATS } from '../api/formats.js';
import { Replica } from '../store/replication/replica.js';
import type { ComponentBase } from '../client/component.js';
import { workerGuards } from '../features/workers/guards.js';
import type { AgentConfig } from './config.js';
import { fencedExecutor } from '../cluster/fencing.js';
import { tracedExecutor } from '../cluster/write-tracing.js';
import { warningExecutor } from '../cluster/partition-warnings.js';
import { createKindPolicies } from '../cluster/kind-policies.js';
import { majorityExecutor } from '../cluster/majority.js';
import { majorityState, readOnlyWarning } from '../cluster/majority-state.js';
import { rebootExecutor } from '../features/reboots/record.js';
import { rotationExecutor } from '../features/rotation/record.js';
import { renewsVolume } from '../cluster/volume-renewals.js';
import { deadNodes } from '../cluster/liveness.js';
import { createPeerNetwork, type MessageSeal } from '../cluster/peer-network.js';
import { replicaSettings, type ReplicaConfig } from './replica-settings.js';

export interface Store {
  readonly replica: Replica;
  /** What the replica executes; to be reset when the sequencer changes. */
  readonly writes: WritePipeline;
  readonly quota: StoreQuota;
}

export type StoreSettings = ReplicaConfig & Pick<AgentConfig, 'tolerationSeconds'>;

export function createStore(
  base: ComponentBase,
  config: StoreSettings,
  { identity, founded }: { readonly identity: Pick<NodeIdentity, 'serviceCidr'>; readonly founded: boolean },
  { transport, membership }: MeshView,
  registry: KindRegistry,
  disk: Disk,
  seal?: MessageSeal,
): Store {
  const writes = createWritePipeline(
    { registry, random: base.random },
    {
      services: { ...DEFAULT_ADMISSION.services, serviceCidr: identity.serviceCidr },
      tolerations: { notReadySeconds: config.tolerationSeconds, unreachableSeconds: config.tolerationSeconds },
      workers: workerGuards,
    },
  );
  const quota: StoreQuota = new StoreQuota(base, membership, () => replica);
  const executor = quotaExecutor(writes.executor, quota, () => replica);
  const outOfReach = deadNodes(membership);
  const kinds = createKindPolicies(registry);
  const handicap = () => readOnlyWarning(majorityState(replica.registry, replica.view?.voters ?? []));
  const replica: Replica = new Replica(
    {
      ...base,
      disk,
      network: createPeerNetwork(transport, membership, FORMATS, seal),
      policies: kinds,
      isUrgent: renewsVolume,
      executor: tracedExecutor(
        fencedExecutor(
          majorityExecutor(rebootExecutor(rotationExecutor(warningExecutor(executor, outOfReach, handicap))), {
            policies: kinds,
            metrics: base.metrics,
            standing: () => replica.standing,
          }),
          () => replica.view,
        ),
        base.tracer,
      ),
    },
    { ...replicaSettings(config, founded), tombstoneBytes: () => quota.tombstoneBytes },
  );
  return { replica, writes, quota };
}
