/** Where alerts keep their receivers and their state, and what their routes answer. */
import type { Stored } from '../object.js';
import type { Secret } from '../types/core-v1.js';
import type { Subject } from '../problems/problem.js';

export const ALERTS_PATH = '/skein/v1/alerts';

/** Whoever can write Secrets here can create join tokens too, and is therefore an administrator. */
export const ALERTS_NAMESPACE = 'kube-system';
export const RECEIVER_TYPE = 'skein.dev/alert-receiver';
/** A receiver's Secret has this prefix before the receiver's name. */
export const RECEIVER_PREFIX = 'skein-alerts-';
/** The ConfigMap in which a peer records what it has sent has this prefix before the peer's name. */
export const RECORD_PREFIX = 'skein-alerts-sent-';
/** With the value `off` on a Namespace, its problems are not sent. */
export const ALERTS_ANNOTATION = 'skein.dev/alerts';

export const MAX_RECEIVERS = 10;

export const isReceiverSecret = ({ type, metadata }: Secret): boolean =>
  type === RECEIVER_TYPE && metadata.name?.startsWith(RECEIVER_PREFIX) === true;

export const receiverNameOf = ({ metadata }: Stored<Secret>): string => metadata.name.slice(RECEIVER_PREFIX.length);

/** A receiver without its secrets. */
export interface ReceiverStatus {
  readonly name: string;
  /** Absent if its Secret is invalid. */
  readonly type?: string | undefined;
  /** Why the last attempt failed. */
  readonly failure?: string | undefined;
}

export interface FiringAlert {
  readonly about: Subject;
  readonly title: string;
  readonly severity: string;
  readonly sinceMs: number;
}

/** The answer to `GET /skein/v1/alerts`. */
export interface AlertsStatus {
  readonly receivers: readonly ReceiverStatus[];
  readonly firing: readonly FiringAlert[];
}

/** The answer to `POST /skein/v1/alerts/test`. */
export interface TestResult {
  /** The peer that sent the test. */
  readonly sender: string;
  readonly receivers: readonly ReceiverStatus[];
}
