/**
 * Peers that are away for weeks, switched off or in a partition of their own, while names are deleted and used again after their
 * retention has ended. Afterwards each name must show exactly the incarnation that is due, never a mixture of two.
 * If the cluster has no memory for tombstones, what a minority created may be set aside instead, but never a claim.
 */
import type { KubeObject } from '../../src/api/object.js';
import { upToOf, WATERMARK_OBJECT } from '../../src/store/replication/watermark.js';
import { stampMs } from '../../src/store/stamp.js';
import type { SimCluster, SimPeer } from '../simulator/sim-cluster.js';
import { configMap, keyOf, NAMESPACE, requestOf, type Clients } from './clients.js';
import { setAsideAt } from './checks.js';
import { bringDown, bringUp, type Fault, type FaultContext } from './faults.js';
import type { Trait } from './trait.js';

const DAY_MS = 24 * 3_600_000;
/** Peers note their contacts with every state that they broadcast; this covers a few of those, because some are lost. */
const CONTACT_MS = 4_500;
const CLAIMS = 'persistentvolumeclaims';

type Part = Parameters<typeof requestOf>[1];
type Content = KubeObject & { readonly data?: object; readonly spec?: { readonly volumeName?: string } };

/** A claim that is bound to `volumeName`. */
export const claim = (name: string, volumeName?: string) => ({
  apiVersion: 'v1',
  kind: 'PersistentVolumeClaim',
  metadata: { name, namespace: NAMESPACE },
  spec: {
    accessModes: ['ReadWriteOnce'],
    resources: { requests: { storage: '1Gi' } },
    ...(volumeName === undefined ? {} : { volumeName }),
  },
});

/** What tells one incarnation from another, and from a mixture. */
const essence = (object: Content | undefined): string =>
  object ? `${object.metadata.uid} ${object.spec?.volumeName ?? JSON.stringify(object.data)}` : 'nothing';

export class Absences implements Trait {
  readonly problems: string[] = [];
  readonly faults: readonly Fault[] = [
    {
      weight: 40,
      run: (context) => (this.wanders && this.sequence === 0 ? this.wandering(context) : this.absence(context)),
    },
  ];
  readonly wholeFaults: readonly Fault[] = [];
  private sequence = 0;
  /** The peers that will return to a majority. */
  private apart: readonly SimPeer[] = [];
  /** The incarnations that a name may show in the end, by `resource/name`. */
  private readonly due = new Map<string, readonly (Content | undefined)[]>();
  /** The uids of the ConfigMaps that were created on a side which later meets a majority. */
  private readonly mayBeSetAside = new Set<string | undefined>();

  constructor(
    private readonly cluster: SimCluster,
    private readonly clients: Clients,
    private readonly wanders = false,
  ) {}

  private get isMemoryShort(): boolean {
    return this.cluster.options.settings?.tombstoneBytes?.() === 0;
  }

  beforeMending(): void {}

  isDone(): boolean {
    return true;
  }

  finish(): void {
    const { replica } = this.cluster.peers[0] as SimPeer;
    const setAside = setAsideAt(replica);
    if (!this.isMemoryShort && setAside.length > 0) this.problems.push('objects were set aside without need');
    for (const [key, allowed] of this.due) {
      const [resource = '', name = ''] = key.split('/');
      const saved = setAside.find(({ metadata }) => metadata.name === name && this.mayBeSetAside.has(metadata.uid));
      const shown = essence((replica.get(keyOf(resource, name)) ?? saved) as Content | undefined);
      if (!allowed.map(essence).includes(shown)) {
        this.problems.push(`${key} is ${shown}, and should be ${allowed.map(essence).join(' or ')}`);
      }
      const loser = allowed.length > 1 ? allowed.find((one) => essence(one) !== shown) : undefined;
      const dropped = replica.conflicts.flatMap(({ conflict }) => conflict.dropped.map(({ value }) => value));
      if (loser && !dropped.includes(loser.spec?.volumeName)) this.problems.push(`no conflict names ${essence(loser)}`);
    }
  }

  private async absence(context: FaultContext): Promise<void> {
    const { cluster, random, note } = context;
    await this.calm(context);
    const peers = cluster.peers.map((peer) => [random.next(), peer] as const).toSorted(([a], [b]) => a - b);
    const count = 1 + random.int(Math.max(1, Math.floor((peers.length - 1) / 2)));
    const [away, rest] = [peers.slice(0, count), peers.slice(count)].map((side) => side.map(([, peer]) => peer)) as [
      [SimPeer, ...SimPeer[]],
      [SimPeer, ...SimPeer[]],
    ];
    const isOff = random.int(2) === 0;
    const round = ++this.sequence;
    const names = [CLAIMS, 'configmaps', CLAIMS, 'configmaps'].map((resource, i) => ({
      key: `${resource}/reused-${round}-${i}`,
      through: isOff || random.int(2) === 0 ? rest[0] : away[0],
      isReused: random.int(4) > 0,
    }));
    for (const { key } of names) await this.create(rest[0], key);
    await this.shareEverything();
    // The absence may begin right after a write, which peers show before their disks have it and no note covers.
    const late = random.int(2) === 0 ? `${CLAIMS}/late-${round}` : undefined;
    if (late) {
      await this.create(rest[0], late);
      await this.create(rest[0], `configmaps/last-${round}`);
      names.push({ key: late, through: rest[0], isReused: random.int(2) === 0 });
    }

    const setAsideBefore = setAsideAt(rest[0].replica).length;
    this.apart = away;
    note(`absence ${away.map(({ id }) => id).join('')} ${isOff ? 'off' : 'cut'}`);
    if (isOff) for (const peer of away) await bringDown(context, peer);
    cluster.network.partition([away, rest].map((side) => side.map(({ id }) => id)));
    const sides = isOff ? [rest] : [rest, away];
    await this.until(() => sides.every((side) => cluster.isWhole(side)));
    this.clients.resume();
    for (const { key, through } of names) await this.remove(through, key);
    for (const side of sides) await this.create(side[0], `configmaps/own-${round}-${side[0].id}`);
    await this.forget(sides, 10 * DAY_MS);
    for (const { key, through, isReused } of names) if (isReused) await this.create(through, key);
    if (!isOff) {
      const key = `${CLAIMS}/twice-${round}`;
      const [first, second] = random.int(2) === 0 ? [rest[0], away[0]] : [away[0], rest[0]];
      this.due.set(key, [await this.create(first, key), await this.create(second, key)]);
    }
    await this.forget(sides, 11 * DAY_MS);

    // One after the other: the second was in contact with the first until a moment ago.
    for (const [i, peer] of away.entries()) {
      await bringUp(context, peer);
      const back = [...rest, ...away.slice(0, i + 1)];
      cluster.network.heal();
      cluster.network.partition([back, away.slice(i + 1)].map((side) => side.map(({ id }) => id)));
      await this.until(() => cluster.isWhole(back));
    }
    cluster.network.heal();
    this.apart = [];
    if (isOff && setAsideAt(rest[0].replica).length > setAsideBefore)
      this.problems.push('a peer that was switched off had objects set aside');
  }

  /** The peers regroup at random every few weeks, so that objects reach a peer by way of others, long after they were written. */
  private async wandering(context: FaultContext): Promise<void> {
    const { cluster, random, note } = context;
    await this.calm(context);
    this.apart = cluster.peers;
    for (let round = 0; round < 5; round++) {
      const groups: SimPeer[][] = [[], [], []];
      for (const peer of cluster.peers) groups[random.int(groups.length)]?.push(peer);
      const sides = groups.filter((side) => side.length > 0) as [SimPeer, ...SimPeer[]][];
      const ids = sides.map((side) => side.map(({ id }) => id));
      note(`wandering ${ids.map((side) => side.join('')).join(' | ')}`);
      cluster.network.heal();
      cluster.network.partition(ids);
      await this.until(() => sides.every((side) => cluster.isSettled(side)));
      for (const [peer] of sides) {
        // A side deletes what it may have received by way of others.
        const held = [...this.due.keys()].filter((key) =>
          peer.replica.get(keyOf(...(key.split('/') as [string, string]))),
        );
        const doomed = held[random.int(2 * held.length + 1)];
        if (doomed) await this.remove(peer, doomed);
        for (const resource of [CLAIMS, 'configmaps'])
          await this.create(peer, `${resource}/carried-${++this.sequence}`);
      }
      await this.forget(sides, 10 * DAY_MS);
      await this.shareEverything();
    }
    cluster.network.heal();
    this.apart = [];
    this.clients.resume();
  }

  /** Ends every other fault, and stops the clients. */
  private async calm(context: FaultContext): Promise<void> {
    const { cluster } = context;
    this.clients.stop();
    cluster.network.heal();
    for (const peer of cluster.peers) {
      cluster.network.slow(peer.id, 0);
      peer.disk.free();
      await bringUp(context, peer);
    }
    await this.until(() => this.clients.idle && cluster.isSettled());
  }

  /** Lets an hour pass in which nothing is written. */
  private async shareEverything(): Promise<void> {
    const { cluster } = this;
    for (const peer of cluster.peers) peer.jump(3_600_000);
    await cluster.clock.sleep(CONTACT_MS);
  }

  /** Lets the retention pass. A side then collects its tombstones only if it has all peers or is short of memory. */
  private async forget(sides: readonly (readonly [SimPeer, ...SimPeer[]])[], ms: number): Promise<void> {
    const collectedMs = ({ replica }: SimPeer) => stampMs(upToOf(replica.get(WATERMARK_OBJECT)));
    // The watermark stops at the last deletion, which must be later than all other writes on any clock.
    const untilMs = (sides[0]?.[0].life?.clock.nowMs() ?? 0) + DAY_MS;
    for (const peer of this.cluster.peers) peer.jump(2 * DAY_MS);
    for (const [peer] of sides) {
      const key = `configmaps/passing-${++this.sequence}`;
      await this.create(peer, key);
      await this.remove(peer, key);
    }
    for (const peer of this.cluster.peers) peer.jump(ms);
    const hasCollected = (peer: SimPeer) => collectedMs(peer) > untilMs;
    if (this.isMemoryShort || sides[0]?.length === this.cluster.peers.length) {
      await this.until(() => sides.flat().every(hasCollected));
      return;
    }
    await this.cluster.clock.sleep(1_000);
    if (sides.flat().some(hasCollected)) this.problems.push('tombstones were collected while a peer was away');
  }

  private async create(peer: SimPeer, key: string): Promise<Content> {
    const [resource = '', name = ''] = key.split('/');
    const mark = `v${++this.sequence}`;
    const object = resource === CLAIMS ? claim(name, mark) : configMap(name, { [mark]: '' });
    const created = await this.write(peer, { verb: 'create', resource, name: '', object });
    this.due.set(key, [created]);
    if (resource !== CLAIMS && this.apart.includes(peer)) this.mayBeSetAside.add(created.metadata.uid);
    return created;
  }

  private async remove(peer: SimPeer, key: string): Promise<void> {
    const [resource = '', name = ''] = key.split('/');
    const object = { metadata: { finalizers: null } };
    if (resource === CLAIMS) await this.write(peer, { verb: 'patch', patch: 'merge', resource, name, object });
    await this.write(peer, { verb: 'delete', resource, name });
    this.due.set(key, [undefined]);
  }

  private async write(peer: SimPeer, part: Part): Promise<Content> {
    const id = `absence-${++this.sequence}`;
    const reply = await peer.replica.write(id, requestOf(id, part));
    if (reply.code >= 300) throw new Error(`${part.verb} ${part.resource}: ${JSON.stringify(reply.body)}`);
    return reply.body as Content;
  }

  private async until(condition: () => boolean): Promise<void> {
    while (!condition()) await this.cluster.clock.sleep(50);
  }
}
