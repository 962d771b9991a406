/** What orderly shutdowns (ADR 61) mean for the copies of a volume. */
import { isOffOnPurpose, isShuttingDown } from '../../api/skein/maintenance.js';
import { KUBELET_LABEL } from '../../api/skein/node-kinds.js';
import { isReady } from '../../api/readiness.js';
import { nodesOfVolume } from '../../api/storage/claims.js';
import type { Node, PersistentVolume } from '../../api/types/core-v1.js';
import type { Clock } from '../../base/clock.js';
import { majoritySize } from '../../base/majority.js';
import type { Lister } from '../../client/informer.js';

export interface DepartureDeps {
  readonly clock: Clock;
  readonly nodes: Lister<Node>;
  /** The names of the registered peers, where they are known. */
  readonly registeredPeers?: () => readonly string[] | undefined;
}

/** A machine that shuts down stays until the writers that shut down with it have sent their final copies. */
export const receivesCopies = (node: Node | undefined): boolean => isReady(node) || isShuttingDown(node);

/**
 * Whether a shutdown may keep the writer from sending its last writes. Its copies then count as outdated at once: it
 * could not say so after the majority has ended, and they must not take over when they are the first to boot.
 */
export function mayBeCutShort(
  { clock, nodes, registeredPeers }: DepartureDeps,
  writer: string,
  volume: PersistentVolume,
): boolean {
  const homes = nodesOfVolume(volume).flatMap((home) => (home === writer ? [] : [nodes.get('', home)]));
  if (homes.length === 0) return false;
  if (isShuttingDown(nodes.get('', writer)) || areCopiesOff(homes, clock.nowMs())) return true;
  return isMajorityEnding(nodes.list(), registeredPeers?.()?.length ?? 0, clock.nowMs());
}

/** Whether none of the machines with a copy is ready, and not only because of failures. */
const areCopiesOff = (homes: readonly (Node | undefined)[], nowMs: number): boolean =>
  homes.some((home) => isOffOnPurpose(home, nowMs)) && !homes.some(isReady);

/**
 * Whether the majority may end with the peers that shut down. A witness has no Node, so its vote is not relied on.
 * @param registered the number of registered peers, or 0 where it is not known.
 */
function isMajorityEnding(nodes: readonly Node[], registered: number, nowMs: number): boolean {
  const peers = nodes.filter(({ metadata }) => metadata.labels?.[KUBELET_LABEL] === undefined);
  if (!peers.some((peer) => isOffOnPurpose(peer, nowMs))) return false;
  return peers.filter(isReady).length < majoritySize(Math.max(registered, peers.length));
}
