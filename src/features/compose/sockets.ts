/** Serves `docker.sock` to this node's containers. A socket is in its pod's directory, and ends with that. */
import { existsSync } from 'node:fs';
import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { keyOf, type KubeObject } from '../../api/object.js';
import { ENDPOINTSLICES, NAMESPACES, SECRETS, SERVICES } from '../../api/resource.js';
import { PROJECT_LABEL } from '../../api/skein/compose-labels.js';
import { composeServiceKeys, replicasOf } from '../../api/skein/compose-replicas.js';
import type { Namespace, Secret } from '../../api/types/core-v1.js';
import type { EndpointSlice } from '../../api/types/discovery-v1.js';
import type { Cancel } from '../../base/clock.js';
import { errorText } from '../../base/log.js';
import { Informer, type InformerDeps } from '../../client/informer.js';
import { dispatch, type NodeCalls, type NodeHandlers, type ResultOf } from '../../client/node-calls/calls.js';
import { sealedInformer, TenantWork, type SealedInformer } from '../../client/tenant-work.js';
import type { Kubelet } from '../../node/kubelet/kubelet.js';
import { newestSandbox } from '../../node/kubelet/pod-model.js';
import type { Command } from '../../platform/host/command.js';
import { containersFor, type Container } from './containers.js';
import { Relay, type Read } from './relay.js';
import { mountSocket, remountSocket } from './socket-mount.js';
import { SocketServer } from './socket-server.js';

export interface SocketDeps extends InformerDeps {
  readonly command: Command;
  readonly find: Kubelet['findByUid'];
  readonly directoryOf: (uid: string) => string;
  readonly nodeName: string;
  readonly calls: NodeCalls;
  /** This node's own, which it uses without a connection. */
  readonly handlers: NodeHandlers;
}

const GATHER_MS = 50;
const SWEEP_MS = 10_000;
const MAX_SOCKETS_OF_POD = 8;

export class DockerSockets {
  private readonly services: SealedInformer<KubeObject>;
  private readonly slices: SealedInformer<EndpointSlice>;
  private readonly secrets: SealedInformer<Secret>;
  private readonly namespaces: Informer<Namespace>;
  /** The servers by their directories. */
  private readonly servers = new Map<string, SocketServer>();
  private readonly relay: Relay;
  /** Counts the changes of the cluster. */
  private version = 0;
  private cancelGather: Cancel | undefined;
  private cancelSweep: Cancel | undefined;

  constructor(private readonly deps: SocketDeps) {
    const read: Read = (node, parameters, signal) =>
      node === deps.nodeName
        ? (dispatch(deps.handlers, 'containers.read', parameters, {
            caller: {},
            data: Readable.from([]),
            signal,
          }) as Promise<ResultOf<'containers.read'>>)
        : deps.calls.call(node, 'containers.read', parameters, { signal });
    this.relay = new Relay(read);
    const labelSelector = PROJECT_LABEL;
    this.services = sealedInformer(new Informer(deps, SERVICES, { labelSelector }));
    this.slices = sealedInformer(
      new Informer(deps, ENDPOINTSLICES, {
        labelSelector,
        indexes: { service: composeServiceKeys },
      }),
    );
    this.secrets = sealedInformer(new Informer(deps, SECRETS, { labelSelector }));
    this.namespaces = new Informer(deps, NAMESPACES);
    const changed = () => this.changed();
    for (const informer of this.informers) informer.addHandler({ onUpsert: changed, onDelete: changed });
  }

  /** Returns the path to mount in a container that is about to be created. */
  async create(uid: string, container: string): Promise<string> {
    const others = (await this.containersOf(uid)).filter((name) => name !== container);
    if (others.length >= MAX_SOCKETS_OF_POD)
      throw new Error(`at most ${MAX_SOCKETS_OF_POD} containers of a pod can have docker.sock`);
    const { server, directory } = await this.open(uid, container);
    return mountSocket(this.deps.command, server, directory);
  }

  /** Serves the containers that an earlier agent has started. */
  async adopt(uid: string): Promise<void> {
    for (const container of await this.containersOf(uid)) {
      const { server, directory } = await this.open(uid, container);
      await remountSocket(this.deps.command, server, directory).catch((error: unknown) =>
        this.deps.log.warn('a container has lost docker.sock; restart it', { uid, container, error: errorText(error) }),
      );
    }
  }

  async stop(): Promise<void> {
    await Promise.all(this.informers.map((informer) => informer.stop()));
    this.cancelGather?.();
    this.cancelSweep?.();
    for (const server of this.servers.values()) server.close();
  }

  private get informers() {
    return [this.services, this.slices, this.secrets, this.namespaces];
  }

  private containersOf(uid: string): Promise<string[]> {
    return readdir(this.deps.directoryOf(uid)).catch(() => []);
  }

  private async open(uid: string, container: string) {
    for (const informer of this.informers) await informer.start();
    this.cancelSweep ??= this.deps.clock.interval(SWEEP_MS, () => this.sweep());
    const directory = join(this.deps.directoryOf(uid), container);
    const namespace = () => this.deps.find(uid)?.pod.metadata.namespace;
    const served = new SocketServer(this.deps.clock, this.viewOf(uid, container), namespace, this.relay);
    this.servers.get(directory)?.close();
    this.servers.set(directory, served);
    return { server: served.server, directory };
  }

  private viewOf(uid: string, container: string): () => readonly Container[] | undefined {
    let last: { key: string; containers: readonly Container[]; oversized: readonly string[] } | undefined;
    return () => {
      const found = this.deps.find(uid);
      if (!found || !this.informers.every(({ hasSynced }) => hasSynced)) return undefined;
      const { pod, observed } = found;
      const address = newestSandbox(observed)?.ips[0] ?? pod.status?.podIP;
      const id = observed.containers.find(({ name, state }) => name === container && state !== 'exited')?.id;
      const key = [this.version, pod.metadata.resourceVersion, id, address].join();
      if (last?.key === key) return last.containers;
      const self = this.services.get(pod.metadata.namespace, container);
      const { results } = new TenantWork(this.deps, 'docker-sockets').scan({ own: this.services.all() }, ({ own }) => [
        containersFor(
          { pod, container, id, address, service: self },
          {
            services: own,
            namespaceOf: (name) => this.namespaces.get('', name),
            secretOf: (namespace, name) => this.secrets.get(namespace, name),
            replicasOf: (service) => replicasOf(this.slices.byIndex('service', keyOf(service))),
          },
        ),
      ]);
      const view = {
        containers: results.flatMap(({ containers }) => containers),
        oversized: results.flatMap(({ oversized }) => oversized),
      };
      for (const namespace of view.oversized.filter((name) => !last?.oversized.includes(name)))
        this.deps.log.warn('docker.sock leaves out a namespace that is over the limit', { namespace, pod: keyOf(pod) });
      last = { key, ...view };
      return view.containers;
    };
  }

  private changed(): void {
    this.version++;
    this.cancelGather ??= this.deps.clock.timer(GATHER_MS, () => {
      this.cancelGather = undefined;
      for (const server of this.servers.values()) server.notify();
    });
  }

  private sweep(): void {
    for (const [directory, server] of this.servers) {
      if (existsSync(join(directory, '../..'))) continue;
      server.close();
      this.servers.delete(directory);
    }
  }
}
