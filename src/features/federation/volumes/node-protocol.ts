/** What a peer asks of the node that has a protected volume or its copy. See `copy-store.ts` for each operation. */
import type { Readable } from 'node:stream';

export interface ClaimName {
  readonly namespace: string;
  readonly claim: string;
}

/** Snapshots have the same id in both clusters. */
export const isSnapshotId = (value: unknown): value is string =>
  typeof value === 'string' && /^[0-9a-f-]{36}$/.test(value);

export interface StoredSnapshot {
  readonly id: string;
  /** The copy's age: it has everything that was written until this long ago. */
  readonly ageMs: number;
}

export interface Take extends ClaimName {
  readonly volume: string;
  /** The id for the new snapshot. */
  readonly id: string;
  /** What the standby has, newest first. */
  readonly have: readonly string[];
  /** The snapshot must have every write: it is refused while a pod has the volume. */
  readonly isFinal: boolean;
  /** Further claims of the namespace, to be taken at the same instant. */
  readonly others?: readonly Pick<Take, 'claim' | 'volume' | 'have'>[] | undefined;
}

/** The snapshot to send, as its difference from `base`. If the two are the same, the standby is up to date. */
export interface Difference {
  readonly id: string;
  readonly base?: string | undefined;
}

export interface Taken extends Difference {
  /** In the order of the request. Absent if the request has none. */
  readonly others?: readonly Difference[] | undefined;
}

export interface Confirmation extends ClaimName, StoredSnapshot {
  readonly others?: readonly { readonly claim: string; readonly id: string }[] | undefined;
}

export interface CopyOperations {
  list(name: ClaimName): Promise<readonly StoredSnapshot[]>;
  take(request: Take): Promise<Taken>;
  send(request: ClaimName & Difference): Promise<Readable>;
  receive(
    request: ClaimName &
      Difference &
      StoredSnapshot & { readonly bytes: number; readonly isStaged?: boolean | undefined },
    content: Readable,
  ): Promise<void>;
  confirm(request: Confirmation): Promise<void>;
  restore(request: ClaimName & { readonly volume: string; readonly bytes: number }): Promise<void>;
  retain(request: { readonly namespace: string; readonly claims: readonly string[] }): Promise<void>;
}

/** The operations of a node, by its name. */
export type CopyNodes = (node: string, signal?: AbortSignal) => CopyOperations;
