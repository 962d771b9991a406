/** What the API shows of a key rotation (`skein rotate`). Pure. */

export const ROTATION_PATH = '/skein/v1/rotation';

/** On a Node with a certificate of its own: the hash of the CA that signed it. A rotation waits for it. */
export const CA_HASH_ANNOTATION = 'skein.dev/ca-hash';
/**
 * On a token Secret that a rotation refilled: SHA-256 of the previous token, which is valid until its key is retired.
 */
export const PREVIOUS_TOKEN_ANNOTATION = 'skein.dev/previous-token-sha256';

export type RotationPhase = 'distribute' | 'switch' | 'retire' | 'done';

/**
 * How far one peer is. `trusting` has both key sets and uses the old, `switched` uses the new, `retired` has only the
 * new.
 */
export const STAGES = ['trusting', 'switched', 'retired', 'finished'] as const;
export type RotationStage = (typeof STAGES)[number];

export const hasReached = (stage: RotationStage | undefined, wanted: RotationStage): boolean =>
  stage !== undefined && STAGES.indexOf(stage) >= STAGES.indexOf(wanted);

export const DEFAULT_GRACE_SECONDS = 120;
export const MAX_GRACE_SECONDS = 30 * 24 * 3600;

/** The body of a POST: starts a rotation, or changes the one in progress. */
export interface RotationOrder {
  /**
   * When starting a rotation, the ids of the peers that get the new keys, as the operator saw them. Absent when
   * changing a rotation.
   */
  readonly peers?: readonly string[];
  /** Names of peers and nodes not to wait for. */
  readonly without?: readonly string[];
  readonly graceSeconds?: number;
}

export interface RotationPeer {
  readonly id: string;
  readonly name: string;
  readonly witness?: true;
  readonly stage?: RotationStage;
}

export interface RotationStatus {
  /** The phase of the last rotation; absent when there has been none. */
  readonly phase?: RotationPhase;
  /** RFC 3339. */
  readonly started?: string;
  /** The participating peers; between rotations, the registered peers. */
  readonly peers: readonly RotationPeer[];
  /** What the phase waits for. */
  readonly waitingFor: readonly string[];
  /** Peers that were left out and have not joined again. */
  readonly missed: readonly string[];
  /** The same for workers. */
  readonly missedWorkers: readonly string[];
  /** Machines that were removed since the last rotation began. */
  readonly removedSince: readonly string[];
}
