/** Raises the format in which the store writes. There is no way back, so the sequencer checks the registry itself. */
import { serviceUnavailable } from '../api/errors.js';
import { FIRST_FORMAT } from '../api/formats.js';
import type { WriteReply, WriteTransaction } from '../store/object-store.js';
import {
  isSettled,
  levelOf,
  REGISTRY_OBJECT,
  type MajorityStanding,
  type PeerRegistry,
} from '../store/replication/peer-registry.js';
import { majorityState } from './majority-state.js';

/** A request to the sequencer. */
export interface LevelRaise {
  readonly raiseLevel: number;
}

/** Returns why the registry may not have that level now. Pure. */
export function raiseRefusal(registry: PeerRegistry, standing: MajorityStanding, level: number): string | undefined {
  if (!majorityState(registry, standing.voters).held) return 'there is no majority';
  const isRegistered = (voter: string) => registry.peers.some(({ id }) => id === voter);
  if (!isSettled(registry, standing) || !standing.voters.every(isRegistered)) return 'the peers are changing';
  const behind = registry.peers.find(({ newest = FIRST_FORMAT }) => newest < level);
  return behind && `the peer ${behind.name || behind.id} does not know it`;
}

export function raiseLevel(transaction: WriteTransaction, standing: MajorityStanding, level: number): WriteReply {
  const registry = transaction.get(REGISTRY_OBJECT) as PeerRegistry | undefined;
  if (levelOf(registry) < level) {
    const refusal = registry ? raiseRefusal(registry, standing, level) : 'no peer is registered';
    if (refusal !== undefined) {
      const error = serviceUnavailable(`cannot raise the level to ${level}: ${refusal}`);
      return { code: error.code, body: error.toStatus(), warnings: [] };
    }
    transaction.put(REGISTRY_OBJECT, { ...registry, level, epoch: standing.epoch } as PeerRegistry);
  }
  return { code: 200, body: {}, warnings: [], majority: true };
}
