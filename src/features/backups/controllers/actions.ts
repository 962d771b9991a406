/**
 * What the backup controllers have done outside the API. Every method throws an error whose message is for the
 * operator.
 */
import type { BackupName, Manifest, Problem, StoredBackup } from '../../../api/backups/catalog.js';
import type { StoredObject } from '../../../api/backups/contents.js';
import type { BackupTarget, NotedPart, Part, SavedPath, Successor } from '../../../api/backups/resources.js';
import type { HostPath } from '../../../api/backups/host-paths.js';
import type { StagingRoom } from '../../../api/storage/staging.js';
import type { Hook } from './hooks.js';
import type { HeldVolume } from '../../../api/backups/volume-sources.js';

export interface VolumeJob {
  readonly namespace: string;
  readonly claim: string;
  /** The handle. */
  readonly volume: string;
  readonly node: string;
  readonly capacityBytes: number;
  /** Whether a copy that may lack the last writes will do. */
  readonly orOutdated?: boolean;
}

export interface Trial {
  /** What was restored. */
  readonly message: string;
  /** The volumes that were not. */
  readonly problems: readonly Problem[];
}

/** The store at one revision. */
export interface Capture {
  readonly objects: readonly StoredObject[];
  /** Saves it with the manifest, which makes the backup count. */
  commit(manifest: Manifest): Promise<void>;
}

export interface OpenTarget {
  /** The newest first. Throws `ERR_NO_REPOSITORY` when the target has none. */
  list(): Promise<StoredBackup[]>;
  create(): Promise<void>;
  removeStaleLocks(): Promise<void>;
  capture(withKeys: boolean): Promise<Capture>;
  /** `overdue` interrupts this volume alone. */
  saveVolume(name: BackupName, job: VolumeJob, overdue: AbortSignal): Promise<NotedPart>;
  /** This and {@link loadPath} throw `ERR_PATH_REFUSED` when trying again would not help. */
  savePath(name: BackupName, path: HostPath, overdue: AbortSignal): Promise<NotedPart>;
  /** Resolves with notes for the user. Without `replace`, a directory that has files is refused. */
  loadPath(saved: SavedPath, replace: boolean): Promise<string[]>;
  /** `blobs` has sizes by digest. */
  saveImages(name: BackupName, blobs: ReadonlyMap<string, number>): Promise<Part>;
  forget(snapshots: readonly string[]): Promise<void>;
  prune(repack: boolean): Promise<void>;
  /** Restores all of it, and throws that away. */
  tryRestore(backup: StoredBackup): Promise<Trial>;
  manifestOf(backup: StoredBackup): Promise<Manifest>;
  objectsOf(backup: StoredBackup, wanted: (stored: StoredObject) => boolean): Promise<StoredObject[]>;
  /**
   * Resolves with how the volume differs from what was saved. Throws `ERR_NO_ROOM` when another node might do, and
   * `ERR_UNUSABLE_ARCHIVE` when none will.
   */
  loadVolume(part: Part, node: string, volume: string): Promise<string | undefined>;
  loadImages(part: Part, blobs: ReadonlyMap<string, number>): Promise<void>;
  /** Reads an archive to its end. Throws unless it is what was saved, and can be unpacked. */
  verify(part: Part): Promise<void>;
  /** Unpacks it on its node. Resolves with notes for the user, and throws as {@link Staging} does. */
  stage(successor: Successor): Promise<readonly string[]>;
}

/** The staged data on the nodes. Throws `ERR_NO_ROOM`. */
export interface Staging {
  room(node: string, wanted: { bytes: number; isDirectory: boolean; old: readonly string[] }): Promise<StagingRoom>;
  has(successor: Successor): Promise<boolean>;
  /** Resolves with notes, or with undefined if the staged data is gone. A claim's successor becomes `volume`. */
  swap(successor: Successor, volume?: string): Promise<readonly string[] | undefined>;
  discard(successor: Successor): Promise<void>;
  /** Erases what the node's trash has of a volume. */
  purge(node: string, volume: string): Promise<void>;
}

export interface BackupActions {
  readonly clusterId: string;
  /** Whether this part of the cluster has a majority of the registered peers. */
  hasMajority(): boolean;
  /** A gauge of the bytes that have gone to targets or come from them, also on the peers that save a volume. */
  movedBytes(): number;
  /** Reads the target's Secret. The signal interrupts all that is done with the result. */
  open(target: BackupTarget, signal: AbortSignal): Promise<OpenTarget>;
  /** Takes snapshots of one instant, of those volumes for which the node can. Each is saved by its alias. */
  holdInstant(node: string, volumes: readonly string[], signal: AbortSignal): Promise<readonly HeldVolume[]>;
  runHook(hook: Hook, signal: AbortSignal): Promise<void>;
  staging(signal: AbortSignal): Staging;
}
