/** The objects of scheduled backups. Both kinds are cluster-scoped, so no role within a namespace reaches them. */
import type { KubeObject } from '../object.js';
import type { ResourceRef } from '../resource.js';
import type { ManagedFieldsEntry } from '../types/meta-v1.js';

export const BACKUP_GROUP = 'backup.skein.dev';
export const BACKUP_API_VERSION = `${BACKUP_GROUP}/v1`;

const ref = <T extends KubeObject>(resource: string, kind: string): ResourceRef<T> =>
  Object.freeze({ group: BACKUP_GROUP, version: 'v1', resource, kind, namespaced: false });
export const BACKUPSCHEDULES = ref<BackupSchedule>('backupschedules', 'BackupSchedule');
export const BACKUPRESTORES = ref<BackupRestore>('backuprestores', 'BackupRestore');

/** Where the Secrets of targets are. */
export const BACKUP_NAMESPACE = 'kube-system';

export const BACKUP_ANNOTATION = {
  /** On a schedule: a new value starts a backup, or a trial restore. */
  run: `${BACKUP_GROUP}/run`,
  trial: `${BACKUP_GROUP}/trial`,
  /** On a schedule: the data that backups need not hold, one item a line. */
  accepted: `${BACKUP_GROUP}/accepted`,
  /** `true` on a restore. It is no field, because clusters keep the definition that they first got. */
  replace: `${BACKUP_GROUP}/replace`,
  /** `true` on a restore that replaces data: today's data may be erased if there is no room for both. */
  allowDataLoss: `${BACKUP_GROUP}/allow-data-loss`,
  /** On a workload of a restored cluster, until its paths are filled. */
  held: `${BACKUP_GROUP}/held`,
  /** On a Node that was restored from a file: the paths that the file has, one a line. No pod creates them empty. */
  savedPaths: `${BACKUP_GROUP}/saved-paths`,
  /** On the record of a Compose project that was restored under a new name: the namespaces of its originals. */
  copyOf: `${BACKUP_GROUP}/copy-of`,
  /** On a claim. */
  skip: `${BACKUP_GROUP}/skip`,
  /** On a pod. */
  hostPaths: `${BACKUP_GROUP}/host-paths`,
  skipHostPaths: `${BACKUP_GROUP}/skip-host-paths`,
  command: `${BACKUP_GROUP}/command`,
  container: `${BACKUP_GROUP}/container`,
  timeoutSeconds: `${BACKUP_GROUP}/timeout-seconds`,
} as const;

/** On a restore that replaces data, until the old or the new is in service and nothing staged is left. */
export const REPLACE_FINALIZER = `${BACKUP_GROUP}/replace`;

/** A failure whose message says all that an operator needs. */
export class BackupError extends Error {
  constructor(
    message: string,
    readonly code:
      | 'ERR_BACKUP'
      | 'ERR_RESTIC_MISSING'
      | 'ERR_RESTIC_TIMEOUT'
      | 'ERR_NO_REPOSITORY'
      | 'ERR_NO_DATA'
      | 'ERR_NO_ROOM'
      | 'ERR_PATH_REFUSED'
      | 'ERR_UNUSABLE_ARCHIVE' = 'ERR_BACKUP',
  ) {
    super(message);
  }
}

export const hasBackupCode = (error: unknown, code: BackupError['code']): boolean =>
  error instanceof BackupError && error.code === code;

export interface BackupTarget {
  /** The URL as for restic's `--repo`. An S3 target's URL may end with `?bucket-lookup=dns` or `path`. */
  readonly url: string;
  readonly secretName: string;
  readonly region?: string;
  /** PEM, for an S3 server with a private CA. */
  readonly caBundle?: string;
  /** `TYPE BASE64`, of an SFTP server. */
  readonly hostKey?: string;
}

export const RETENTION_PERIODS = ['last', 'hourly', 'daily', 'weekly', 'monthly', 'yearly'] as const;
export type Retention = { readonly [period in (typeof RETENTION_PERIODS)[number]]?: number };
export const DEFAULT_RETENTION: Retention = { last: 3, daily: 7, weekly: 4, monthly: 6 };
export const DEFAULT_TRIAL_SCHEDULE = '@weekly';
/** A value for `trialSchedule`. */
export const NEVER = 'never';

export interface BackupScheduleSpec {
  readonly schedule: string;
  readonly trialSchedule?: string;
  readonly timeZone?: string;
  readonly target: BackupTarget;
  readonly retention?: Retention;
  readonly withCA?: boolean;
  readonly suspend?: boolean;
}

/** One backup or trial restore. */
export interface Run {
  readonly startTime: string;
  readonly result: 'Running' | 'Succeeded' | 'Incomplete' | 'Failed';
  readonly backup?: string;
  readonly message?: string;
  /** The annotation's value when it began. */
  readonly request?: string;
  readonly endTime?: string;
  /** Runs in a row that did not succeed, this one included. Lacking data that cannot be saved does not count. */
  readonly failures?: number;
  /** For a successful run, the number of claims that had a problem; `message` describes it. */
  readonly warnings?: number;
}

export interface ListedBackup {
  readonly id: string;
  readonly time: string;
  readonly cluster: string;
  readonly schedule: string;
  readonly complete: boolean;
  /** The namespaces about which it has a warning, or of which it lacks something. */
  readonly problemsIn?: string;
}

/** Writable data that a backup does not hold. */
export interface UnsavedData {
  readonly namespace: string;
  /** Such as `the path /srv/db`. */
  readonly what: string;
  /** An annotation says to skip it, so it needs no further consent. */
  readonly isSkipped?: boolean;
}

/** The claims that a backup skipped because of their annotation, which may be gone by now. */
export interface SkippedClaims {
  readonly backup: string;
  /** `NAMESPACE/NAME` */
  readonly claims: readonly string[];
  /** It skipped more than are listed. */
  readonly isPartial?: boolean;
}

export interface BackupScheduleStatus {
  /** What the last backup does not hold; at most 200 items, first those that had not been accepted. */
  readonly unsaved?: readonly UnsavedData[] | undefined;
  /** Why the spec cannot be used. */
  readonly invalid?: string | undefined;
  /** The URL at which a repository was seen. None is ever created there again. */
  readonly repository?: string | undefined;
  readonly nextTime?: string | undefined;
  readonly lastRun?: Run;
  readonly lastTrial?: Run;
  readonly lastGoodBackup?: string;
  readonly lastGoodTime?: string;
  /** It applies only if it names `lastGoodBackup`. Otherwise `unsaved` is the best that is known. */
  readonly lastGoodSkipped?: SkippedClaims | undefined;
  readonly lastGoodTrialTime?: string;
  /** Why old backups could not be removed. */
  readonly retentionFailure?: string | undefined;
  /** The newest in the repository, as of the last run. */
  readonly backups?: readonly ListedBackup[];
}

export interface BackupSchedule extends KubeObject {
  spec: BackupScheduleSpec;
  status?: BackupScheduleStatus;
}

/** A stream that is stored as a restic snapshot with one file. */
export interface Part {
  readonly snapshot: string;
  readonly file: string;
  readonly bytes: number;
  readonly sha256: string;
}

/** A directory of a machine. */
export interface SavedPath extends Part {
  readonly namespace: string;
  readonly node: string;
  readonly path: string;
  /** The name under which it is restored as a claim. */
  readonly claim: string;
}

export interface NotedPart extends Part {
  readonly note?: ArchiveNote | undefined;
}

export interface RestoredClaim {
  readonly namespace: string;
  readonly name: string;
  /** Only the claim with this uid gets the data. */
  readonly uid: string;
  /** Where the volume was. */
  readonly node: string;
  readonly part: Part;
}

export interface BackupRestoreSpec {
  readonly target: BackupTarget;
  readonly backup?: string;
  /** Absent in the restore of a whole cluster, which `skein restore` writes together with its status. */
  readonly namespace?: string;
  readonly claim?: string;
  readonly toNamespace?: string;
  readonly toClaim?: string;
  /** No volume is placed before this many nodes are ready. */
  readonly minNodes?: number;
}

/** What a restore replaces, and how far it has come. */
export interface Replaced {
  readonly claims: readonly { readonly name: string; readonly uid: string }[];
  /** Each with the node that gets it. */
  readonly paths: readonly SavedPath[];
  /** The paths that have been replaced, by their `claim`. */
  readonly loaded: readonly string[];
  readonly stopped: readonly StoppedWorkload[];
  /** Absent: the restore is past the point where it could be taken back. */
  readonly successors?: readonly Successor[];
  /** Set before the first data is displaced. From then on the restore only goes forward. */
  readonly isSwapping?: boolean;
}

/** The new data of a claim or a path. */
export interface Successor {
  /** The name of the claim, or the `claim` of the path. */
  readonly claim: string;
  readonly part: Part;
  /**
   * `staged`: it is unpacked beside the old data before anything stops. `instead`: it is loaded once the old data on
   * its node is erased. `later`: it is loaded wherever the new claim is placed. The last two are only read beforehand.
   */
  readonly way: 'staged' | 'instead' | 'later';
  /** Its name while it is staged. */
  readonly name: string;
  /** The node that has today's data. */
  readonly node?: string;
  readonly path?: string;
  /** Today's volume, if deleting the claim moves it to the trash. */
  readonly old?: string;
  readonly volumeBytes?: number;
  readonly isDirectory?: boolean;
  /** The claim to create and its field managers, kept here so that the swap does not need the repository. */
  readonly object?: KubeObject;
  readonly managers?: readonly ManagedFieldsEntry[];
  /** It was staged, or read to its end. */
  readonly isReady?: boolean;
}

export interface StoppedWorkload {
  readonly resource: string;
  readonly name: string;
  readonly uid: string;
  /** The merge patch that starts it again. */
  readonly start: string;
}

export interface HeldWorkload extends StoppedWorkload {
  readonly namespace: string;
  /** The paths that it waits for, by their `claim`. */
  readonly paths: readonly string[];
}

/** `true` on the restore of a whole cluster: the path is left as it is, and its workloads start. */
export const skipPathAnnotation = ({ claim }: SavedPath): string => `${BACKUP_GROUP}/skip-${claim}`;

export interface BackupRestoreStatus {
  /** In the restore of a whole cluster: the paths that lack their files, and the workloads that wait for them. */
  readonly pendingPaths?: readonly SavedPath[];
  readonly held?: readonly HeldWorkload[];
  readonly replaced?: Replaced;
  /** How many paths of machines have got their files. */
  readonly restoredPaths?: number;
  readonly phase?: 'RestoringObjects' | 'WaitingForNodes' | 'RestoringVolumes' | 'Completed' | 'Failed';
  readonly backup?: string;
  readonly message?: string;
  readonly warnings?: readonly string[];
  readonly claims?: readonly RestoredClaim[];
  /**
   * Set before the first object is created: a second attempt takes what has appeared since for the work of the first.
   */
  readonly objectsSince?: string;
}

export interface BackupRestore extends KubeObject {
  spec: BackupRestoreSpec;
  status?: BackupRestoreStatus;
}

export const isFinished = ({ status }: BackupRestore): boolean =>
  status?.phase === 'Completed' || status?.phase === 'Failed';

/** What a node learns while it reads a plain directory. */
export interface ArchiveNote {
  /** The directory was being written to, so the node tried to save it at one instant. */
  readonly wasBusy: boolean;
  /** Set if the archive is not of one instant: the reason. */
  readonly torn?: string | undefined;
  /** Other file systems are mounted inside the directory. */
  readonly hasMounts: boolean;
}
