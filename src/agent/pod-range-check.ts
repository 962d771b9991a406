/** Compares this machine's addresses with the pod range of the cluster that it has joined. */
import type { Clock } from '../base/clock.js';
import { silentLogger } from '../base/log.js';
import { MachineAddress } from '../platform/host/machine-address.js';
import { loadIdentity } from '../security/ca/identity-store.js';
import { loadWorkerIdentity } from '../features/workers/machine/identity.js';
import type { AgentConfig } from './config.js';
import { machineRangeWarning } from '../cluster/joining/pod-range.js';

/** What the agent has logged at its start; undefined if all is well. */
export async function checkPodRange(clock: Clock, config: AgentConfig): Promise<string | undefined> {
  const identity = (await loadWorkerIdentity(config.dataDir)) ?? (await loadIdentity(config.dataDir));
  const address = await MachineAddress.find({ clock, log: silentLogger }, config);
  return identity && machineRangeWarning(identity.clusterCidr, address.all);
}
