/**
 * Hollow nodes: a real kubelet for each, over containers that are make-believe (the runtime `fake`). In a thread of their own, as
 * nodes have processors of their own; what an agent reads of its own copy of the cluster's state, they read of one that they share.
 */
import type { MessagePort } from 'node:worker_threads';
import { createKubelet } from '../../src/node/kubelet/node-kubelet.js';
import type { KubeObject, Stored } from '../../src/api/object.js';
import { CONFIGMAPS, groupResourceOf, NODES, SERVICES, type ResourceRef } from '../../src/api/resource.js';
import { parseFieldSelector } from '../../src/api/selectors/field.js';
import type { Node } from '../../src/api/types/core-v1.js';
import { systemClock } from '../../src/base/clock.js';
import { silentLogger } from '../../src/base/log.js';
import { noMetrics } from '../../src/base/metrics.js';
import { seededRandom } from '../../src/base/random.js';
import type { Client, ListOptions, ObjectList } from '../../src/client/client.js';
import { Informer, type InformerHandler } from '../../src/client/informer.js';
import type { MachineFacts } from '../../src/platform/host/machine-facts.js';
import type { NodeRegistration } from '../../src/node/kubelet/node-registration.js';
import { FakeRuntime } from '../../src/node/runtime/fake/fake-runtime.js';
import { shellProgram } from '../../src/node/runtime/fake/shell-program.js';
import { SimFiles } from '../simulator/sim-runtime.js';
import { LinkedClient } from './linked-client.js';

/** About as Docker does, in milliseconds. */
const LATENCY = {
  runSandbox: [40, 120],
  createContainer: [10, 40],
  startContainer: [20, 80],
} as const;

/** Nodes that register at the same time. */
const TOGETHER = 25;

export const nameOf = (number: number) => `hollow-${number}`;
export const addressOf = (number: number) => `172.${16 + (number >> 16)}.${(number >> 8) & 255}.${number & 255}`;

export const machineAt = (address: string): MachineFacts => ({
  architecture: 'amd64',
  bootId: address,
  machineId: address,
  systemUuid: address,
  kernelVersion: '6.1.0',
  osImage: 'Hollow',
  cpus: 32,
  memoryBytes: 64 * 2 ** 30,
  ephemeralStorageBytes: 100 * 2 ** 30,
  pressure: () => Promise.resolve({ memory: false, disk: false, pids: false }),
});

const base = { clock: systemClock, log: silentLogger, metrics: noMetrics };

/** Answers from what it watches, as an agent does from its copy of the state, where that may be a little old. */
class ReplicaClient extends LinkedClient {
  readonly nodes: Informer<Node>;
  private readonly copies: ReadonlyMap<string, Informer<KubeObject>>;

  constructor(port: MessagePort) {
    super(port);
    this.nodes = new Informer({ ...base, client: this }, NODES);
    const copied = [CONFIGMAPS, SERVICES].map(
      (resource) => new Informer<KubeObject>({ ...base, client: this }, resource),
    );
    this.copies = new Map(copied.map((informer) => [groupResourceOf(informer.resource), informer]));
  }

  async start(): Promise<void> {
    const all = [...this.copies.values(), this.nodes];
    for (const copy of all) await copy.start();
    await Promise.all(all.map(({ synced }) => synced));
  }

  /** Every ten seconds each kubelet asks for its node. */
  override async get<T extends KubeObject>(
    resource: ResourceRef<T>,
    namespace: string,
    name: string,
  ): Promise<Stored<T>> {
    const node = resource === NODES ? this.nodes.get('', name) : undefined;
    return (node as KubeObject | undefined as Stored<T> | undefined) ?? super.get(resource, namespace, name);
  }

  override async list<T extends KubeObject>(
    resource: ResourceRef<T>,
    options: ListOptions = {},
  ): Promise<ObjectList<Stored<T>>> {
    const copy = this.copies.get(groupResourceOf(resource));
    if (options.resourceVersion !== '0' || !copy?.hasSynced) return super.list(resource, options);
    const fields = parseFieldSelector(resource, options.fieldSelector ?? '');
    const items = copy
      .list(options.namespace)
      .filter((object) => fields.matches(object)) as KubeObject[] as Stored<T>[];
    return { items, resourceVersion: '0' };
  }
}

/** Starts so many nodes, which go on until the thread ends. */
export async function runHollowNodes(port: MessagePort, count: number): Promise<void> {
  const client = new ReplicaClient(port);
  /** Each node looks at itself. In real clusters every agent is told of all nodes, but by a process of its own. */
  const onNode = new Map<string, InformerHandler<Node>>();
  client.nodes.addHandler({
    onUpsert: (node, previous) => onNode.get(node.metadata.name ?? '')?.onUpsert?.(node, previous),
  });
  await client.start();
  for (let number = 0; number < count; number++) {
    const registration = await startNode(client, number, {
      addHandler: (handler) => onNode.set(nameOf(number), handler),
    });
    // Machines do not come all at once.
    while (number % TOGETHER === TOGETHER - 1 && !registration.known()) await base.clock.sleep(20);
  }
}

async function startNode(
  client: Client,
  number: number,
  nodes: Pick<Informer<Node>, 'addHandler'>,
): Promise<NodeRegistration> {
  const subnet = `10.${number >> 8}.${number & 255}`;
  const random = seededRandom(number + 1);
  const address = addressOf(number);
  const taken = new Map<string, number>();
  const reserve = (sandboxId: string) => {
    const host = taken.get(sandboxId) ?? taken.size + 2;
    taken.set(sandboxId, host);
    return Promise.resolve([`${subnet}.${host}`]);
  };
  const network = { reserve, attach: reserve, handOver: () => Promise.resolve(), detach: () => Promise.resolve() };
  const runtime = new FakeRuntime(
    { clock: base.clock, random, network },
    { programs: shellProgram, latencyMs: LATENCY, images: ['app:1'] },
  );
  const { kubelet, registration } = createKubelet(
    {
      ...base,
      random,
      client,
      nodes,
      runtime,
      machine: machineAt(address),
      files: (sources) => new SimFiles(new Map(), sources),
    },
    {
      nodeName: nameOf(number),
      address,
      kubeletPort: 10_250,
      root: '/',
      tmpfs: false,
      clusterDns: { servers: [], domain: 'cluster.local' },
      hostDns: { servers: [], searches: [], options: [] },
      isCurrent: () => true,
    },
  );
  for (const service of [kubelet, registration]) await service.start();
  return registration;
}
