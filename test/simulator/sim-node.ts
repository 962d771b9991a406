/** The node of a simulated peer or worker: the real kubelet, provisioner and trash on a simulated machine. */
import { createKubelet, type NodeDeps, type NodeKubelet } from '../../src/node/kubelet/node-kubelet.js';
import { NODES, PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES } from '../../src/api/resource.js';
import type { Node } from '../../src/api/types/core-v1.js';
import type { Clock } from '../../src/base/clock.js';
import type { Service } from '../../src/base/lifecycle.js';
import { createEventRecorder } from '../../src/client/event-recorder.js';
import { Informer } from '../../src/client/informer.js';
import type { Runtime } from '../../src/node/runtime/runtime.js';
import { ClaimVolumes } from '../../src/volumes/claims/claim-volumes.js';
import { localProvisioner } from '../../src/volumes/local/provisioner.js';
import { TrashKeeper } from '../../src/volumes/trash/keeper.js';
import type { SimMachine } from './sim-machine.js';
import { onClock, runtimeOn, SimFiles } from './sim-runtime.js';

export const KUBELET_PORT = 10_250;

export interface Extension {
  /** Started before the kubelet. */
  readonly services: readonly Service[];
  /** What the kubelet uses. */
  readonly runtime: Runtime;
}

export interface SimNodeSettings {
  readonly nodeName: string;
  readonly trashMs: number;
  readonly isCurrent: () => boolean;
  readonly extend?: (runtime: Runtime, hasPods: (namespace: string) => boolean) => Extension | undefined;
}

export interface SimNode {
  /** In the order to start them. */
  readonly services: readonly Service[];
  readonly keeper: TrashKeeper;
  readonly parts: Pick<NodeKubelet, 'kubelet' | 'registration'> & { readonly nodes: Informer<Node> };
}

/** A clock whose monotonic time includes the time that the machine skipped. */
export const withSkippedTime = (clock: Clock, machine: SimMachine): Clock =>
  Object.assign(Object.create(clock) as Clock, { monotonicMs: () => clock.monotonicMs() + machine.skippedMs });

export function createSimNode(
  node: NodeDeps,
  machine: SimMachine,
  { nodeName, trashMs, isCurrent, extend }: SimNodeSettings,
): SimNode {
  const { clock } = node;
  const nodes = new Informer(node, NODES);
  const pool = onClock(machine.volumes, clock);
  const claims = new Informer(node, PERSISTENTVOLUMECLAIMS);
  const volumes = new Informer(node, PERSISTENTVOLUMES);
  const keeper = new TrashKeeper(
    {
      ...node,
      clock: withSkippedTime(clock, machine),
      events: createEventRecorder(node, { component: 'kubelet', host: nodeName }),
      disk: onClock(machine.trash, clock),
      volumes,
      claims,
    },
    nodeName,
    trashMs,
  );
  const { trash } = keeper;
  const provisioner = localProvisioner(
    {
      ...node,
      pool,
      claims,
      volumes,
      forget: async (volume, disposal) => {
        await trash.put(volume, disposal);
      },
      needCopies: () => Promise.reject(new Error('nothing is copied in a simulation')),
      fill: () => Promise.reject(new Error('nothing is copied in a simulation')),
    },
    nodeName,
  );
  const runtime = runtimeOn(machine.runtime, clock);
  const hasPods = (namespace: string): boolean =>
    kubelet.running().some(({ pod }) => pod.metadata.namespace === namespace);
  const extension = extend?.(runtime, hasPods);
  const { kubelet, registration } = createKubelet(
    {
      ...node,
      nodes,
      runtime: extension?.runtime ?? runtime,
      machine: machine.facts,
      files: (sources) => new SimFiles(machine.files, sources),
      claims: new ClaimVolumes({
        ...node,
        pool,
        command: { run: () => Promise.reject(new Error('there are no programs in a simulation')) },
        hostPath: ({ path }) => Promise.resolve(path),
        acquire: () => Promise.reject(new Error('nothing is copied in a simulation')),
        endedAtMs: () => Promise.resolve(0),
      }),
    },
    {
      nodeName,
      address: machine.address,
      kubeletPort: KUBELET_PORT,
      root: '/',
      tmpfs: false,
      clusterDns: { servers: [], domain: 'cluster.local' },
      hostDns: { servers: [], searches: [], options: [] },
      isCurrent,
    },
  );
  const added = extension?.services ?? [];
  return {
    services: [...added, nodes, provisioner, keeper, claims, volumes, kubelet, registration],
    keeper,
    parts: { kubelet, registration, nodes },
  };
}
