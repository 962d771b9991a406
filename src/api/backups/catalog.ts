/**
 * How backups are laid out in a restic repository. Pure.
 *
 * A backup is one snapshot for each part (a volume, or the registry's images), and a last one with the manifest and the
 * objects. Only what that last snapshot names counts: restic also stores a stream that broke off.
 */
import { rfc3339 } from '../../base/clock.js';
import { isRecord } from '../../base/is-record.js';
import { compareText } from '../../base/text-order.js';
import { someOf } from '../problems/text.js';
import { BackupError, type ListedBackup, type Part, type SavedPath, type UnsavedData } from './resources.js';

export const MANIFEST_FILE = 'backup.json';
/** The file in the format that `skein backup` writes. */
export const STORE_FILE = 'cluster.backup';
export const OBJECTS_FILE = 'objects.json';
export const IMAGES_FILE = 'images.tar';
/** The file name that `skein volume save` uses. */
export const volumeFile = (namespace: string, claim: string): string => `${namespace}.${claim}.tar`;

export interface BackupName {
  readonly id: string;
  readonly cluster: string;
  readonly schedule: string;
}

export interface SavedVolume extends Part {
  readonly namespace: string;
  readonly claim: string;
  readonly node: string;
}

/** What went wrong in a backup. Without a namespace, it concerns all of them. */
export interface Problem {
  readonly namespace?: string;
  readonly claim?: string;
  /** Set if it is about a path of a machine, whose name as a claim is then in `claim`. */
  readonly path?: string;
  readonly message: string;
  /**
   * No data that the cluster still has was left out, or the namespace's users caused it. Every other problem makes the
   * backup incomplete.
   */
  readonly isWarning?: boolean;
}

export interface Manifest extends BackupName {
  readonly format: 1;
  readonly namespaces: readonly string[];
  readonly volumes: readonly SavedVolume[];
  readonly paths?: readonly SavedPath[];
  readonly images?: Part;
  /** Absent in an old backup, which does not say what it lacks. */
  readonly unsaved?: readonly UnsavedData[];
  /** Some of {@link unsaved} was not left out by choice. */
  readonly isLacking?: boolean;
  readonly problems: readonly Problem[];
}

export interface ResticSnapshot {
  readonly id: string;
  readonly tags: readonly string[];
  readonly paths?: readonly string[];
}

export interface StoredBackup extends BackupName {
  readonly timeMs: number;
  /** The snapshot with the manifest; undefined while the backup runs, and if it was interrupted. */
  readonly manifest: string | undefined;
  readonly parts: readonly string[];
  /** The file names of the parts. Only the manifest records which of them are complete. */
  readonly files: readonly string[];
  /** It has all that a backup could save, so retention and restores prefer no other. */
  readonly complete: boolean;
  /** Pods write data that it could not save, so users are not told that it is complete. */
  readonly isLacking?: boolean;
  /** The namespaces that had a problem, if the backup has all of every other one. */
  readonly affected: readonly string[];
}

/** `20261226-030000-x7k2p`, in UTC. */
export const backupId = (timeMs: number, suffix: string): string =>
  `${rfc3339(timeMs).replaceAll(/[-:Z]/g, '').replace('T', '-')}-${suffix}`;

/** NaN for a text that is no id. */
export function timeOfBackup(id: string): number {
  const [, year, month, day, hour, minute, second] = /^(\d{4})(\d\d)(\d\d)-(\d\d)(\d\d)(\d\d)-\w{1,16}$/.exec(id) ?? [];
  return year === undefined ? NaN : Date.parse(`${year}-${month}-${day}T${hour}:${minute}:${second}Z`);
}

export const restoringText = (id: string): string =>
  `restoring from backup ${id}, taken at ${rfc3339(timeOfBackup(id))}`;

const nameTags = ({ id, cluster, schedule }: BackupName) => [
  `backup=${id}`,
  `cluster=${cluster}`,
  `schedule=${schedule}`,
];
export const partTags = (name: BackupName): string[] => [...nameTags(name), 'part'];

export const partsOf = ({ volumes, paths = [], images }: Manifest): Part[] => [
  ...volumes,
  ...paths,
  ...(images ? [images] : []),
];

const AFFECTED = 'affected=';
/** Tags are one argument of restic, which Linux limits to 128 KiB. */
const MAX_AFFECTED = 1_000;

function affectedTags(problems: readonly Problem[]): string[] {
  const namespaces = new Set(problems.map(({ namespace }) => namespace));
  if (namespaces.has(undefined) || namespaces.size > MAX_AFFECTED) return [];
  return Array.from(namespaces, (namespace) => AFFECTED + namespace);
}

/** Beside `incomplete`: nothing has failed, so another attempt would lack the same. */
const LACKING = 'lacking';

function stateTags({ problems, isLacking }: Manifest): string[] {
  if (!problems.every(({ isWarning }) => isWarning)) return ['incomplete'];
  return isLacking ? ['incomplete', LACKING] : ['complete'];
}

export const manifestTags = (manifest: Manifest): string[] => [
  ...nameTags(manifest),
  ...stateTags(manifest),
  `parts=${partsOf(manifest).length}`,
  ...affectedTags(manifest.problems),
];

const valueOf = ({ tags }: ResticSnapshot, key: string) =>
  tags.find((tag) => tag.startsWith(`${key}=`))?.slice(key.length + 1);

const baseName = (path: string) => path.slice(path.lastIndexOf('/') + 1);

/** The newest first. Snapshots that skein did not make are left out. */
export function backupsIn(snapshots: readonly ResticSnapshot[]): StoredBackup[] {
  const groups = new Map<string, { readonly name: BackupName; readonly members: ResticSnapshot[] }>();
  for (const snapshot of snapshots) {
    const [id = '', cluster, schedule] = ['backup', 'cluster', 'schedule'].map((key) => valueOf(snapshot, key));
    if (Number.isNaN(timeOfBackup(id)) || cluster === undefined || schedule === undefined) continue;
    const key = JSON.stringify([id, cluster, schedule]);
    if (!groups.has(key)) groups.set(key, { name: { id, cluster, schedule }, members: [] });
    groups.get(key)?.members.push(snapshot);
  }
  const backups = [...groups.values()].map(({ name, members }) => {
    const last = members.find((member) => valueOf(member, 'parts') !== undefined);
    const parts = members.filter(({ tags }) => tags.includes('part')).map(({ id }) => id);
    const files = members.flatMap(({ tags, paths = [] }) => (tags.includes('part') ? paths : [])).map(baseName);
    const claimed = last && parts.length >= Number(valueOf(last, 'parts')) ? last.tags : [];
    const state = claimed.includes(LACKING)
      ? { complete: true, isLacking: true }
      : { complete: claimed.includes('complete') };
    const affected = claimed.filter((tag) => tag.startsWith(AFFECTED)).map((tag) => tag.slice(AFFECTED.length));
    return { ...name, timeMs: timeOfBackup(name.id), manifest: last?.id, parts, files, ...state, affected };
  });
  return backups.sort((a, b) => compareText(b.id, a.id));
}

export const listed = (backups: readonly StoredBackup[]): ListedBackup[] =>
  backups
    .filter(({ manifest }) => manifest !== undefined)
    .map(({ id, timeMs, cluster, schedule, complete, isLacking, affected }) => ({
      id,
      time: rfc3339(timeMs),
      cluster,
      schedule,
      complete: complete && !isLacking,
      ...(isLacking && { problemsIn: 'data that it cannot hold' }),
      ...(affected.length > 0 && { problemsIn: someOf(affected, 3) }),
    }));

/**
 * The backups to restore from, the newest first: the one that is named, else those of the cluster `own`, else those of
 * the only cluster there is. Throws {@link BackupError}.
 */
export function candidates(backups: readonly StoredBackup[], id: string | undefined, own?: string): StoredBackup[] {
  const found = backups.filter((one) => one.manifest !== undefined && (id === undefined || one.id === id));
  if (found.length === 0) throw new BackupError(`the target has no backup${id === undefined ? '' : ` ${id}`}`);
  if (found.some(({ cluster }) => cluster === own)) return found.filter(({ cluster }) => cluster === own);
  if (new Set(found.map(({ cluster }) => cluster)).size === 1) return found;
  throw new BackupError(
    'the target has backups of several clusters: choose one from `skein backup list` with --backup',
  );
}

export function problemText({ namespace, claim, path, message }: Problem): string {
  if (path !== undefined) return `path ${path} of ${namespace}: ${message}`;
  return claim === undefined ? message : `claim ${namespace}/${claim}: ${message}`;
}

/** The warning for a user who restores from the backup. */
export const restoreWarning = (problem: Problem): string =>
  `${problem.isWarning ? 'when the backup was taken' : 'the backup is incomplete'}: ${problemText(problem)}`;

const hasTexts = (value: unknown, ...keys: readonly string[]): value is Record<string, unknown> =>
  isRecord(value) && keys.every((key) => typeof value[key] === 'string');

export const isPart = (value: unknown): value is Part =>
  hasTexts(value, 'file', 'sha256', 'snapshot') &&
  /^[\da-f]{8,64}$/.test(String(value['snapshot'])) &&
  Number.isSafeInteger(value['bytes']);

const isListOf = (value: unknown, fits: (item: unknown) => boolean) => Array.isArray(value) && value.every(fits);

/** Throws {@link BackupError}. */
export function parseManifest(text: string): Manifest {
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch {
    throw new BackupError(`${MANIFEST_FILE} of the backup is not JSON`);
  }
  if (isRecord(value) && value['format'] !== 1)
    throw new BackupError('the backup has a format that this release cannot read');
  const isValid =
    hasTexts(value, 'id', 'cluster', 'schedule') &&
    isListOf(value['namespaces'], (name) => typeof name === 'string') &&
    isListOf(value['volumes'], (volume) => hasTexts(volume, 'namespace', 'claim', 'node') && isPart(volume)) &&
    isListOf(value['paths'] ?? [], (one) => hasTexts(one, 'namespace', 'claim', 'node', 'path') && isPart(one)) &&
    isListOf(value['unsaved'] ?? [], (one) => hasTexts(one, 'namespace', 'what')) &&
    isListOf(value['problems'], (problem) => hasTexts(problem, 'message')) &&
    (value['images'] === undefined || isPart(value['images']));
  if (!isValid) throw new BackupError(`${MANIFEST_FILE} of the backup is malformed`);
  return value as Manifest;
}
