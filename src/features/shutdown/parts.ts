/** What the shutdown needs of the rest of the agent. */
import type { Node } from '../../api/types/core-v1.js';
import type { Clock } from '../../base/clock.js';
import type { Client } from '../../client/client.js';
import type { Informer } from '../../client/informer.js';
import type { TenantWorkDeps } from '../../client/tenant-work.js';
import type { Kubelet } from '../../node/kubelet/kubelet.js';
import type { NodeRegistration } from '../../node/kubelet/node-registration.js';
import type { NodeVolumes } from '../../volumes/node-volumes.js';

export interface PeerRoles {
  /** Asks that other peers become the sequencer, the scheduler and the controllers. */
  decline(): void;
  holdsAny(): boolean;
  hasMajority(): boolean;
}

export interface ShutdownDeps extends TenantWorkDeps {
  readonly client: Client;
  readonly clock: Clock;
}

export interface ShutdownParts {
  readonly kubelet: Pick<Kubelet, 'list' | 'running' | 'close' | 'suspend' | 'evict' | 'isAtRest'>;
  readonly registration: Pick<NodeRegistration, 'reportShutdown'>;
  readonly nodes: Pick<Informer<Node>, 'get' | 'list' | 'synced'>;
  readonly volumes: Pick<NodeVolumes, 'leases' | 'servesNfs'>;
  /** Undefined on a worker. */
  readonly roles: PeerRoles | undefined;
}

export interface ShutdownSettings {
  readonly nodeName: string;
  readonly shutdownSeconds: number;
}
