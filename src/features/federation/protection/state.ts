/**
 * A protection's state of record in one cluster: JSON in the Lease `protection-NAMESPACE`. Leases change only with a
 * majority of the registered peers and by compare-and-set, so the state has one history however the cluster is
 * partitioned.
 */
import type { Stored } from '../../../api/object.js';
import { isNotFound } from '../../../api/errors.js';
import { FENCED, FENCING_NAMESPACE, NO_DEADLINE, stateLeaseName } from '../../../api/federation/fencing.js';
import type { Phase, ProtectionSpec } from '../../../api/federation/protection.js';
import { LEASES } from '../../../api/resource.js';
import type { Lease } from '../../../api/types/coordination-v1.js';
import type { Client } from '../../../client/client.js';
import type { ClaimSource } from './data.js';

/** Label of the Lease; its value is the namespace. */
export const STATE_OF = 'federation.skein.dev/state-of';
const STATE = 'federation.skein.dev/state';

/**
 * Two slots alternate, so that a complete bundle is stored at all times. `kept` has what this cluster held when it
 * stopped being the home.
 */
export type Slot = 'a' | 'b' | 'kept';

export interface StoredBundle {
  readonly slot: Slot;
  readonly digest: string;
  readonly parts: number;
}

/** What the standby found when it last heard the home. */
export interface Readiness {
  /** When, by this cluster's wall clock. */
  readonly checkedAtMs: number;
  readonly ageSeconds: number;
  /** Missing data: nothing takes over without a command. */
  readonly blockers: readonly string[];
  /** What would go wrong after a takeover. */
  readonly problems: readonly string[];
  /** Claims whose volumes are copied, each with its newest snapshot. */
  readonly snapshots: readonly (readonly [string, string])[];
}

export interface State {
  /** The uid of this cluster's Protection. */
  readonly uid: string;
  /** The uid of the original, which is the same in both clusters. This and the next three never change. */
  readonly id: string;
  readonly mode: ProtectionSpec['mode'];
  readonly peerId: string;
  readonly witnessId?: string | undefined;
  readonly epoch: number;
  readonly phase: Phase;
  /** When the phase began, by this cluster's wall clock. */
  readonly sinceMs: number;
  /** Pods need permits. */
  readonly fenced?: boolean | undefined;
  /** This cluster ran nothing when it gave this epoch to the other one, which has not reported as the home since. */
  readonly released?: boolean | undefined;
  /** An administrator's command substitutes for the lease until another site confirms the epoch. */
  readonly forced?: boolean | undefined;
  /** This standby has tried to take the third site's register at this version, and has not seen that fail. */
  readonly takenVersion?: number | undefined;
  /** The protection is ending, and the other cluster has dropped its copy. */
  readonly ended?: boolean | undefined;
  /**
   * Ids of requests: the move in progress, the last `Here` that was acted on, and the other cluster's that it
   * cancelled.
   */
  readonly move?: string | undefined;
  readonly handled?: string | undefined;
  readonly cancelled?: string | undefined;
  /** With `complete`, all objects of the namespace; otherwise those that were refused here and are retried. */
  readonly bundle?: StoredBundle | undefined;
  readonly complete?: boolean | undefined;
  /** CustomResourceDefinitions whose objects this cluster had itself: they may come back. */
  readonly kinds?: readonly string[] | undefined;
  /** Set in the home. */
  readonly claims?: readonly (readonly [string, ClaimSource])[] | undefined;
  /** Set in the standby. */
  readonly readiness?: Readiness | undefined;
}

export const stateIn = (lease: Lease): State => JSON.parse(lease.metadata.annotations?.[STATE] ?? '') as State;

/** Creates the Lease, or replaces the given version of it. */
export function writeState(client: Client, namespace: string, state: State, present?: Lease): Promise<Stored<Lease>> {
  const labels = {
    [STATE_OF]: namespace,
    ...(state.fenced ? { [FENCED]: namespace } : {}),
    ...(state.fenced && state.witnessId === undefined ? { [NO_DEADLINE]: '' } : {}),
  };
  const annotations = { [STATE]: JSON.stringify(state) };
  const name = stateLeaseName(namespace);
  const lease = {
    metadata: { ...present?.metadata, namespace: FENCING_NAMESPACE, name, labels, annotations },
    spec: {},
  };
  return present ? client.update(LEASES, lease) : client.create(LEASES, lease);
}

/** Rejects in a partition without a majority, so that what is read next is not stale. */
export async function confirmMajority(client: Client): Promise<void> {
  const name = 'protections';
  await client.patch(LEASES, FENCING_NAMESPACE, name, 'merge', {}).catch((error: unknown) => {
    if (!isNotFound(error)) throw error;
    return client.create(LEASES, { metadata: { namespace: FENCING_NAMESPACE, name }, spec: {} });
  });
}

/** The newest state. Unlike a read, an empty write is refused in a partition without a majority. */
export async function confirmedState(client: Client, namespace: string): Promise<State> {
  return stateIn(await confirmedLease(client, namespace));
}

export const confirmedLease = (client: Client, namespace: string): Promise<Stored<Lease>> =>
  client.patch(LEASES, FENCING_NAMESPACE, stateLeaseName(namespace), 'merge', {});
