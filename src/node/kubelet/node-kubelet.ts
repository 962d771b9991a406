/** The kubelet of this machine put together: what registers its node, gets its images and runs its pods. */
import { join } from 'node:path';
import { withRelease } from '../../api/features/version.js';
import { packageVersion } from '../../platform/host/package-version.js';
import type { Clock } from '../../base/clock.js';
import type { Logger } from '../../base/log.js';
import type { Metrics } from '../../base/metrics.js';
import type { Random } from '../../base/random.js';
import type { Tracer } from '../../base/tracing.js';
import type { Node } from '../../api/types/core-v1.js';
import type { Client } from '../../client/client.js';
import type { Informer } from '../../client/informer.js';
import type { ManagedImages } from '../images/managed-images.js';
import { ImageManager } from '../images/image-manager.js';
import type { PeerImages } from '../images/peer-images.js';
import type { KubeletDeps } from './kubelet-deps.js';
import { Kubelet } from './kubelet.js';
import type { NodeSecurity } from './node-security.js';
import { NodeRegistration } from './node-registration.js';
import type { ClusterDns, DnsSettings } from './pod-network-files.js';
import type { Runtime } from '../runtime/runtime.js';
import type { MachineFacts } from '../../platform/host/machine-facts.js';
import type { NodeCapacityOptions } from './node-capacity.js';
import type { NodeFaults } from './node-faults.js';
import type { NodeIdentityOptions } from './node-identity.js';
import type { ClusterImages } from '../images/cluster-images.js';
import { VERSION } from '../../api/features/build-version.js';

export interface NodeDeps {
  readonly client: Client;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Logger;
  readonly metrics: Metrics;
  readonly tracer?: Tracer;
  readonly faults?: NodeFaults;
  readonly tokenKeys?: NonNullable<KubeletDeps['tokenKeys']>;
}

export interface NodeKubeletDeps
  extends
    NodeDeps,
    Pick<KubeletDeps, 'claims' | 'devices' | 'endpointDrain' | 'files' | 'keepData' | 'refusal' | 'view'> {
  readonly runtime: Runtime;
  readonly machine: MachineFacts;
  /** All nodes; started by the caller. */
  readonly nodes: Pick<Informer<Node>, 'addHandler'>;
  /** Absent: images come from registries only. */
  readonly peers?: PeerImages;
  readonly cluster?: ClusterImages;
  /** Remembers which images this node brought to its engine. */
  readonly managed?: ManagedImages;
  /** Undefined while the pod network works, else why it does not. */
  readonly networkProblem?: () => string | undefined;
  /** On a worker, saves its peer a read at each check of the node's status. */
  readonly watchedNode?: () => Node | undefined;
}

/** Address and resolvers are read again each time: they change while the agent runs. */
export interface NodeKubeletSettings {
  readonly nodeName: string;
  readonly address: string;
  /** The IPv6 address, in a cluster with IPv6. */
  readonly address6?: string | undefined;
  readonly kubeletPort: number;
  readonly node?: Pick<NodeIdentityOptions, 'labels' | 'annotations' | 'taints' | 'providerId' | 'providedAddress'>;
  readonly capacity?: NodeCapacityOptions;
  /** The node's data directory. */
  readonly root: string;
  readonly tmpfs: boolean;
  readonly clusterDns: ClusterDns;
  readonly hostDns: DnsSettings;
  readonly security?: NodeSecurity;
  readonly groupsPods?: boolean;
  /** True once the local copy of the cluster's state is as new as the group's. */
  readonly isCurrent: () => boolean;
}

export interface NodeKubelet {
  readonly images: ImageManager;
  /** These must be started in this order. */
  readonly kubelet: Kubelet;
  readonly registration: NodeRegistration;
}

export function createKubelet(deps: NodeKubeletDeps, settings: NodeKubeletSettings): NodeKubelet {
  const { machine, nodes } = deps;
  const { nodeName } = settings;
  const addresses = () => [settings.address, ...(settings.address6 === undefined ? [] : [settings.address6])];
  const images = new ImageManager(deps);
  const registration = new NodeRegistration(deps, {
    ...settings.node,
    ...settings.capacity,
    get providedAddress() {
      return settings.node?.providedAddress;
    },
    nodeName,
    get addresses() {
      return addresses();
    },
    kubeletVersion: withRelease(VERSION.gitVersion, packageVersion()),
    kubeletPort: settings.kubeletPort,
  });
  const kubelet = new Kubelet(
    { ...deps, images, node: registration, isCurrent: settings.isCurrent },
    {
      root: settings.root,
      tmpfs: settings.tmpfs,
      context: {
        nodeName,
        get hostIps() {
          return addresses();
        },
        get clusterDns() {
          return settings.clusterDns;
        },
        get hostDns() {
          return settings.hostDns;
        },
        ...(settings.security ? { security: settings.security } : {}),
        groupsPods: settings.groupsPods,
        // The second is where Kubernetes' guides and operators put them.
        seccompDirectories: [join(settings.root, 'seccomp'), '/var/lib/kubelet/seccomp'],
        bootId: machine.bootId,
        memoryCapacityBytes: machine.memoryBytes,
        get allocatable() {
          const { cpus: cpu, memoryBytes: memory, ephemeralStorageBytes } = machine;
          return {
            cpu,
            memory,
            'ephemeral-storage': ephemeralStorageBytes,
            ...registration.known()?.status?.allocatable,
          };
        },
      },
    },
  );
  // Another part of the cluster may have called this node unreachable: set it right at once.
  nodes.addHandler({
    onUpsert: (node) => {
      const ready = node.status?.conditions?.find(({ type }) => type === 'Ready');
      if (node.metadata.name === nodeName && ready?.status === 'Unknown') registration.refresh();
    },
  });
  return { images, kubelet, registration };
}
