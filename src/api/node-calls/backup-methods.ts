/** The rows of `methods.ts` for data that leaves the cluster or returns: archives, backups and linked clusters. */
import { OUTDATED_COPY_HEADER } from '../backups/volume-sources.js';
import type { NodeMethod } from './method.js';
import { anything, flag, listOf, matching, number, optional, record, text } from './shapes.js';
import { byteCount, BYTES, claim, MIB, MINUTE, name, ON_POOL, SECOND, TAR, USUAL } from './shared-terms.js';

const difference = { id: text, base: optional(text) };

const ARCHIVE = {
  callers: 'peers',
  errors: { ERR_VOLUME_REFUSED: 409, ERR_UNUSABLE_ARCHIVE: 422, ERR_POOL_FULL: 507 },
  // restic retries a target that does not answer for less than this, and nothing flows meanwhile.
  deadline: { silenceMs: 20 * MINUTE, waitsFor: 'pool' },
  ownConnection: true,
} as const;
const STAGED = { name: matching(/^staged-[a-z0-9-]{1,100}$/), path: optional(text) };
const STAGING = { ...ARCHIVE, body: 'json', parameters: STAGED, maxBytes: 65_536 } as const;
const LINKED = {
  callers: 'peers',
  body: 'framed',
  result: { json: anything },
  maxBytes: MIB,
  deadline: ON_POOL,
} as const;

export const BACKUP_METHODS = {
  /** Takes snapshots of one instant. `archives.save` accepts each alias once, in place of its volume. */
  'archives.hold': {
    ...ARCHIVE,
    route: 'POST /skein/v1/volume-archives',
    parameters: { volumes: listOf(name) },
    body: 'json',
    result: { json: listOf(record({ volume: name, alias: name })) },
    maxBytes: 32_768,
    deadline: ON_POOL,
  },
  /** Sends a volume's files as a tar archive. The warning says what it lacks. */
  'archives.save': {
    ...ARCHIVE,
    route: 'GET /skein/v1/volume-archives/{volume}',
    parameters: { volume: name, orOutdated: optional(text) },
    headers: { orOutdated: OUTDATED_COPY_HEADER },
    result: { stream: TAR, headers: { warning: 'warning' } },
  },
  /** Succeeds when all files are on disk. The warning says how the volume differs from the archive. */
  'archives.load': {
    ...ARCHIVE,
    route: 'PUT /skein/v1/volume-archives/{volume}',
    parameters: { volume: name, archiveBytes: byteCount, volumeBytes: byteCount, isDirectory: optional(text) },
    headers: { archiveBytes: 'skein-archive-bytes', volumeBytes: 'skein-volume-bytes', isDirectory: 'skein-directory' },
    body: 'data',
    result: { status: 204, headers: { warning: 'warning' } },
  },
  /** Sends the files of a directory of the machine. */
  'archives.savePath': {
    ...ARCHIVE,
    errors: { ...ARCHIVE.errors, ERR_NO_DATA: 410 },
    route: 'POST /skein/v1/path-archives/save',
    parameters: { path: text },
    body: 'json',
    result: { stream: TAR },
  },
  /** Fills a directory of the machine. With `replace`, one that has files is renamed first. Returns notes. */
  'archives.loadPath': {
    ...ARCHIVE,
    route: 'POST /skein/v1/path-archives/load',
    parameters: { path: text, replace: flag, archiveBytes: number },
    body: 'framed',
    result: { json: listOf(text) },
    maxBytes: 32_768,
  },

  // `api/storage/staging.ts` describes these. With `path`, the data is for a directory of the machine.
  /** Tells whether `bytes` of new data fit beside the volumes that they replace. */
  'staging.room': {
    ...STAGING,
    route: 'POST /skein/v1/staging/room',
    parameters: { bytes: number, isDirectory: flag, old: listOf(name) },
    result: {
      json: record({ roomBytes: number, safeBytes: number, oldBytes: number, trashBytes: number, keepsOld: flag }),
    },
  },
  /** Stages the files of a tar archive. Returns notes on how they differ from it. */
  'staging.unpack': {
    ...STAGING,
    route: 'POST /skein/v1/staging/unpack',
    parameters: { ...STAGED, archiveBytes: number, volumeBytes: optional(number), isDirectory: optional(flag) },
    body: 'framed',
    result: { json: listOf(text) },
  },
  'staging.has': { ...STAGING, route: 'POST /skein/v1/staging/has', result: { json: flag } },
  /** Puts staged data in the place of the directory, or of the volume for which a claim waits. */
  'staging.swap': {
    ...STAGING,
    route: 'POST /skein/v1/staging/swap',
    parameters: { ...STAGED, volume: optional(name) },
    result: { json: record({ isDone: flag, notes: listOf(text) }) },
  },
  'staging.discard': { ...STAGING, route: 'POST /skein/v1/staging/discard', result: { status: 204 } },

  /** Saves a volume of the called peer to the target of a running backup. A failure is part of the result. */
  'backups.save': {
    callers: 'peers',
    route: 'POST /skein/v1/volume-backups',
    parameters: { ...claim, id: text, schedule: text, volume: name, orOutdated: optional(flag) },
    body: 'json',
    result: { json: record({ part: anything, error: optional(text), unable: optional(flag) }) },
    maxBytes: 8_192,
    deadline: { ...USUAL, heartbeatMs: 15 * SECOND },
    ownConnection: true,
  },

  /** The bytes that the called peer has sent to targets and read from them, since its start. */
  'backups.progress': {
    callers: 'peers',
    route: 'GET /skein/v1/volume-backups/progress',
    parameters: {},
    result: { json: number },
    deadline: USUAL,
  },

  // The copies of protected volumes for a linked cluster; `copy-store.ts` describes each operation.
  'linkedVolumes.list': {
    ...LINKED,
    route: 'POST /skein/v1/linked-volumes/list',
    parameters: claim,
    result: { json: listOf(record({ id: text, ageMs: number })) },
  },
  'linkedVolumes.take': {
    ...LINKED,
    route: 'POST /skein/v1/linked-volumes/take',
    parameters: {
      ...claim,
      volume: text,
      id: text,
      have: listOf(text),
      isFinal: flag,
      others: optional(listOf(record({ claim: text, volume: text, have: listOf(text) }))),
    },
    result: { json: record({ ...difference, others: optional(listOf(record(difference))) }) },
  },
  'linkedVolumes.send': {
    ...LINKED,
    route: 'POST /skein/v1/linked-volumes/send',
    parameters: { ...claim, ...difference },
    result: { stream: BYTES },
  },
  'linkedVolumes.receive': {
    ...LINKED,
    route: 'POST /skein/v1/linked-volumes/receive',
    parameters: { ...claim, ...difference, ageMs: number, bytes: number, isStaged: optional(flag) },
  },
  'linkedVolumes.confirm': {
    ...LINKED,
    route: 'POST /skein/v1/linked-volumes/confirm',
    parameters: { ...claim, id: text, ageMs: number, others: optional(listOf(record({ claim: text, id: text }))) },
  },
  'linkedVolumes.restore': {
    ...LINKED,
    route: 'POST /skein/v1/linked-volumes/restore',
    parameters: { ...claim, volume: text, bytes: number },
  },
  'linkedVolumes.retain': {
    ...LINKED,
    route: 'POST /skein/v1/linked-volumes/retain',
    parameters: { namespace: text, claims: listOf(text) },
  },
  /** Pulls an image for a standby namespace. The secrets are `.dockerconfigjson` texts. */
  'linkedImages.pull': {
    ...LINKED,
    route: 'POST /skein/v1/linked-images/pull',
    parameters: { namespace: text, reference: text, pullSecrets: listOf(text) },
  },
} as const satisfies Record<string, NodeMethod>;
