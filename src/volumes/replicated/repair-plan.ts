/**
 * What a holder of a volume does about the faults that the holders report. All of them decide from the same objects,
 * and the Lease settles who acts. Pure.
 *
 * | fault | repair |
 * |---|---|
 * | the writer's pool has failed | it abandons the volume to a current copy and evicts the pods. This is a failover |
 * | the writer's data is damaged | it evicts the pods, which follow the final copy. It is a damaged copy from then on |
 * | a copy is damaged | the writer reads all of its own data. If that is sound, the copy goes to the trash, and is missing from then on |
 * | a copy is missing | the writer sends all of the volume |
 * | the last writer of an unused volume cannot send | a copy adopts the volume, and sends it |
 * | the Node of the last writer was deleted | the same, also if the writer never released the volume |
 * | the last writer has lost the data, and a user has given that up | the same |
 * | a pod waits at a copy that does not catch up, or that has moved away | it is evicted |
 */
import type { Stored } from '../../api/object.js';
import { isReady } from '../../api/readiness.js';
import { isSharedOverNfs, nodesOfVolume } from '../../api/storage/claims.js';
import type { CopyState } from '../../api/storage/current-copies.js';
import { acceptedCopiesOf } from '../../api/storage/lease-notes.js';
import type { Lease } from '../../api/types/coordination-v1.js';
import type { Node, PersistentVolume } from '../../api/types/core-v1.js';
import { takesVolumeCopies } from '../../api/workers/nodes.js';
import { abandonedAt, handedOverAt, isOpen, stateOf } from './lease-plan.js';
import { compareNumbers, type SnapshotNumber } from './snapshot-number.js';

export interface Situation {
  readonly node: string;
  readonly volume: PersistentVolume;
  readonly lease: Lease;
  readonly state: CopyState;
  readonly nodes: readonly Stored<Node>[];
  /** The newest snapshot on this machine. */
  readonly newest: SnapshotNumber | undefined;
  /** Whether the writer has reported a verification since this machine found its own damage. */
  readonly isWriterVerified: boolean;
  /** Whether the writer is no node of this cluster any more. */
  readonly isWriterGone?: boolean;
  /** Whether pods of this node use the volume, and whether they would continue on a sound node. */
  readonly hasPods: boolean;
  readonly canPodsMove: () => boolean;
}

export interface Repair {
  readonly type: 'abandon' | 'evict' | 'set-aside' | 'adopt';
  /** For how long it must have been due. */
  readonly afterMs: number;
}

/** The other holders get this long to report damage that they have found at the same time. */
const SETTLE_MS = 10_000;
/** Longer than a takeover and than the transfer of a usual difference. */
const STRANDED_MS = 30_000;
/** Longer than a reboot. */
export const ADOPT_MS = 10 * 60_000;

export const planRepair = (situation: Situation): Repair | undefined =>
  situation.state.writer === situation.node ? planForWriter(situation) : planForCopy(situation);

/** A pod can be bound to a node just before its copy moves. One that was pinned elsewhere would only come back. */
export function planForFormerHolder(
  situation: Pick<Situation, 'node' | 'volume' | 'state' | 'newest' | 'canPodsMove'>,
): Repair | undefined {
  const { node, volume, state, newest, canPodsMove } = situation;
  // A retained volume has only the name of its claim in common with the one that the pods use.
  if (!newest || state.writer === node || volume.status?.phase === 'Failed') return undefined;
  return canPodsMove() ? { type: 'evict', afterMs: STRANDED_MS } : undefined;
}

function planForWriter({ node, volume, lease, state, canPodsMove }: Situation): Repair | undefined {
  const fault = state.reports.get(node)?.fault;
  // Clients of an NFS volume stay with its last holder for as long as that is ready.
  if (state.current.length === 0 || isSharedOverNfs(volume)) return undefined;
  if (fault === 'Damaged' && canPodsMove()) return { type: 'evict', afterMs: SETTLE_MS };
  if (fault !== 'PoolFailed') return undefined;
  if (!state.isHeld) return isOpen(lease) || canPodsMove() ? { type: 'evict', afterMs: 0 } : undefined;
  return abandonedAt(lease) ? { type: 'abandon', afterMs: 0 } : undefined;
}

function planForCopy(situation: Situation): Repair | undefined {
  const { node, volume, lease, state, nodes, newest, hasPods, canPodsMove } = situation;
  const [own, writers] = [state.reports.get(node)?.fault, state.reports.get(state.writer)?.fault];
  const isWriterReady = isReady(nodes.find(({ metadata }) => metadata.name === state.writer));
  if (own === 'Damaged' && isWriterReady && !writers && situation.isWriterVerified)
    return { type: 'set-aside', afterMs: 0 };
  // A pod that waits at another of these copies takes the volume first.
  const isChosen = acceptedCopiesOf(lease).includes(node) && newest !== undefined;
  if (isChosen) return { type: 'adopt', afterMs: acceptedCopiesOf(lease).length > 1 && !hasPods ? STRANDED_MS : 0 };
  if (!state.current.includes(node)) {
    // A damaged writer may be unable to read its last writes. The pods are then better off there than waiting here.
    const mustReturn = hasPods && writers === 'Damaged' && isWriterReady;
    return mustReturn || canPodsMove() ? { type: 'evict', afterMs: STRANDED_MS } : undefined;
  }
  if (situation.isWriterGone && newest && state.current[0] === node) return { type: 'adopt', afterMs: SETTLE_MS };
  if (stateOf(lease) === 'given-up' && writers === 'Missing' && newest && state.current[0] === node)
    return { type: 'adopt', afterMs: SETTLE_MS };
  const final = handedOverAt(lease);
  if (!final || !newest || compareNumbers(final, newest) !== 0 || state.current[0] !== node) return undefined;
  if (writers === 'Damaged') return { type: 'adopt', afterMs: 0 };
  const isFree = (one: Stored<Node>) =>
    isReady(one) && takesVolumeCopies(one) && !nodesOfVolume(volume).includes(one.metadata.name);
  return writers || (!isWriterReady && nodes.some(isFree)) ? { type: 'adopt', afterMs: ADOPT_MS } : undefined;
}
