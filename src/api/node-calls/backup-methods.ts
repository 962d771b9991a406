/** The rows of `methods.ts` for data that leaves the cluster or returns: archives, backups and linked clusters. */
import * as z from 'zod/mini';
import { OUTDATED_COPY_HEADER } from '../backups/volume-sources.js';
import type { NodeMethod } from './method.js';
import { flag, matching, number, optionalFlag, optionalText, text, texts } from './fields.js';
import { byteCount, BYTES, claim, MIB, MINUTE, name, ON_POOL, SECOND, TAR, USUAL } from './shared-terms.js';

const difference = { id: text, base: optionalText };

const ARCHIVE = {
  callers: 'peers',
  errors: { ERR_VOLUME_REFUSED: 409, ERR_UNUSABLE_ARCHIVE: 422, ERR_POOL_FULL: 507 },
  // restic retries a target that does not answer for less than this, and nothing flows meanwhile.
  deadline: { silenceMs: 20 * MINUTE, waitsFor: 'pool' },
  ownConnection: true,
} as const;
const STAGED = { name: matching(/^staged-[a-z0-9-]{1,100}$/), path: optionalText };
const STAGING = { ...ARCHIVE, body: 'json', parameters: STAGED, maxBytes: 65_536 } as const;
const LINKED = {
  callers: 'peers',
  body: 'framed',
  result: { json: z.unknown() },
  maxBytes: MIB,
  deadline: ON_POOL,
} as const;

export const BACKUP_METHODS = {
  /** Takes snapshots of one instant. `archives.save` accepts each alias once, in place of its volume. */
  'archives.hold': {
    ...ARCHIVE,
    route: 'POST /skein/v1/volume-archives',
    parameters: { volumes: z.array(name) },
    body: 'json',
    result: { json: z.array(z.object({ volume: name, alias: name })) },
    maxBytes: 32_768,
    deadline: ON_POOL,
  },
  /** Sends a volume's files as a tar archive. The warning says what it lacks. */
  'archives.save': {
    ...ARCHIVE,
    route: 'GET /skein/v1/volume-archives/{volume}',
    parameters: { volume: name, orOutdated: optionalText },
    headers: { orOutdated: OUTDATED_COPY_HEADER },
    result: { stream: TAR, headers: { warning: 'warning' } },
  },
  /** Succeeds when all files are on disk. The warning says how the volume differs from the archive. */
  'archives.load': {
    ...ARCHIVE,
    route: 'PUT /skein/v1/volume-archives/{volume}',
    parameters: { volume: name, archiveBytes: byteCount, volumeBytes: byteCount, isDirectory: optionalText },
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
    result: { json: texts },
    maxBytes: 32_768,
  },

  // `api/storage/staging.ts` describes these. With `path`, the data is for a directory of the machine.
  /** Tells whether `bytes` of new data fit beside the volumes that they replace. */
  'staging.room': {
    ...STAGING,
    route: 'POST /skein/v1/staging/room',
    parameters: { bytes: number, isDirectory: flag, old: z.array(name) },
    result: {
      json: z.object({ roomBytes: number, safeBytes: number, oldBytes: number, trashBytes: number, keepsOld: flag }),
    },
  },
  /** Stages the files of a tar archive. Returns notes on how they differ from it. */
  'staging.unpack': {
    ...STAGING,
    route: 'POST /skein/v1/staging/unpack',
    parameters: { ...STAGED, archiveBytes: number, volumeBytes: z.optional(number), isDirectory: optionalFlag },
    body: 'framed',
    result: { json: texts },
  },
  'staging.has': { ...STAGING, route: 'POST /skein/v1/staging/has', result: { json: flag } },
  /** Puts staged data in the place of the directory, or of the volume for which a claim waits. */
  'staging.swap': {
    ...STAGING,
    route: 'POST /skein/v1/staging/swap',
    parameters: { ...STAGED, volume: z.optional(name) },
    result: { json: z.object({ isDone: flag, notes: texts }) },
  },
  'staging.discard': { ...STAGING, route: 'POST /skein/v1/staging/discard', result: { status: 204 } },

  /** Saves a volume of the called peer to the target of a running backup. A failure is part of the result. */
  'backups.save': {
    callers: 'peers',
    route: 'POST /skein/v1/volume-backups',
    parameters: { ...claim, id: text, schedule: text, volume: name, orOutdated: optionalFlag },
    body: 'json',
    result: { json: z.object({ part: z.optional(z.unknown()), error: optionalText, unable: optionalFlag }) },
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
    result: { json: z.array(z.object({ id: text, ageMs: number })) },
  },
  'linkedVolumes.take': {
    ...LINKED,
    route: 'POST /skein/v1/linked-volumes/take',
    parameters: {
      ...claim,
      volume: text,
      id: text,
      have: texts,
      isFinal: flag,
      others: z.optional(z.array(z.object({ claim: text, volume: text, have: texts }))),
    },
    result: { json: z.object({ ...difference, others: z.optional(z.array(z.object(difference))) }) },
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
    parameters: { ...claim, ...difference, ageMs: number, bytes: number, isStaged: optionalFlag },
  },
  'linkedVolumes.confirm': {
    ...LINKED,
    route: 'POST /skein/v1/linked-volumes/confirm',
    parameters: { ...claim, id: text, ageMs: number, others: z.optional(z.array(z.object({ claim: text, id: text }))) },
  },
  'linkedVolumes.restore': {
    ...LINKED,
    route: 'POST /skein/v1/linked-volumes/restore',
    parameters: { ...claim, volume: text, bytes: number },
  },
  'linkedVolumes.retain': {
    ...LINKED,
    route: 'POST /skein/v1/linked-volumes/retain',
    parameters: { namespace: text, claims: texts },
  },
  /** Pulls an image for a standby namespace. The secrets are `.dockerconfigjson` texts. */
  'linkedImages.pull': {
    ...LINKED,
    route: 'POST /skein/v1/linked-images/pull',
    parameters: { namespace: text, reference: text, pullSecrets: texts },
  },
} as const satisfies Record<string, NodeMethod>;
