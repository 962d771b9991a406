/**
 * What the trash of a node records about the volume data in it. Nodes store these records, and the API and the CLI show
 * them.
 */
import { isRecord } from '../../base/is-record.js';
import type { PersistentVolume, PersistentVolumeClaim } from '../types/core-v1.js';
import { SKEIN_DRIVER } from './claims.js';

/**
 * `deleted`: a user deleted the data and a majority recorded that, so it is erased after the retention time.
 * `set-aside`: skein moved the data out of the way on its own, so it has no retention time.
 */
export type TrashCause = 'deleted' | 'set-aside';

/** What the PersistentVolume of a claim does not say about it. */
export interface ClaimDetails {
  readonly labels?: Readonly<Record<string, string>>;
  /** Tells the claim's namespace from a later one of the same name. */
  readonly namespaceUid?: string;
}

/** On a PersistentVolume: the {@link ClaimDetails} and uid of its claim as JSON, once the claim is being deleted. */
export const CLAIM_DETAILS = 'volumes.skein.dev/claim-details';
const MAX_LABELS_LENGTH = 8_192;

export function detailsOf({ metadata: { labels } }: PersistentVolumeClaim, namespaceUid?: string): ClaimDetails {
  const fits = labels !== undefined && JSON.stringify(labels).length <= MAX_LABELS_LENGTH;
  return { ...(fits && { labels }), ...(namespaceUid !== undefined && { namespaceUid }) };
}

export function recordedDetailsOf({ metadata, spec }: PersistentVolume): ClaimDetails {
  const value = jsonIn(metadata.annotations?.[CLAIM_DETAILS] ?? 'null');
  if (!isRecord(value) || value['uid'] !== spec?.claimRef?.uid || !hasDetails(value)) return {};
  const { labels, namespaceUid } = value as ClaimDetails;
  return detailsOf({ metadata: labels ? { labels } : {} }, namespaceUid);
}

/** The claim that the data belonged to, with what is needed to create a claim like it. */
export interface TrashOrigin extends ClaimDetails {
  readonly namespace: string;
  readonly name: string;
  readonly uid?: string;
  readonly storageClass?: string;
  /** A quantity, such as `10Gi`. */
  readonly capacity?: string;
  readonly accessModes?: readonly string[];
}

export interface TrashRecord {
  /** Unique on its node. */
  readonly id: string;
  /** The name of the volume or snapshot. */
  readonly volume: string;
  readonly cause: TrashCause;
  /** One word in the style of an Event's reason, such as `ClaimDeleted` or `StaleWriter`. */
  readonly reason: string;
  readonly note?: string;
  readonly claim?: TrashOrigin;
  /** The claim was deleted so that another could take its place, and that one has not been seen with its data yet. */
  readonly awaitsSuccessor?: boolean;
  /** The time by the node's wall clock. It is for display only. */
  readonly trashedAt: string;
  /** How long agents have run since then, by their monotonic clocks. */
  readonly agedMs: number;
}

/** An entry as a node lists it. */
export interface ListedTrash extends TrashRecord {
  /** Absent if it could not be measured in time. */
  readonly usedBytes?: number;
  /** Absent for data that was set aside. */
  readonly expiresInMs?: number;
}

/** The path on the node server. */
export const TRASH_PATH = '/skein/v1/volume-trash';

/**
 * The `dataSourceRef` of a claim that stays Pending until an administrator has moved that entry into its volume.
 * Anybody can write the reference, so it grants nothing.
 */
export const trashSource = (id: string) => ({ apiGroup: SKEIN_DRIVER, kind: 'TrashEntry', name: id });

export function trashIdOf({ spec }: PersistentVolumeClaim): string | undefined {
  const { apiGroup, kind, name } = spec?.dataSourceRef ?? {};
  return apiGroup === SKEIN_DRIVER && kind === 'TrashEntry' ? name : undefined;
}

export const isTrashId = (id: string): boolean => /^[a-z0-9][a-z0-9.-]{0,199}$/.test(id);

const isText = (value: unknown): value is string => typeof value === 'string';
const isOptionalText = (value: unknown) => value === undefined || isText(value);

function hasDetails(value: object): value is ClaimDetails {
  const { labels = {}, namespaceUid } = value as Record<string, unknown>;
  return isRecord(labels) && Object.values(labels).every(isText) && isOptionalText(namespaceUid);
}

function isOrigin(value: unknown): value is TrashOrigin {
  if (typeof value !== 'object' || value === null || !hasDetails(value)) return false;
  const { namespace, name, uid, storageClass, capacity, accessModes = [] } = value as Record<string, unknown>;
  const hasModes = Array.isArray(accessModes) && accessModes.every(isText);
  return isText(namespace) && isText(name) && [uid, storageClass, capacity].every(isOptionalText) && hasModes;
}

export function isTrashRecord(value: unknown): value is TrashRecord {
  if (typeof value !== 'object' || value === null) return false;
  const { id, volume, cause, reason, note, claim, trashedAt, agedMs } = value as Record<string, unknown>;
  return (
    isText(id) &&
    isTrashId(id) &&
    [volume, reason, trashedAt].every(isText) &&
    (cause === 'deleted' || cause === 'set-aside') &&
    isOptionalText(note) &&
    (claim === undefined || isOrigin(claim)) &&
    Number.isSafeInteger(agedMs)
  );
}

/** Undefined for anything that is not a whole record. */
export function parseTrashRecord(text: string): TrashRecord | undefined {
  const value = jsonIn(text);
  return isTrashRecord(value) ? value : undefined;
}

function jsonIn(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch (error) {
    if (error instanceof SyntaxError) return undefined;
    throw error;
  }
}
