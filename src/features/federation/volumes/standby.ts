/** Keeps the copies of one namespace's volumes while this cluster is its standby. */
import { withTimeout } from '../../../base/timeout.js';
import { ownValue } from '../../../base/own-value.js';
import { compareText } from '../../../base/text-order.js';
import type { Stored } from '../../../api/object.js';
import { storageClassOf } from '../../../api/quota/usage.js';
import { isReady } from '../../../api/readiness.js';
import { NODES, PERSISTENTVOLUMECLAIMS, RESOURCEQUOTAS, STORAGECLASSES } from '../../../api/resource.js';
import { requestOf } from '../../../api/storage/claims.js';
import type { Node, PersistentVolumeClaim } from '../../../api/types/core-v1.js';
import type { StorageClass } from '../../../api/types/storage-v1.js';
import type { Client } from '../../../client/client.js';
import type { ClaimCopy, DataScope, FollowedClaim } from '../protection/data.js';
import { ClaimPuller, type ClaimPullerDeps, type Member } from './claim-puller.js';
import { holderOf, volumeOfClaim } from './holders.js';
import { sourceOf, type Source } from './messages.js';
import type { Placement, VolumeRecords } from './records.js';
import { chooseNode, classProblem, MAX_STANDBY_CLAIMS, quotaProblems, type Placed } from './standby-plan.js';

export interface StandbyDeps extends ClaimPullerDeps {
  readonly client: Client;
  readonly records: VolumeRecords;
}

/** A node that is down, or has taken no first copy, for this long is replaced by another. */
const REPLACE_MS = 60_000;
/** The most concurrent pulls of one namespace. */
const MAX_PULLS = 8;
const LOOK_TIMEOUT_MS = 3_000;

interface Followed {
  readonly follower: ClaimPuller;
  /** Where copies go. The recorded node keeps its copy until the first has arrived here. */
  target?: Placed | undefined;
  targetDownMs?: number | undefined;
}

interface Due extends Member {
  readonly name: string;
  readonly node: string;
}

interface Surroundings {
  readonly nodes: readonly Stored<Node>[];
  /** The claims that exist in this cluster, as in a former home. */
  readonly live: readonly PersistentVolumeClaim[];
}

const nameOf = ({ metadata }: PersistentVolumeClaim) => metadata.name ?? '';
const isUp = (nodes: readonly Node[], name: string) => isReady(nodes.find(({ metadata }) => metadata.name === name));

export class Standby {
  /** The claims, in the order in which they may begin a pull. */
  private readonly claims = new Map<string, Followed>();

  constructor(
    private readonly deps: StandbyDeps,
    private readonly namespace: string,
  ) {}

  /** `kept` has the nodes that must keep each claim's snapshots; it is undefined while that is not known for all. */
  async follow(scope: DataScope, wanted: readonly FollowedClaim[]) {
    const { client, records } = this.deps;
    const { namespace } = this;
    const names = new Set(wanted.map(({ claim }) => nameOf(claim)));
    const isAccepted = scope.link.accepted.includes(namespace);
    for (const [name, { follower }] of this.claims) {
      if (!names.has(name) || !isAccepted) await follower.stop();
      if (!names.has(name)) this.claims.delete(name);
    }
    const { copies = {} } = await records.change(namespace, ({ copies: before = {}, replaceable = [] }) => ({
      replaceable,
      copies: Object.fromEntries(Object.entries(before).filter(([name]) => names.has(name))),
    }));
    const [nodes, classes, live, quotas] = await Promise.all([
      client.list(NODES, { resourceVersion: '0' }),
      client.list(STORAGECLASSES, { resourceVersion: '0' }),
      client.list(PERSISTENTVOLUMECLAIMS, { namespace, resourceVersion: '0' }),
      client.list(RESOURCEQUOTAS, { namespace, resourceVersion: '0' }),
    ]);
    const surroundings = { nodes: nodes.items, live: live.items };
    const classOf = (claim: PersistentVolumeClaim) =>
      classes.items.find(({ metadata }) => metadata.name === storageClassOf(claim));
    // A new claim does not take the room of one that has a copy.
    const isNew = ({ claim }: FollowedClaim) => Number(!ownValue(copies, nameOf(claim)));
    const ordered = wanted.toSorted((a, b) => isNew(a) - isNew(b));
    const usable = ordered
      .slice(0, MAX_STANDBY_CLAIMS)
      .flatMap(({ claim }) => (classProblem(claim, classOf(claim)) ? [] : [claim]));
    const others = live.items.filter((claim) => !names.has(nameOf(claim)));
    const overQuota = quotaProblems(usable, others, quotas.items);

    const states = new Map<string, ClaimCopy>();
    const due: Due[] = [];
    for (const [index, { claim, source: said }] of ordered.entries()) {
      const name = nameOf(claim);
      if (index >= MAX_STANDBY_CLAIMS) {
        states.set(name, { problem: `the namespace has more than ${MAX_STANDBY_CLAIMS} copied claims` });
        continue;
      }
      const storageClass = classOf(claim);
      const placement = ownValue(copies, name);
      const followed = this.followed(name);
      const source = sourceOf(said);
      let problem = classProblem(claim, storageClass) ?? overQuota.get(name);
      if (!problem && storageClass && source && isAccepted) {
        const node = await this.targetOf(followed, { name, source, storageClass, placement }, surroundings);
        if (node === undefined) problem = 'no node can keep a copy';
        else due.push({ name, node, source, puller: followed.follower, bytes: requestOf(claim).value });
      }
      const state = await this.stateOf(scope, name, placement, nodes.items);
      states.set(name, { ...state, problem: problem ?? state.problem });
    }
    this.begin(this.pullsOf(scope, due));
    const isKnown = [...this.claims].every(([name, { target }]) => target ?? ownValue(copies, name));
    const keepers = (name: string) => [ownValue(copies, name)?.node, this.claims.get(name)?.target?.node];
    const kept = new Map([...names].map((name) => [name, keepers(name).filter((node) => node !== undefined)]));
    return { states, kept: isKnown ? kept : undefined };
  }

  async stop(): Promise<void> {
    await Promise.all([...this.claims.values()].map(({ follower }) => follower.stop()));
  }

  private followed(claim: string): Followed {
    const followed = this.claims.get(claim) ?? {
      follower: new ClaimPuller(this.deps, { namespace: this.namespace, claim }),
    };
    this.claims.set(claim, followed);
    return followed;
  }

  /** By the first claim of each group. */
  private pullsOf(scope: DataScope, due: readonly Due[]): Map<string, () => void> {
    const pulls = new Map<string, () => void>();
    const keyOf = ({ name, node, source }: Due) => (source.group === undefined ? name : `${node}/${source.group}`);
    for (const group of Map.groupBy(due, keyOf).values()) {
      const [first, ...others] = group.toSorted((a, b) => compareText(a.name, b.name));
      if (!first) continue;
      const { name, node, puller } = first;
      const record = () => this.record(group, { node, epoch: scope.epoch });
      pulls.set(name, () => puller.pullIfDue({ scope, node, members: [first, ...others], record }));
    }
    return pulls;
  }

  /** Round robin, so that no claim starves. */
  private begin(pulls: ReadonlyMap<string, () => void>): void {
    const all = [...this.claims];
    for (const [name, followed] of all) {
      const wasPulling = followed.follower.isPulling;
      if (wasPulling || all.filter(([, { follower }]) => follower.isPulling).length < MAX_PULLS) pulls.get(name)?.();
      if (wasPulling || !followed.follower.isPulling) continue;
      this.claims.delete(name);
      this.claims.set(name, followed);
    }
  }

  private record(group: readonly Due[], placement: Placement) {
    return this.deps.records.change(this.namespace, (record) => ({
      ...record,
      copies: { ...record.copies, ...Object.fromEntries(group.map(({ name }) => [name, placement])) },
    }));
  }

  private async targetOf(
    followed: Followed,
    claim: { name: string; source: Source; storageClass: StorageClass; placement: Placement | undefined },
    { nodes, live }: Surroundings,
  ): Promise<string | undefined> {
    const { client, clock } = this.deps;
    const { source, storageClass, placement } = claim;
    const nowMs = clock.monotonicMs();
    const current = followed.target?.node ?? placement?.node;
    if (current !== undefined) {
      followed.target = { group: source.node, node: current };
      followed.targetDownMs = isUp(nodes, current) ? undefined : (followed.targetDownMs ?? nowMs);
      const { failure } = followed.follower;
      const refusesMs = failure?.node === current && failure.isOwn ? failure.sinceMs : undefined;
      if (nowMs - (followed.targetDownMs ?? refusesMs ?? nowMs) < REPLACE_MS) return current;
    }
    const old = await volumeOfClaim(
      client,
      live.find((one) => nameOf(one) === claim.name),
    );
    const earlier = old && (await holderOf(client, old)).node;
    const placed = [...this.claims.values()].flatMap((other) => (other === followed ? [] : (other.target ?? [])));
    const candidates = nodes.filter(({ metadata }) => metadata.name !== current);
    const node = chooseNode({ group: source.node, earlier, storageClass }, placed, candidates);
    if (node !== undefined) Object.assign(followed, { target: { group: source.node, node }, targetDownMs: undefined });
    return node ?? current;
  }

  private async stateOf(
    { epoch }: DataScope,
    claim: string,
    placement: Placement | undefined,
    nodes: readonly Node[],
  ): Promise<ClaimCopy> {
    const { clock } = this.deps;
    const { follower } = this.followed(claim);
    if (placement?.epoch !== epoch) return { problem: follower.failure?.text };
    // A silent home is no problem of the copy: it is what the copy is for.
    const problem = follower.failure?.isOwn ? follower.failure.text : undefined;
    const { node } = placement;
    if (!isUp(nodes, node)) return { problem: `its copy is on node ${node}, which is not ready` };
    if (!follower.copy) {
      const askedMs = clock.monotonicMs();
      const list = (late: AbortSignal) => this.deps.nodes(node, late).list({ namespace: this.namespace, claim });
      const [newest] = await withTimeout(clock, LOOK_TIMEOUT_MS, list).catch(() => []);
      if (newest) follower.copy ??= { id: newest.id, node, epoch, askedMs: askedMs - newest.ageMs, tookMs: 0 };
    }
    const { copy } = follower;
    if (copy?.epoch !== epoch) return { problem: problem ?? `node ${node} does not show its copy` };
    // The copy keeps ageing while the next one is being transferred.
    return { ageMs: clock.monotonicMs() - copy.askedMs + copy.tookMs, snapshot: copy.id, problem };
  }
}
