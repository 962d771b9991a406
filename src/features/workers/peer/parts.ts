/** What the peer's side of workers is given. */
import type { Client } from '../../../client/client.js';
import type { Mesh } from '../../../cluster/mesh.js';
import type { ApiPipeline } from '../../../control/apiserver/pipeline.js';
import type { KeyRotation } from '../../rotation/feature.js';
import type { UserInfo } from '../../../security/authn/user.js';
import type { ClusterCa } from '../../../security/ca/authority.js';
import type { NodeIdentity } from '../../../security/ca/identity-store.js';
import type { Certificates } from '../../../security/identity/certificates.js';
import type { Replica } from '../../../store/replication/replica.js';
import type { WorkerDirectory } from './directory.js';

export interface WorkersParts {
  readonly identity: Pick<NodeIdentity, 'clusterId' | 'clusterCidr' | 'serviceCidr' | 'nodeName'>;
  /** The CA that signs now. */
  readonly ca: () => ClusterCa;
  readonly rotation: Pick<KeyRotation, 'closedFor'>;
  readonly certificates: Pick<Certificates, 'tls' | 'refresh'>;
  readonly mesh: Pick<Mesh, 'peerMesh' | 'renewals'>;
  readonly replica: Replica;
  readonly api: Pick<ApiPipeline, 'client' | 'reads' | 'workerAuthorizer' | 'serviceAccounts'> & {
    clientOf(user: UserInfo): Client;
  };
  readonly directory: WorkerDirectory;
  /** Ends the agent. */
  readonly onFailure: (error: unknown) => void;
}
