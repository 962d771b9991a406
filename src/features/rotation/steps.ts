/** What one peer does next in a key rotation. Pure. Stages only advance: a record that is behind never undoes one. */
import { hasReached, type RotationStage } from '../../api/skein/key-rotation.js';
import { stageIn } from './phases.js';
import { isRunning, type KeyReport, type Rotation } from './record.js';

/** What a peer has on its disk. */
export interface HeldKeys {
  /** The hash of the CA that it uses. */
  readonly activeCa: string;
  readonly newestCa: string;
  /** Its last rotation, with the ids of the peers that may get the keys from it. */
  readonly rotation?:
    { readonly id: string; readonly stage: RotationStage; readonly peers: readonly string[] } | undefined;
}

export type Step =
  | { readonly do: 'generate' }
  /** Fetch the keys from any of these peers. */
  | { readonly do: 'fetch'; readonly from: readonly string[] }
  | { readonly do: 'switch' }
  | { readonly do: 'retire' }
  /** Replace the store key. */
  | { readonly do: 'finish' };

/** False for the stale record in the store of a peer that has joined again with later keys. */
const concerns = (rotation: Rotation, held: HeldKeys) =>
  held.rotation?.id === rotation.id || held.activeCa === rotation.from;

export function nextStep(
  self: string,
  held: HeldKeys,
  rotation: Rotation | undefined,
  reportOf: (peer: string) => KeyReport | undefined,
): Step | undefined {
  const isOwn = rotation !== undefined && held.rotation?.id === rotation.id;
  const stage = held.rotation?.stage;
  if (stage === 'retired') return isOwn && mustWait(self, rotation, reportOf) ? undefined : { do: 'finish' };
  if (!rotation || !concerns(rotation, held)) return undefined;
  if (isOwn) {
    if (stage === 'trusting' && rotation.phase !== 'distribute') return { do: 'switch' };
    return stage === 'switched' && (rotation.phase === 'retire' || rotation.phase === 'done')
      ? { do: 'retire' }
      : undefined;
  }
  if (rotation.phase !== 'distribute' || !rotation.peers.some(({ id }) => id === self)) return undefined;
  if (rotation.origin === self) return { do: 'generate' };
  const holders = rotation.peers.filter(({ id, witness }) => !witness && stageIn(rotation, reportOf(id)) !== undefined);
  return holders.length > 0 ? { do: 'fetch', from: holders.map(({ id }) => id) } : undefined;
}

/** Rewriting a store loads its disk, so peers take turns. */
function mustWait(self: string, rotation: Rotation, reportOf: (peer: string) => KeyReport | undefined): boolean {
  if (!isRunning(rotation)) return false;
  const turn = rotation.peers.find(({ id }) => id === self || !hasReached(stageIn(rotation, reportOf(id)), 'finished'));
  return turn?.id !== self;
}

/**
 * The only peers that may connect, or undefined for all with a valid membership record. Whoever has the old CA key can
 * sign such a record, but cannot prove the id of another peer.
 */
export function admittedPeers(held: HeldKeys, rotation: Rotation | undefined): readonly string[] | undefined {
  const own = held.rotation;
  const pinned = own && !hasReached(own.stage, 'retired') ? own.peers : undefined;
  if (!isRunning(rotation) || !concerns(rotation, held)) return pinned;
  return rotation.peers.map(({ id }) => id).filter((id) => pinned?.includes(id) ?? true);
}
