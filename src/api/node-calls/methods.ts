/**
 * Every method that skein adds to a node's kubelet port. The authorizer, the server, the client and the simulation all
 * read this table.
 *
 * A row is a wire format that earlier releases speak: add rows and optional fields, and change nothing else. The part
 * of a name before the dot is the capability that the called node needs. A node without it answers 404, which the
 * client reports as `ERR_UNSUPPORTED`.
 */
import { OUTDATED_COPY_HEADER } from '../backups/volume-sources.js';
import { POOL_USE_PATH } from '../storage/pool-use.js';
import { TRASH_PATH } from '../storage/trash.js';
import { ROLE_PATH } from '../workers/protocol.js';
import type { NodeMethod } from './method.js';
import { anything, flag, listOf, matching, number, optional, record, text } from './shapes.js';

const [SECOND, MINUTE, MIB] = [1_000, 60_000, 2 ** 20];
const USUAL = { silenceMs: 2 * MINUTE };
const ON_POOL = { ...USUAL, waitsFor: 'pool' } as const;
const BYTES = 'application/octet-stream';
const TAR = 'application/x-tar';

const name = matching(/^[\w.-]{1,253}$/);
const snapshot = { volume: name, number: matching(/^\d{1,15}\.\d{1,15}$/) };
const byteCount = optional(matching(/^\d{1,15}$/));
const claim = { namespace: text, claim: text };
const difference = { id: text, base: optional(text) };

const POINTS = { callers: 'peers', body: 'json', maxBytes: MIB, deadline: ON_POOL } as const;
const pointVersion = matching(/^[a-z0-9]{0,12}$/);
const point = record({ volume: name, atMs: number, cause: text, version: text, bytes: optional(number) });

const COPY = { deadline: ON_POOL, errors: { ERR_VOLUME_REFUSED: 409, ERR_POOL_FULL: 507 } } as const;
const READS_VOLUME = { verb: 'get', resource: 'volumes', object: 'volume' } as const;
const NFS = {
  callers: { verb: 'create', resource: 'mounts', object: 'volume' },
  parameters: { volume: name },
  deadline: USUAL,
} as const;
const TERM = { term: 'skein-volume-term' } as const;
const READS_IMAGE = { verb: 'get', resource: 'images', object: 'ref' } as const;
const BLOB = { callers: 'peers', parameters: { digest: text } } as const;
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
const REBOOT_DEADLINE = { answerMs: 5 * SECOND, silenceMs: 5 * SECOND };
const TRASH = { callers: 'peers', result: { json: anything }, errors: 'Status', deadline: ON_POOL } as const;
const WORKER = { ...TRASH, callers: 'administrators', deadline: { ...USUAL, waitsFor: 'data-directory' } } as const;
const POOL_PARTS = {
  volumes: number,
  snapshots: number,
  copies: number,
  loading: number,
  trash: number,
  other: number,
};

export const NODE_METHODS = {
  /** The kubelet answers this itself. */
  'kubelet.health': {
    callers: 'anyone',
    route: 'GET /healthz',
    parameters: {},
    result: {},
    deadline: { answerMs: 8 * SECOND, silenceMs: 8 * SECOND },
    ownConnection: true,
  },

  /** Succeeds on a node that knows quiet volume Leases. Earlier releases do not have it. */
  'volumes.protocol': {
    callers: 'peers',
    route: 'GET /skein/v1/volume-protocol',
    parameters: {},
    result: {},
    deadline: USUAL,
  },
  /** A peer reads the Leases of all volumes that the calling worker holds, in a majority. */
  'volumes.prove': {
    ...COPY,
    deadline: USUAL,
    callers: READS_VOLUME,
    route: 'GET /skein/v1/volume-proofs/{volume}',
    parameters: { volume: name },
    result: { json: listOf(record({ volume: name, version: text })) },
    keepsConnection: true,
    maxBytes: MIB,
  },
  /** Lists the numbers of the complete snapshots of a volume. */
  'volumes.list': {
    ...COPY,
    callers: READS_VOLUME,
    route: 'GET /skein/v1/volumes/{volume}',
    parameters: { volume: name },
    result: { json: listOf(text) },
  },
  'volumes.read': {
    ...COPY,
    callers: READS_VOLUME,
    route: 'GET /skein/v1/volumes/{volume}/{number}',
    parameters: snapshot,
    result: { stream: BYTES },
  },
  /** Sends the volume as it is now, as the only snapshot of `as`. */
  'volumes.clone': {
    ...COPY,
    callers: READS_VOLUME,
    route: 'GET /skein/v1/volumes/{volume}/as/{as}',
    parameters: { volume: name, as: matching(/^clone-[\w.-]{1,253}$/) },
    result: { stream: BYTES },
  },
  /** Succeeds when the snapshot is complete and on disk. Those of a `set` count only once its last has arrived. */
  'volumes.receive': {
    ...COPY,
    callers: { verb: 'update', resource: 'volumes', object: 'volume' },
    route: 'PUT /skein/v1/volumes/{volume}/{number}',
    parameters: { ...snapshot, set: optional(matching(/^[\w.,@-]{1,10000}$/)) },
    headers: { set: 'skein-snapshot-set' },
    body: 'data',
    result: { status: 204 },
  },

  // `api/storage/points.ts` describes points. A peer calls the first five for a user.
  /** Lists the points of volumes, and why some get none. For `copies`, and with `orCopy`, the writer is lost. */
  'points.list': {
    ...COPY,
    ...POINTS,
    route: 'POST /skein/v1/points/list',
    parameters: { volumes: listOf(name), withSizes: flag, copies: optional(listOf(name)) },
    result: {
      json: record({ points: listOf(point), refusals: listOf(record({ volume: name, why: text })), isShort: flag }),
    },
  },
  /** Takes points of one instant. Returns the volumes whose point has not reached all their copies yet. */
  'points.take': {
    ...COPY,
    ...POINTS,
    route: 'POST /skein/v1/points/take',
    parameters: { volumes: listOf(name), atMs: number, cause: matching(/^(update|manual)$/), version: pointVersion },
    result: { json: listOf(name) },
  },
  /** `atMs` names the point that today's data becomes. Returns the volumes whose copies still have today's data. */
  'points.rewind': {
    ...COPY,
    ...POINTS,
    route: 'POST /skein/v1/points/rewind',
    parameters: {
      targets: listOf(record({ volume: name, toMs: number, orCopy: optional(flag) })),
      atMs: number,
      version: pointVersion,
    },
    result: { json: listOf(name) },
  },
  /** Makes the volume `as` from a point. A claim waits for it on this node. */
  'points.copy': {
    ...COPY,
    ...POINTS,
    route: 'POST /skein/v1/points/copy',
    parameters: { volume: name, toMs: number, orCopy: optional(flag), as: name, bytes: number },
    result: { status: 204 },
  },
  'points.drop': {
    ...COPY,
    ...POINTS,
    route: 'POST /skein/v1/points/drop',
    parameters: { volumes: listOf(name) },
    result: { status: 204 },
  },
  /** Lists the names of the points that the node has of a volume. */
  'points.names': {
    ...COPY,
    callers: READS_VOLUME,
    route: 'GET /skein/v1/volume-points/{volume}',
    parameters: { volume: name },
    result: { json: listOf(text) },
  },
  /** The data is the difference from a snapshot of the volume that the node has. */
  'points.receive': {
    ...COPY,
    callers: { verb: 'update', resource: 'volumes', object: 'volume' },
    route: 'PUT /skein/v1/volume-points/{volume}/{point}',
    parameters: { volume: name, point: name },
    body: 'data',
    result: { status: 204 },
  },

  /** Succeeds once the node serves the volume. The term changes when the volume has moved. */
  'nfs.prepare': { ...NFS, route: 'POST /skein/v1/nfs/{volume}', result: { headers: TERM } },
  /** The two bodies are one TCP connection to the volume's NFS server. */
  'nfs.connect': {
    ...NFS,
    route: 'POST /skein/v1/nfs/{volume}/connection',
    body: 'duplex',
    result: { stream: BYTES, headers: TERM },
  },

  'images.status': {
    callers: READS_IMAGE,
    route: 'GET /skein/images?ref&platform',
    parameters: { ref: text, platform: optional(text) },
    result: { json: record({ id: text, sizeBytes: number, allowed: optional(listOf(text)) }) },
    deadline: { answerMs: 10 * SECOND, silenceMs: MINUTE },
  },
  /** Sends a `docker save` archive. The engine writes all of it to disk before the first byte. */
  'images.save': {
    callers: READS_IMAGE,
    route: 'GET /skein/images/blob?ref',
    parameters: { ref: text },
    result: { stream: TAR },
    deadline: { answerMs: 10 * SECOND, firstByteMs: 30 * MINUTE, silenceMs: MINUTE },
  },

  /** Sends the archive of the release that `skein upgrade` gave this node. */
  'releases.read': {
    callers: { verb: 'get', resource: 'archives' },
    route: 'GET /skein/archives/{sha256}',
    parameters: { sha256: matching(/^[0-9a-f]{64}$/) },
    result: { stream: BYTES },
    deadline: { silenceMs: MINUTE },
  },

  /** Sends the program that this node runs as an archive, with its Node.js, for a new machine. */
  'releases.pack': {
    callers: { verb: 'get', resource: 'archives' },
    route: 'GET /skein/program',
    parameters: {},
    result: { stream: BYTES },
    deadline: { firstByteMs: 10 * MINUTE, silenceMs: MINUTE },
  },

  /**
   * Succeeds once a new pod is in the node's packet filter. The handler checks that a worker announces only its own
   * pods.
   */
  'policy.announce': {
    callers: { verb: 'create', resource: 'announcements' },
    route: 'POST /skein/policy/pods',
    parameters: { pod: record({ namespace: text, name: text, uid: text }), addresses: listOf(text) },
    body: 'json',
    result: { status: 204 },
    maxBytes: 4_096,
    deadline: { answerMs: SECOND, silenceMs: SECOND },
  },

  'blobs.has': {
    ...BLOB,
    route: 'HEAD /skein/registry/blobs/{digest}',
    result: {},
    deadline: { silenceMs: 5 * SECOND },
  },
  'blobs.read': {
    ...BLOB,
    route: 'GET /skein/registry/blobs/{digest}',
    result: { stream: BYTES, headers: { size: 'content-length' } },
    deadline: { silenceMs: MINUTE },
  },
  /** Succeeds when the blob is synced to disk. */
  'blobs.write': {
    ...BLOB,
    route: 'PUT /skein/registry/blobs/{digest}',
    parameters: { digest: text, size: byteCount },
    headers: { size: 'content-length' },
    body: 'data',
    result: { status: 201 },
    deadline: { silenceMs: 5 * MINUTE, waitsFor: 'data-directory' },
  },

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

  /**
   * Sends what the Docker Engine API answers to `query` about a container of a Compose project. `service` is
   * `SERVICE.NAMESPACE`; `id` and `name` are those that the reader knows it by.
   */
  'containers.read': {
    callers: { verb: 'get', resource: 'containers', object: 'service' },
    route: 'GET /skein/v1/containers/{service}/{topic}?pod&id&name&query',
    parameters: { service: name, topic: matching(/^(logs|stats)$/), pod: name, id: text, name: text, query: text },
    result: { stream: BYTES },
    deadline: { answerMs: 30 * SECOND, silenceMs: 24 * 60 * MINUTE },
    ownConnection: true,
  },

  'reboot.state': {
    callers: 'peers',
    route: 'GET /skein/v1/reboot',
    parameters: {},
    result: {
      json: record({
        boot: name,
        nowMs: number,
        /** Why the agent must not reboot its machine. */
        refusal: optional(text),
        /** The last round for which this agent has run the command. */
        attempt: optional(record({ round: text, failure: optional(text) })),
        /** Present while the machine needs a reboot and its window is open. */
        due: optional(record({ allowDowntime: flag })),
      }),
    },
    deadline: REBOOT_DEADLINE,
  },
  /** `answeredMs` is the `nowMs` of a recent answer to `reboot.state`. */
  'reboot.start': {
    callers: 'peers',
    route: 'POST /skein/v1/reboot',
    parameters: { boot: name, round: name, answeredMs: number },
    body: 'json',
    result: { json: anything },
    deadline: REBOOT_DEADLINE,
  },

  // The methods below are called for a user, by an API server that forwards the request.
  /** `pool` is absent on a machine that has no btrfs pool. */
  'pool.use': {
    ...TRASH,
    route: `GET ${POOL_USE_PATH}`,
    parameters: {},
    result: { json: record({ pool: optional(record({ ...POOL_PARTS, used: number, free: number })) }) },
  },
  'trash.list': { ...TRASH, route: `GET ${TRASH_PATH}`, parameters: {} },
  /** Makes an entry the volume of a claim that waits for it on this node. */
  'trash.restore': {
    ...TRASH,
    route: `POST ${TRASH_PATH}/{id}?namespace&claim`,
    parameters: { id: name, ...claim },
  },
  'trash.purge': { ...TRASH, route: `DELETE ${TRASH_PATH}/{id}`, parameters: { id: name } },

  /** `api/skein/builds.ts` describes both streams. */
  'builds.run': {
    callers: 'peers',
    route: 'POST /skein/v1/builds?namespace&pod',
    parameters: { namespace: name, pod: name },
    body: 'data',
    result: { stream: BYTES },
    // The engine writes the whole image to disk before it sends the first byte of it.
    deadline: { silenceMs: 30 * MINUTE },
    ownConnection: true,
  },

  'logs.read': {
    callers: 'peers',
    route: 'GET /podLogs?namespace&labelSelector&container&sinceTime&tailLines&follow',
    parameters: {
      namespace: optional(text),
      labelSelector: optional(text),
      container: optional(text),
      sinceTime: optional(text),
      tailLines: optional(text),
      follow: optional(text),
    },
    result: { stream: 'text/plain; charset=utf-8' },
    deadline: USUAL,
  },

  'worker.upgradeState': { ...WORKER, route: 'GET /skein/v1/upgrade', parameters: {} },
  /** The data is the release's archive, unless `from` names a peer that has it. */
  'worker.upgrade': {
    ...WORKER,
    route: 'POST /skein/v1/upgrade?sha256&from',
    parameters: { sha256: text, from: optional(text) },
    body: 'data',
  },
  /** The data is a join token for a peer. */
  'worker.promote': { ...WORKER, route: `POST ${ROLE_PATH}`, parameters: {}, body: 'data' },
} as const satisfies Record<string, NodeMethod>;

export type MethodName = keyof typeof NODE_METHODS;
