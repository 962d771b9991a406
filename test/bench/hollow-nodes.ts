/**
 * A cluster of one whole control plane in this thread and many hollow nodes in another: the real store on a real disk, the API's
 * pipeline, scheduler, controllers, and a real kubelet for each node. What is not there: HTTPS, and what nodes do to a kernel.
 */
import { MessageChannel, Worker } from 'node:worker_threads';
import { fencedClients } from '../../src/agent/api.js';
import { loadConfig } from '../../src/agent/config-loader.js';
import { createControlPlane } from '../../src/agent/control-plane.js';
import { createStore } from '../../src/agent/store.js';
import { PODS } from '../../src/api/resource.js';
import { KindRegistry } from '../../src/api/schema/registry.js';
import type { Node, Pod } from '../../src/api/types/core-v1.js';
import { systemClock } from '../../src/base/clock.js';
import type { Service } from '../../src/base/lifecycle.js';
import { noMetrics } from '../../src/base/metrics.js';
import { seededRandom } from '../../src/base/random.js';
import type { Logger } from '../../src/base/log.js';
import type { Client } from '../../src/client/client.js';
import { Informer } from '../../src/client/informer.js';
import { createApiPipeline } from '../../src/control/apiserver/pipeline.js';
import { Membership } from '../../src/p2p/membership.js';
import type { Member } from '../../src/p2p/membership-view.js';
import type { PeerId, Transport } from '../../src/p2p/transport.js';
import { LevelDisk } from '../../src/store/level-disk.js';
import { addressOf, nameOf } from './hollow-kubelets.js';
import { serveClient } from './linked-client.js';

const { serviceCidr, ...SETTINGS } = loadConfig({ name: 'hollow-0' }, {}, undefined);
/** Room for a /24 a node. */
const IDENTITY = { clusterCidr: '10.0.0.0/9', serviceCidr, caCertPem: 'a certificate' };

/** Nobody else is there. */
function alone(): Transport {
  const none = () => () => undefined;
  const done = () => Promise.resolve();
  return {
    name: 'nobody',
    self: { id: 'hollow' as PeerId, name: 'hollow-0', addresses: [] },
    start: done,
    stop: done,
    peers: () => [],
    pathOf: () => undefined,
    subscribe: none,
    send: () => false,
    onMessage: none,
    publish: () => undefined,
    onGossip: none,
    addAddresses: () => undefined,
    hangUp: () => undefined,
  };
}

/** Every node is a peer that lives, though the store has one member. */
class HollowMembership extends Membership {
  private readonly others: Member[] = [];

  override members(): readonly Member[] {
    return [...super.members(), ...this.others];
  }

  add(numbers: readonly number[]): void {
    for (const number of numbers) {
      const name = nameOf(number);
      const attributes = { address: addressOf(number), kubeletPort: 10_250, version: 'hollow' };
      this.others.push({ id: name as PeerId, name, addresses: [], liveness: 'alive', sinceMs: 0, attributes });
    }
    // Whoever watches is told.
    this.setAttributes({ ...super.members()[0]?.attributes, count: this.others.length });
  }
}

export const isReady = ({ status }: Node | Pod): boolean =>
  status?.conditions?.some((one) => one.type === 'Ready' && one.status === 'True') === true;

export class HollowCluster {
  readonly client: Client;
  private readonly services: Service[];
  /** Pods that are ready. */
  ready = 0;
  private readonly membership: HollowMembership;

  constructor(directory: string, log: Logger) {
    const base = { clock: systemClock, random: seededRandom(1), log, metrics: noMetrics };
    const registry = KindRegistry.load();
    const transport = alone();
    const membership = new HollowMembership(base, transport);
    this.membership = membership;
    membership.setAttributes({ address: addressOf(0), apiPort: 6443, kubeletPort: 10_250, version: 'hollow' });
    const mesh = {
      transport,
      membership,
      hasLink: () => true,
      tcpProbe: async () => true,
      podAnswers: async () => true,
    };
    const founding = { identity: IDENTITY, founded: true };
    const store = createStore(base, SETTINGS, founding, mesh, registry, new LevelDisk(directory));
    const { replica, writes } = store;
    const clusterSecret = new Uint8Array(32).fill(7);
    const pipeline = createApiPipeline({ ...base, registry, store: replica, writes, clusterSecret });
    const frontProxy = { isCurrent: () => true, authorityPem: () => Promise.resolve('a certificate') };
    const metricsApis = { versions: () => [], get: () => Promise.reject(new Error('no metrics')) } as never;
    const api = { ...pipeline, frontProxy, metricsApis, clientFor: fencedClients(replica, pipeline, base.random) };
    const ca = {
      bundlePem: IDENTITY.caCertPem,
      signRequest: () => Promise.reject(new Error('nothing is signed here')),
    };
    const keyring = { ca, trustedPem: ca.bundlePem, onKeysChange: () => () => undefined };
    const fail = (error: unknown) => log.error('the control plane ended', { error: String(error) });
    const control = createControlPlane(
      base,
      SETTINGS,
      { identity: IDENTITY, keyring },
      mesh,
      store,
      api,
      registry,
      fail,
    );
    this.client = pipeline.client;
    const pods = new Informer({ ...base, client: this.client }, PODS);
    pods.addHandler({
      onUpsert: (pod, previous) => {
        this.ready += Number(isReady(pod)) - Number(previous !== undefined && isReady(previous));
      },
    });
    this.services = [membership, replica, pipeline.followers, ...control, pods];
  }

  async start(): Promise<void> {
    for (const service of this.services) await service.start();
  }

  /** Adds so many nodes, which register themselves. */
  startNodes(count: number): void {
    this.membership.add(Array.from({ length: count }, (_, number) => number).slice(1));
    const { port1, port2 } = new MessageChannel();
    serveClient(this.client, port1);
    const worker = new Worker(process.argv[1] ?? '', { workerData: { port: port2, count }, transferList: [port2] });
    worker.on('error', (error) => {
      throw error;
    });
  }
}
