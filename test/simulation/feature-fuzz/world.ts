/** A peer, two workers and a linked cluster, with the features of all scenarios. */
import assert from 'node:assert/strict';
import type { KubeObject } from '../../../src/api/object.js';
import { PODS, type ResourceRef } from '../../../src/api/resource.js';
import { stringifyJson } from '../../../src/base/json.js';
import type { Feature } from '../../../src/features/feature.js';
import type { FeatureParts, WholeCluster } from '../../simulator/sim-agent.js';
import type { SimPeer } from '../../simulator/sim-cluster.js';
import { SimFederation, type SimSite } from '../../simulator/sim-federation.js';

/** The namespace with the large objects, and the one that must not notice them. */
export const [TENANT, BYSTANDER] = ['tenant', 'bystander'] as const;
export const WORKER = 'w0';
export const CONTAINERS = { terminationGracePeriodSeconds: 1, containers: [{ name: 'c', image: 'app:1' }] };

export interface Scenario {
  /** What the peer runs, unless every simulated agent has the feature. */
  feature?(parts: FeatureParts): Feature;
  /** Switches the feature on, before the workers join and the tenant's objects arrive. */
  prepare?(): Promise<unknown>;
  /** Makes the feature work, and rejects unless it does its job for the bystander. */
  act(): Promise<unknown>;
}

/** An operator's pod, which counts as replaceable. */
export const ownedBy = (name: string) => [
  { apiVersion: 'example.com/v1', kind: 'App', name, uid: name, controller: true },
];

export class FeatureWorld {
  readonly federation: SimFederation;
  readonly cluster: WholeCluster;
  readonly scenarios = new Map<string, Scenario>();
  /** The log lines about work that threw. */
  readonly failures: string[] = [];
  /** The most CPU time between two simulated events, for which a real agent would stand still. */
  longestStepMs = 0;

  constructor(seed: number) {
    const feature = (parts: FeatureParts) => [...this.scenarios.values()].flatMap((one) => one.feature?.(parts) ?? []);
    this.federation = new SimFederation({
      seed,
      clusters: { home: 1, standby: 1 },
      shared: [TENANT, BYSTANDER],
      additions: { home: { workers: 2, rotation: true, feature } },
      onLog: (ms, peer, level, message, fields) => {
        const line = `${Math.round(ms)} ${peer} ${message} ${stringifyJson(fields ?? {})}`.slice(0, 400);
        if (process.env['SEED']) process.stdout.write(`${line}\n`);
        if (level === 'error' || message === 'work on a namespace failed') this.failures.push(line);
      },
    });
    ({ cluster: this.cluster } = this.federation.sites[0] as SimSite);
  }

  get peer(): SimPeer {
    return this.cluster.sim.peers[0] as SimPeer;
  }

  get agent() {
    return this.cluster.agentOf(this.peer);
  }

  list<T extends KubeObject>({ group, resource }: ResourceRef<T>, namespace?: string): readonly T[] {
    return this.peer.replica.list({ group, resource }, namespace) as readonly T[];
  }

  find<T extends KubeObject>({ group, resource, namespaced }: ResourceRef<T>, name: string): T | undefined {
    return this.peer.replica.get({ group, resource, namespace: namespaced ? BYSTANDER : '', name }) as T | undefined;
  }

  create(kind: ResourceRef, name: string, fields: object = {}): Promise<KubeObject> {
    const metadata = { name, ...(kind.namespaced && { namespace: BYSTANDER }) };
    const apiVersion = kind.group ? `${kind.group}/${kind.version}` : kind.version;
    return this.finish(this.agent.client.create(kind, { apiVersion, kind: kind.kind, metadata, ...fields }));
  }

  addPod(name: string, spec: object = {}): Promise<KubeObject> {
    const metadata = { namespace: BYSTANDER, name, ownerReferences: ownedBy(name) };
    return this.create(PODS, name, { metadata, spec: { ...CONTAINERS, nodeName: WORKER, ...spec } });
  }

  async finish<T>(work: Promise<T>): Promise<T> {
    let isSettled = false;
    void Promise.allSettled([work]).then(() => (isSettled = true));
    await this.until('a request', () => isSettled);
    return work;
  }

  async until(what: string, holds: () => unknown): Promise<void> {
    let last = process.cpuUsage().user;
    const isDone = () => {
      const now = process.cpuUsage().user;
      [this.longestStepMs, last] = [Math.max(this.longestStepMs, (now - last) / 1000), now];
      return Boolean(holds());
    };
    await this.federation.clock.run(isDone, { limitMs: 90_000, what });
  }

  async joinWorkers(): Promise<void> {
    for (const worker of this.cluster.workers) {
      const { status, body } = await this.finish(worker.join(this.peer.id, this.agent.workerApi));
      assert.equal(status, 200, body);
      await this.finish(worker.start());
    }
  }

  end(): void {
    for (const worker of this.cluster.workers) worker.crash();
    this.federation.stop();
  }
}
