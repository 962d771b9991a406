/** Two simulated clusters with a protected shop: a database that writes a row twice a second wherever it runs, and a front end. */
import assert from 'node:assert/strict';
import {
  conditionOf,
  isServing,
  PROTECTIONS,
  STANDBY_READY,
  type MoveRequest,
  type Protection,
  type ProtectionSpec,
} from '../../../src/api/federation/protection.js';
import type { KubeObject, Stored } from '../../../src/api/object.js';
import * as kinds from '../../../src/api/resource.js';
import type { ResourceRef } from '../../../src/api/resource.js';
import type { Client } from '../../../src/client/client.js';
import type { SimPeer } from '../../simulator/sim-cluster.js';
import { SimFederation, WITNESS, type SimFederationOptions, type SimSite } from '../../simulator/sim-federation.js';

export const SHOP = 'shop';
export const EXCLUSIVE = { mode: 'Exclusive', witness: WITNESS } as const;
const WRITE_MS = 500;

export const object = (name: string, fields: object, metadata: object = {}): KubeObject => ({
  metadata: { namespace: SHOP, name, ...metadata },
  ...fields,
});

export const template = (app: string, container: object = {}, spec: object = {}) => ({
  metadata: { labels: { app } },
  spec: { terminationGracePeriodSeconds: 2, containers: [{ name: 'c', image: 'app:1', ...container }], ...spec },
});

export const deployment = (name: string, replicas: number, container?: object, spec?: object) =>
  object(name, {
    spec: { replicas, selector: { matchLabels: { app: name } }, template: template(name, container, spec) },
  });

const DATABASE = object('db', {
  spec: {
    serviceName: 'db',
    selector: { matchLabels: { app: 'db' } },
    template: template('db', { volumeMounts: [{ name: 'data', mountPath: '/data' }] }),
    persistentVolumeClaimRetentionPolicy: { whenDeleted: 'Delete' },
    volumeClaimTemplates: [
      {
        metadata: { name: 'data' },
        spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } },
      },
    ],
  },
});

export const SHOP_OBJECTS: readonly (readonly [ResourceRef, KubeObject])[] = [
  [kinds.SECRETS, object('password', { stringData: { password: 'swordfish' } })],
  [kinds.SERVICES, object('web', { spec: { selector: { app: 'web' }, ports: [{ port: 80 }] } })],
  [kinds.STATEFULSETS, DATABASE],
  [kinds.DEPLOYMENTS, deployment('web', 2)],
];

export class World extends SimFederation {
  readonly a: SimSite;
  readonly b: SimSite;
  /** When the shop first ran in both clusters. */
  twiceAtMs: number | undefined;
  /** Every row that was acknowledged. */
  readonly written: number[] = [];
  /** The names of the shop's running pods. */
  private readonly pods = new Map<SimSite, readonly string[]>();
  private requests = 0;

  constructor(
    readonly seed: number,
    clusters: SimFederationOptions['clusters'],
    more: Partial<SimFederationOptions> = {},
  ) {
    const onLog: SimFederationOptions['onLog'] = (ms, peer, level, message, fields) =>
      process.stdout.write(`${(ms / 1000).toFixed(1)} ${peer} ${level} ${message} ${JSON.stringify(fields ?? {})}\n`);
    super({ seed, clusters, shared: [SHOP], ...(process.env['SEED'] ? { onLog } : {}), ...more });
    [this.a, this.b] = this.sites as [SimSite, SimSite];
    for (const site of [this.a, this.b]) {
      for (const { runtime } of site.machines.values()) runtime.onEvent(() => void this.observe(site));
    }
    this.clock.interval(WRITE_MS, () => {
      for (const site of [this.a, this.b].filter((one) => this.running(one).includes('db-0'))) {
        site.volume.rows = [...site.volume.rows, this.written.length];
        this.written.push(this.written.length);
      }
    });
  }

  /** Starts the clusters and the shop in `a`, and protects it. */
  async open(spec: Partial<ProtectionSpec> = {}, objects = SHOP_OBJECTS): Promise<void> {
    await this.start();
    await this.clock.run(3_000);
    await this.write(this.a, (client) => client.create(kinds.NAMESPACES, { metadata: { name: SHOP } }));
    await this.clock.run(1_000);
    for (const [kind, one] of objects) await this.write(this.a, (client) => client.create(kind, one));
    await this.until('the shop runs', () => this.running(this.a).includes('db-0'));
    const protection = {
      apiVersion: 'federation.skein.dev/v1alpha1',
      kind: 'Protection',
      metadata: { name: SHOP },
      spec: { peer: 'b', ...(spec.mode !== 'Exclusive' && { volumesMayDiverge: true }), ...spec },
    };
    await this.write(this.a, (client) => client.create<KubeObject>(PROTECTIONS, protection));
  }

  running(site: SimSite): readonly string[] {
    return this.pods.get(site) ?? [];
  }

  list<T extends KubeObject>(
    { sim }: SimSite,
    kind: ResourceRef<T>,
    namespace = kind.namespaced ? SHOP : '',
  ): Stored<T>[] {
    const all = (sim.leader ?? sim.up[0])?.replica.list(kind) ?? [];
    return all.filter(({ metadata }) => (metadata.namespace ?? '') === namespace);
  }

  names(site: SimSite, kind: ResourceRef): string[] {
    return this.list(site, kind)
      .map(({ metadata }) => metadata.name ?? '')
      .sort();
  }

  protection(site: SimSite): Stored<Protection> | undefined {
    return this.list(site, PROTECTIONS)[0];
  }

  message(site: SimSite, type = STANDBY_READY): string {
    const protection = this.protection(site);
    return (protection && conditionOf(protection, type)?.message) ?? '';
  }

  write<T>({ sim, cluster }: SimSite, act: (client: Client) => Promise<T>): Promise<T> {
    return sim.until(act(cluster.clientOf((sim.leader ?? sim.up[0]) as SimPeer)));
  }

  /** As `skein move` does. */
  async request(site: SimSite, request: Omit<MoveRequest, 'id' | 'epoch'>): Promise<void> {
    const move = {
      force: false,
      ...request,
      id: `request-${++this.requests}`,
      epoch: this.protection(site)?.status?.epoch,
    };
    await this.write(site, (client) => client.patch(PROTECTIONS, '', SHOP, 'merge', { spec: { move } }));
  }

  /** Resolves with the simulated milliseconds that it took. */
  async until(what: string, condition: () => boolean, limitMs = 120_000): Promise<number> {
    const beganMs = this.clock.monotonicMs();
    while (!condition()) {
      if (this.clock.monotonicMs() - beganMs > limitMs) {
        const sites = [this.a, this.b].map((site) => [site.name, this.running(site), this.protection(site)?.status]);
        assert.fail(`seed ${this.seed}: not within ${limitMs} ms: ${what}\n${JSON.stringify(sites, null, 1)}`);
      }
      await this.clock.run(250);
    }
    return this.clock.monotonicMs() - beganMs;
  }

  isSettledAt(home: SimSite): boolean {
    const standby = home === this.a ? this.b : this.a;
    const [own, other] = [this.protection(home), this.protection(standby)];
    if (
      !own ||
      !other ||
      !isServing(own) ||
      other.status?.phase !== 'Dormant' ||
      own.status?.epoch !== other.status.epoch
    )
      return false;
    const isReady = [own, other].every((one) => conditionOf(one, STANDBY_READY)?.status === 'True');
    return isReady && this.running(home).includes('db-0') && this.running(standby).length === 0;
  }

  settleAt(home: SimSite): Promise<number> {
    return this.until(`the shop runs in ${home.name}, with a ready standby`, () => this.isSettledAt(home));
  }

  async powerOff({ sim, cluster }: SimSite): Promise<void> {
    await sim.until(Promise.all(sim.peers.map((peer) => cluster.losePower(peer))));
  }

  async powerOn({ sim }: SimSite): Promise<void> {
    await sim.until(Promise.all(sim.peers.filter(({ isUp }) => !isUp).map((peer) => peer.start())));
  }

  assertNeverTwice(): void {
    assert.equal(this.twiceAtMs, undefined, `seed ${this.seed}: the shop ran in both clusters at ${this.twiceAtMs} ms`);
  }

  private async observe(site: SimSite): Promise<void> {
    const pods = (await Promise.all([...site.machines.values()].map((machine) => machine.running()))).flat();
    this.pods.set(
      site,
      pods.filter(({ namespace }) => namespace === SHOP).map(({ name }) => name),
    );
    if (this.running(this.a).length > 0 && this.running(this.b).length > 0) this.twiceAtMs ??= this.clock.monotonicMs();
  }
}

/** Runs a test in a world, and ends the world. */
export async function within(world: World, test: (world: World) => Promise<void>): Promise<void> {
  try {
    await test(world);
  } finally {
    world.stop();
  }
}
