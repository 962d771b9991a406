/**
 * What a protection needs of volumes and images. It is called in the `controllers` role.
 *
 * Every method is idempotent, starts or checks its work and returns at once. It is called again every few seconds while
 * it applies, also by a new holder of the role, so progress must be kept in API objects or on disk. An error is shown
 * in the status, and the call is repeated.
 */
import type { Stored } from '../../../api/object.js';
import type { PersistentVolumeClaim } from '../../../api/types/core-v1.js';
import type { Link } from '../links/link.js';

export interface DataScope {
  readonly namespace: string;
  /** The link to the other cluster. */
  readonly link: Link;
  /** Data of a higher epoch replaces that of a lower one, never the reverse. */
  readonly epoch: number;
}

/** The home's report on one of its claims. */
export type ClaimSource =
  /** No volume was provisioned yet: there is nothing to lose. */
  | { readonly type: 'unbound' }
  | { readonly type: 'uncopied'; readonly why: string }
  /**
   * `source` is passed to the standby's `follow` as it is: JSON, at most 2 KiB. `final` names the snapshot that has
   * every write.
   */
  | { readonly type: 'copied'; readonly source: unknown; readonly final?: string | undefined };

export interface FollowedClaim {
  /** The claim as it will be created here: with the overrides, without `volumeName`. */
  readonly claim: PersistentVolumeClaim;
  /**
   * Input from the other cluster, which must be validated. Undefined until this holder of the role has heard from the
   * home.
   */
  readonly source: unknown;
}

export interface ClaimCopy {
  /** Writes older than this are in the copy; undefined until there is a complete copy of this epoch's data. */
  readonly ageMs?: number | undefined;
  /** The newest snapshot that is on disk here, comparable to `final`. */
  readonly snapshot?: string | undefined;
  readonly problem?: string | undefined;
}

/** What is still awaited, in words for the status; undefined when done. */
export type Pending = string | undefined;

export interface ProtectedData {
  /**
   * In the home: lets the standby copy these claims' volumes. With `final` no pod is left, and each copied claim gets
   * its `final` as soon as that snapshot exists. An aborted move is followed by `promote`.
   */
  offer(
    scope: DataScope,
    claims: readonly Stored<PersistentVolumeClaim>[],
    final: boolean,
  ): Promise<ReadonlyMap<string, ClaimSource>>;
  /**
   * In the standby: keeps copies of exactly these claims, which come from the home's last report and never from its
   * silence. A former home still has claims of these names, bound to its old volumes.
   */
  follow(scope: DataScope, claims: readonly FollowedClaim[]): Promise<ReadonlyMap<string, ClaimCopy>>;
  /**
   * Stops following; must work while the other cluster is gone. When done, a claim of each name, whether it exists or
   * is created next from the given manifest, gets the newest data that this cluster has. Claims without a copy are left
   * alone.
   */
  promote(scope: DataScope, claims: readonly PersistentVolumeClaim[]): Promise<Pending>;
  /**
   * The other cluster took over in `scope.epoch`, and no pod is left here. Keeps each volume's content as a snapshot;
   * `follow` comes next.
   */
  demote(scope: DataScope, protectionId: string): Promise<Pending>;
  /**
   * In the standby: prefetches these images, with the home's pull Secrets (`.dockerconfigjson` texts). Returns what is
   * missing, and why.
   */
  prefetch(namespace: string, images: readonly string[], pullSecrets: readonly string[]): Promise<readonly string[]>;
  /** The protection has ended: drops copies that no claim uses. Volumes of claims and kept snapshots stay. */
  release(namespace: string): Promise<Pending>;
  /** The role's term has ended: aborts what was begun in it. */
  stop?(): Promise<void>;
}
