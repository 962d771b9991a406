/** Removes a peer from the registry permanently: it no longer counts for a majority, and its identity is revoked. */
import { rfc3339 } from '../base/clock.js';
import { ApiError, badRequest, conflict, notFound } from '../api/errors.js';
import type { WriteReply, WriteTransaction } from '../store/object-store.js';
import {
  isSettled,
  REGISTRY_OBJECT,
  type PeerRegistry,
  type MajorityStanding,
} from '../store/replication/peer-registry.js';
import { revokedPeer, revokedPeerKey } from '../store/replication/revoked-peer.js';
import { majorityState, withoutMajority } from './majority-state.js';

/** Asks the sequencer to strike a peer off the register. */
export interface PeerRemoval {
  readonly removePeer: {
    /** The node's name, or the peer's id. */
    readonly name: string;
    /** Removes the peer even without a majority: the operator knows that the machine is permanently gone. */
    readonly force: boolean;
  };
}

const PEERS = { group: 'skein.dev', resource: 'peers' };

/** Part of the write path: never throws for what a user may have done wrong. */
export function removePeer(
  transaction: WriteTransaction,
  standing: MajorityStanding,
  { name, force }: PeerRemoval['removePeer'],
): WriteReply {
  try {
    const registry = transaction.get(REGISTRY_OBJECT) as PeerRegistry | undefined;
    const named = registry?.peers.filter((one) => one.name === name) ?? [];
    if (named.length > 1) {
      throw badRequest(
        `several peers are named ${name}: say which by its id, ${named.map(({ id }) => id).join(' or ')}`,
      );
    }
    const peer = named[0] ?? registry?.peers.find((one) => one.id === name);
    if (!registry || !peer) throw notFound(PEERS, name);
    if (registry.peers.length === 1) throw badRequest(`the peer ${name} is the only one that is registered`);
    const state = majorityState(registry, standing.voters);
    if (!state.held && !force) {
      throw conflict(
        PEERS,
        name,
        `${withoutMajority(state)}. If that machine is permanently gone and not running in another partition, confirm with --force`,
      );
    }
    if (state.held && !isSettled(registry, standing)) {
      throw new ApiError(503, 'ServiceUnavailable', 'another change of the registered peers is in progress', {
        retryAfterSeconds: 1,
      });
    }
    const peers = registry.peers.filter((one) => one !== peer);
    transaction.put(REGISTRY_OBJECT, { ...registry, peers, epoch: standing.epoch } as PeerRegistry);
    transaction.put(revokedPeerKey(peer.id), revokedPeer(peer.id, peer.name, rfc3339(transaction.nowMs)));
    const body = { removed: peer, registered: peers.length };
    return { code: 200, body, warnings: [], ...(state.held ? { majority: true } : {}) };
  } catch (error) {
    if (!(error instanceof ApiError)) throw error;
    return { code: error.code, body: error.toStatus(), warnings: [] };
  }
}
