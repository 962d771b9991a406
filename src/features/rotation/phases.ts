/**
 * The phases of a key rotation, as the sequencer advances them. Pure.
 *
 * | phase | each peer | ends when |
 * |---|---|---|
 * | `distribute` | gets the new keys and trusts them too | all are `trusting`, and the new CA is published |
 * | `switch` | signs and encrypts with the new keys | all are `switched`, tokens and nodes are renewed, the grace period is over |
 * | `retire` | deletes the old keys, then replaces its store key | all are `finished`, and a witness has the Secrets under the new key |
 * | `done` | | |
 *
 * A peer reports a stage only once it is on its disk, and a phase ends only when all have reported. So no peer uses a
 * key that another does not trust, whoever crashes and whenever.
 */
import { rfc3339 } from '../../base/clock.js';
import {
  DEFAULT_GRACE_SECONDS,
  hasReached,
  STAGES,
  type RotationOrder,
  type RotationPeer,
  type RotationStage,
} from '../../api/skein/key-rotation.js';
import { KEYS_ATTRIBUTE, type KeyReport, type Rotation } from './record.js';

export function reportIn(attributes: Readonly<Record<string, unknown>>): KeyReport | undefined {
  const { ca, id, stage } = (attributes[KEYS_ATTRIBUTE] ?? {}) as Readonly<Record<string, unknown>>;
  if (typeof ca !== 'string') return undefined;
  const known = STAGES.find((one) => one === stage);
  return typeof id === 'string' && known ? { ca, id, stage: known } : { ca };
}

export interface PeerState extends RotationPeer {
  readonly alive: boolean;
  /** The peer's report, even if it died after reporting. */
  readonly report: KeyReport | undefined;
}

/** What outside the peers still depends on the old keys. */
export interface Dependents {
  /** Objects that must change before the phase ends, such as `Secret ci/deployer`. */
  readonly objects: readonly string[];
  /** Names of nodes whose own certificate the old CA signed. */
  readonly nodes: readonly string[];
}

export interface Observed {
  readonly nowMs: number;
  /** The registered peers. */
  readonly peers: readonly PeerState[];
  readonly dependents: Dependents;
}

export type Decision =
  { readonly ok: true; readonly rotation: Rotation } | { readonly ok: false; readonly reason: string };

const refuse = (reason: string): Decision => ({ ok: false, reason });
const plain = ({ id, name, witness }: RotationPeer): RotationPeer => ({ id, name, ...(witness ? { witness } : {}) });
const namesOf = (peers: readonly RotationPeer[]) => peers.map(({ name }) => name).join(', ');
const isAmong = (peers: readonly RotationPeer[], { id }: RotationPeer) => peers.some((peer) => peer.id === id);

export const stageIn = ({ id }: Rotation, report: KeyReport | undefined): RotationStage | undefined =>
  report?.id === id ? report.stage : undefined;

/** Why these names cannot be left out. `nodes` are those with certificates of their own. */
function withoutProblem(without: readonly string[], peers: readonly PeerState[], nodes: readonly string[]) {
  const unknown = without.find((name) => !nodes.includes(name) && !peers.some((peer) => peer.name === name));
  if (unknown !== undefined) return `"${unknown}" is neither a registered peer nor a worker or an upstream kubelet`;
  const running = peers.filter(({ name, alive }) => alive && without.includes(name));
  return running.length > 0 ? `${namesOf(running)} is running: only a peer that is down can be left out` : undefined;
}

export interface Beginning {
  readonly id: string;
  readonly self: string;
  readonly caHash: string;
  readonly nowMs: number;
  readonly peers: readonly PeerState[];
  readonly nodes: readonly string[];
}

export function beginRotation(order: RotationOrder, { id, self, caHash, nowMs, peers, nodes }: Beginning): Decision {
  const { without = [], graceSeconds = DEFAULT_GRACE_SECONDS } = order;
  const problem = withoutProblem(without, peers, nodes);
  if (problem !== undefined) return refuse(problem);
  const taking = peers.filter(({ name }) => !without.includes(name));
  const away = taking.filter(({ alive }) => !alive);
  if (away.length > 0) {
    return refuse(
      `${namesOf(away)} cannot be reached: start it, remove it with \`skein peer remove\`, or leave it out with --without`,
    );
  }
  const silent = taking.filter(({ report }) => !report);
  if (silent.length > 0) return refuse(`${namesOf(silent)} has not reported its keys yet: try again`);
  const confirmed = order.peers ?? [];
  if (confirmed.length !== taking.length || !taking.every((peer) => confirmed.includes(peer.id)))
    return refuse('the registered peers have changed: run the command again');
  if (!confirmed.includes(self)) return refuse('this peer is not registered yet: try again, or ask another');
  return {
    ok: true,
    rotation: {
      id,
      phase: 'distribute',
      from: caHash,
      origin: self,
      peers: taking.map(plain),
      missed: peers.filter((peer) => !taking.includes(peer)).map(plain),
      skippedNodes: without.filter((name) => nodes.includes(name)),
      graceMs: graceSeconds * 1000,
      startedMs: nowMs,
    },
  };
}

/** Leaves more out of a rotation in progress, or changes its grace period. */
export function amendRotation(
  rotation: Rotation,
  { without = [], graceSeconds }: RotationOrder,
  { peers, nodes }: Pick<Beginning, 'peers' | 'nodes'>,
): Decision {
  const isLeftOut = ({ name }: RotationPeer) => without.includes(name);
  const problem = withoutProblem(without, peers, nodes);
  if (problem !== undefined) return refuse(problem);
  return {
    ok: true,
    rotation: {
      ...rotation,
      peers: rotation.peers.filter((peer) => !isLeftOut(peer)),
      missed: [...rotation.missed, ...rotation.peers.filter(isLeftOut)],
      skippedNodes: [...new Set([...rotation.skippedNodes, ...without.filter((name) => nodes.includes(name))])],
      graceMs: graceSeconds === undefined ? rotation.graceMs : graceSeconds * 1000,
    },
  };
}

const GOALS = { distribute: 'trusting', switch: 'switched', retire: 'finished' } as const;

function lagging(rotation: Rotation, { peers }: Observed): PeerState[] {
  if (rotation.phase === 'done') return [];
  const goal = GOALS[rotation.phase];
  return peers.filter((peer) => isAmong(rotation.peers, peer) && !hasReached(stageIn(rotation, peer.report), goal));
}

/** Why the phase does not end, one text for each cause. */
export function waitingFor(rotation: Rotation, observed: Observed): string[] {
  const peers = lagging(rotation, observed).map(({ name, alive }) => {
    if (!alive) return `peer ${name}, which is down: start it, or run \`skein rotate --without ${name}\``;
    return `peer ${name}`;
  });
  if (peers.length > 0 || rotation.phase === 'done') return peers;
  const { objects, nodes } = observed.dependents;
  if (rotation.phase !== 'switch') return [...objects];
  const endMs = (rotation.switchedMs ?? 0) + rotation.graceMs;
  return [
    ...objects,
    ...nodes
      .filter((name) => !rotation.skippedNodes.includes(name))
      .map(
        (name) =>
          `node ${name}, whose certificate is of the old CA: start it if it is a worker, join it again if not, or run \`skein rotate --without ${name}\``,
      ),
    ...(rotation.switchedMs !== undefined && observed.nowMs < endMs
      ? [`the end of the grace period at ${rfc3339(endMs)}`]
      : []),
  ];
}

/** Returns the next step, or undefined when there is none to take yet. `newId` is used if new keys are needed. */
export function nextRotation(rotation: Rotation, observed: Observed, newId: string): Rotation | undefined {
  const pruned = withoutDeparted(rotation, observed.peers);
  if (pruned) return pruned;
  const taking = observed.peers.filter((peer) => isAmong(rotation.peers, peer));
  const holder = taking.find(({ report, witness }) => !witness && stageIn(rotation, report) !== undefined);
  const isComplete = waitingFor(rotation, observed).length === 0;
  switch (rotation.phase) {
    case 'distribute': {
      if (holder?.report) return isComplete ? { ...rotation, phase: 'switch', to: holder.report.ca } : undefined;
      if (taking.some(({ id }) => id === rotation.origin)) return undefined;
      // The keys are lost with their origin. Under a new id, copies that turn up later are replaced.
      const origin = taking.find(({ witness, alive }) => alive && !witness);
      return origin && { ...rotation, id: newId, origin: origin.id };
    }
    case 'switch': {
      if (rotation.switchedMs !== undefined) return isComplete ? { ...rotation, phase: 'retire' } : undefined;
      const hasSwitched = lagging(rotation, observed).length === 0 && observed.dependents.objects.length === 0;
      return hasSwitched ? { ...rotation, switchedMs: observed.nowMs } : undefined;
    }
    case 'retire':
      return isComplete ? { ...rotation, phase: 'done' } : undefined;
    case 'done':
      return undefined;
  }
}

/** Drops the peers that were removed, and the missed ones that are back with the new keys. */
function withoutDeparted(rotation: Rotation, registered: readonly PeerState[]): Rotation | undefined {
  const lacking = registered.filter(
    ({ report, alive }) => !(rotation.phase === 'done' && alive && report?.ca === rotation.to),
  );
  const missed = rotation.missed.filter((peer) => isAmong(lacking, peer));
  const peers = rotation.phase === 'done' ? rotation.peers : rotation.peers.filter((peer) => isAmong(registered, peer));
  const isSame = missed.length === rotation.missed.length && peers.length === rotation.peers.length;
  return isSame ? undefined : { ...rotation, peers, missed };
}
