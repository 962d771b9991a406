/** A node with what runs on it. Sums are kept by adding and taking away pods, never by counting again. */
import { HeldPorts } from '../../api/placement/host-ports.js';
import type { Node, Taint } from '../../api/types/core-v1.js';
import { NodeAmounts, type Room } from './node-amounts.js';
import type { PodInfo } from './pod-info.js';
import { quantityValue, Resources } from './resources.js';
import type { LabelMap } from './selectors.js';

export const ZONE = 'topology.kubernetes.io/zone';

const NO_TAINTS: readonly Taint[] = Object.freeze([]);
/** A pod's topology key can be `constructor`. */
const withoutPrototype = (labels?: LabelMap) => Object.setPrototypeOf({ ...labels }, null) as LabelMap;

/** What the pods of one priority take together. */
interface Load {
  pods: number;
  readonly requested: Resources;
}

export class NodeInfo extends NodeAmounts implements Room {
  /** Absent while only pods on this node are known (or after the node was deleted under them). */
  node: Node | undefined;
  labels = withoutPrototype();
  taints: readonly Taint[] = NO_TAINTS;
  hasZone = false;
  unschedulable = false;
  allocatable = new Resources();
  /** How many pods the node takes; 0 when it does not say. */
  maxPods = 0;
  readonly requested = new Resources();
  readonly pods = new Map<string, PodInfo>();
  /** Pods that {@link shift} pretends there are beside `pods`. */
  private shifted = 0;
  /** Loads by priority. */
  private readonly loads = new Map<number, Load>();
  readonly ports = new HeldPorts();

  constructor(readonly name: string) {
    super();
  }

  setNode(node: Node | undefined): void {
    this.node = node;
    this.labels = withoutPrototype(node?.metadata.labels);
    this.taints = node?.spec?.taints?.length ? node.spec.taints : NO_TAINTS;
    this.hasZone = this.labels[ZONE] !== undefined;
    this.unschedulable = node?.spec?.unschedulable === true;
    const amounts = node?.status?.allocatable ?? node?.status?.capacity;
    this.allocatable = Resources.of(amounts);
    this.maxPods = quantityValue(amounts?.['pods']);
    this.note(this);
  }

  addPod(pod: PodInfo): void {
    this.pods.set(pod.key, pod);
    this.requested.add(pod.requests);
    this.note(this);
    this.countLoad(pod, 1);
    for (const port of pod.hostPorts) this.ports.count(port, 1);
  }

  removePod(pod: PodInfo): void {
    if (!this.pods.delete(pod.key)) return;
    this.requested.add(pod.requests, -1);
    this.note(this);
    this.countLoad(pod, -1);
    for (const port of pod.hostPorts) this.ports.count(port, -1);
  }

  get podCount(): number {
    return this.pods.size + this.shifted;
  }

  /**
   * Adjusts {@link Room} and ports as if the pod were added (1) or removed (-1). This must be undone before any other
   * code reads them.
   */
  shift(pod: PodInfo, by: 1 | -1): void {
    this.shifted += by;
    this.requested.add(pod.requests, by);
    this.note(this);
    for (const port of pod.hostPorts) this.ports.count(port, by);
  }

  /**
   * What there would be without the pods of lower priority; undefined when there are none. The work grows with
   * priorities, not pods.
   */
  roomWithoutBelow(priority: number): Room | undefined {
    let podCount = this.pods.size;
    let requested: Resources | undefined;
    for (const [each, load] of this.loads) {
      if (each >= priority) continue;
      podCount -= load.pods;
      requested = (requested ?? new Resources().add(this.requested)).add(load.requested, -1);
    }
    return requested && { allocatable: this.allocatable, requested, podCount, maxPods: this.maxPods };
  }

  private countLoad({ priority, requests }: PodInfo, by: 1 | -1): void {
    let load = this.loads.get(priority);
    if (!load) this.loads.set(priority, (load = { pods: 0, requested: new Resources() }));
    load.pods += by;
    load.requested.add(requests, by);
    if (load.pods === 0) this.loads.delete(priority);
  }
}
