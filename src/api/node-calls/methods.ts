/**
 * Every method that skein adds to a node's kubelet port. The authorizer, the server, the client and the simulation all
 * read this table.
 *
 * A row is a wire format that nodes of two releases share: add rows and optional fields, and change nothing else. The
 * part of a name before the dot is the capability that the called node needs. A node without it answers 404, which the
 * client reports as `ERR_UNSUPPORTED`.
 */
import * as z from 'zod/mini';
import { POOL_USE_PATH } from '../storage/pool-use.js';
import { TRASH_PATH } from '../storage/trash.js';
import { ROLE_PATH } from '../workers/protocol.js';
import { BACKUP_METHODS } from './backup-methods.js';
import type { NodeMethod } from './method.js';
import { flag, matching, number, optionalText, text, texts } from './fields.js';
import { byteCount, BYTES, claim, MINUTE, name, ON_POOL, SECOND, TAR, USUAL } from './shared-terms.js';
import { VOLUME_METHODS } from './volume-methods.js';

const READS_IMAGE = { verb: 'get', resource: 'images', object: 'ref' } as const;
const BLOB = { callers: 'peers', parameters: { digest: text } } as const;
const REBOOT_DEADLINE = { answerMs: 5 * SECOND, silenceMs: 5 * SECOND };
const TRASH = { callers: 'peers', result: { json: z.unknown() }, errors: 'Status', deadline: ON_POOL } as const;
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

  ...VOLUME_METHODS,

  'images.status': {
    callers: READS_IMAGE,
    route: 'GET /skein/images?ref&platform',
    parameters: { ref: text, platform: optionalText },
    result: {
      json: z.object({ id: text, sizeBytes: number, allowed: z.optional(texts), digests: z.optional(texts) }),
    },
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
    result: { stream: BYTES, headers: { sha256: 'skein-sha256' } },
    deadline: { firstByteMs: 10 * MINUTE, silenceMs: MINUTE },
  },

  /**
   * Succeeds once a new pod is in the node's packet filter. The handler checks that a worker announces only its own
   * pods.
   */
  'policy.announce': {
    callers: { verb: 'create', resource: 'announcements' },
    route: 'POST /skein/policy/pods',
    parameters: { pod: z.object({ namespace: text, name: text, uid: text }), addresses: texts },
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

  ...BACKUP_METHODS,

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
      json: z.object({
        boot: name,
        nowMs: number,
        /** Why the agent must not reboot its machine. */
        refusal: optionalText,
        /** The last round for which this agent has run the command. */
        attempt: z.optional(z.object({ round: text, failure: optionalText })),
        /** Present while the machine needs a reboot and its window is open. */
        due: z.optional(z.object({ allowDowntime: flag })),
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
    result: { json: z.unknown() },
    deadline: REBOOT_DEADLINE,
  },

  // The methods below are called for a user, by an API server that forwards the request.
  /** `pool` is absent on a machine that has no btrfs pool. */
  'pool.use': {
    ...TRASH,
    route: `GET ${POOL_USE_PATH}`,
    parameters: {},
    result: { json: z.object({ pool: z.optional(z.object({ ...POOL_PARTS, used: number, free: number })) }) },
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
    route: 'POST /skein/v1/builds?namespace&pod&rights',
    // The caller's `BuildRights` as JSON. Without them, it has the least.
    parameters: { namespace: name, pod: name, rights: optionalText },
    body: 'data',
    result: { stream: BYTES },
    // The engine writes the whole image to disk before it sends the first byte of it.
    deadline: { silenceMs: 30 * MINUTE },
    ownConnection: true,
  },

  /** `problem` says why the node cannot build, and is absent if it can. */
  'builds.check': {
    callers: 'peers',
    route: 'GET /skein/v1/builder',
    parameters: {},
    result: { json: z.object({ problem: optionalText }) },
    deadline: USUAL,
  },

  'logs.read': {
    callers: 'peers',
    route: 'GET /podLogs?namespace&labelSelector&container&sinceTime&tailLines&follow',
    parameters: {
      namespace: optionalText,
      labelSelector: optionalText,
      container: optionalText,
      sinceTime: optionalText,
      tailLines: optionalText,
      follow: optionalText,
    },
    result: { stream: 'text/plain; charset=utf-8' },
    deadline: USUAL,
  },

  /** `api/skein/usage.ts` describes the series. */
  'usage.read': {
    callers: 'peers',
    route: 'POST /skein/v1/usage',
    parameters: { namespace: text, sinceMs: number },
    body: 'json',
    result: {
      json: z.object({
        series: z.array(
          z.object({
            key: text,
            rows: z.array(z.array(number)),
            now: z.optional(z.object({ cpu: number, memory: number, disk: number })),
          }),
        ),
      }),
    },
    maxBytes: 24 * 2 ** 20,
    deadline: { answerMs: 10 * SECOND, silenceMs: 10 * SECOND },
  },

  'worker.upgradeState': { ...WORKER, route: 'GET /skein/v1/upgrade', parameters: {} },
  /** The data is the release's archive, unless `from` names a peer that has it. */
  'worker.upgrade': {
    ...WORKER,
    route: 'POST /skein/v1/upgrade?sha256&from',
    parameters: { sha256: text, from: optionalText },
    body: 'data',
  },
  /** The data is a join token for a peer. */
  'worker.promote': { ...WORKER, route: `POST ${ROLE_PATH}`, parameters: {}, body: 'data' },
} as const satisfies Record<string, NodeMethod>;

export type MethodName = keyof typeof NODE_METHODS;
