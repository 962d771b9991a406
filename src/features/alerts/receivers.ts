/** The receivers that the Secrets describe. Pure. */
import type { Stored } from '../../api/object.js';
import { MAX_RECEIVERS, receiverNameOf } from '../../api/alerts/objects.js';
import { InvalidReceiver, receiverOf, type Receiver } from '../../api/alerts/receiver.js';
import type { Secret } from '../../api/types/core-v1.js';
import { compareText } from '../../base/text-order.js';

export interface Configured {
  /** The uid of its Secret, so that a name that is used again starts afresh. */
  readonly id: string;
  readonly name: string;
  /** Changes with every change of the Secret. */
  readonly version: string;
  readonly addedMs: number;
  readonly receiver?: Receiver;
  /** Why there is no `receiver`. */
  readonly invalid?: string;
}

/** Returns them with the oldest first. */
export function configuredIn(secrets: readonly Stored<Secret>[]): Configured[] {
  return secrets
    .toSorted((a, b) => compareText(a.metadata.creationTimestamp, b.metadata.creationTimestamp))
    .map((secret, i) => {
      const { uid: id, resourceVersion: version, creationTimestamp = '' } = secret.metadata;
      const common = { id, name: receiverNameOf(secret), version, addedMs: Date.parse(creationTimestamp) || 0 };
      if (i >= MAX_RECEIVERS) return { ...common, invalid: `there are more than ${MAX_RECEIVERS} receivers` };
      try {
        return { ...common, receiver: receiverOf(secret) };
      } catch (error) {
        if (!(error instanceof InvalidReceiver)) throw error;
        return { ...common, invalid: `its Secret is invalid: ${error.message}` };
      }
    });
}
