/** The settings about the machine and the cluster that a node's components receive. */
import type { MajorityView } from '../volumes/replicated/liveness.js';
import type { KernelEvents } from '../node/network/kernel-events.js';
import type { PathMesh } from '../node/network/paths/mesh.js';
import type { Certificates } from '../security/identity/certificates.js';
import type { ClusterIpv6Setting } from '../cluster/cluster-ipv6.js';
import type { AgentConfig } from './config.js';
import { type KubeletAccess } from '../security/authz/kubelet-access.js';
import type { MachineAddress } from '../platform/host/machine-address.js';
import type { Sites } from '../cluster/network/sites.js';
import type { ClusterImages } from '../node/images/cluster-images.js';
import type { NodeHandlers } from '../client/node-calls/calls.js';
import type { PeerRoles } from '../features/shutdown/node-feature.js';

export interface NodeSettings {
  readonly config: AgentConfig;
  readonly nodeName: string;
  readonly address: Pick<MachineAddress, 'current' | 'own' | 'all' | 'onChange'>;
  /** Where the kubelet's server listens. */
  readonly listenHost: string;
  readonly kernelEvents: Pick<KernelEvents<string>, 'onChange'>;
  readonly clusterCidr: string;
  readonly serviceCidr: string;
  readonly ipv6: ClusterIpv6Setting;
  readonly certificates: Pick<Certificates, 'tls' | 'onRenewal'>;
  readonly peerMesh: PathMesh;
  readonly sites: Pick<Sites, 'addresses' | 'servers' | 'forNode'>;
  /** The other live peers, each with the `host:port` that its kubelet announces. */
  readonly peerServers: () => readonly { readonly name: string; readonly server: string }[];
  /** The names of the registered peers. A worker does not know them. */
  readonly registeredPeers?: () => readonly string[] | undefined;
  /** Whether this peer is in a majority now. A worker does not know. */
  readonly hasMajority?: () => boolean;
  /** The majority that this peer is in now. */
  readonly majorityView?: () => MajorityView | undefined;
  /** True once the local copy of the cluster's state is as new as the group's. */
  readonly isCurrent: () => boolean;
  readonly registry: { readonly images: ClusterImages };
  /** More methods for the kubelet's server. */
  readonly handlers: NodeHandlers;
  /** Absent on a worker. */
  readonly roles?: PeerRoles;
  readonly isWorker?: true;
  /** Authenticates and authorizes the kubelet's callers. */
  readonly access: KubeletAccess;
}
