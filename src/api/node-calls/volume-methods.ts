/** The rows of `methods.ts` for live volumes: their copies, their points and NFS. */
import * as z from 'zod/mini';
import type { NodeMethod } from './method.js';
import { flag, matching, number, optionalFlag, text, texts } from './fields.js';
import { BYTES, MIB, name, ON_POOL, SECOND, USUAL } from './shared-terms.js';

const snapshot = { volume: name, number: matching(/^\d{1,15}\.\d{1,15}$/) };

const POINTS = { callers: 'peers', body: 'json', maxBytes: MIB, deadline: ON_POOL } as const;
const pointVersion = matching(/^[a-z0-9]{0,12}$/);
const point = z.object({ volume: name, atMs: number, cause: text, version: text, bytes: z.optional(number) });

const COPY = { deadline: ON_POOL, errors: { ERR_VOLUME_REFUSED: 409, ERR_POOL_FULL: 507 } } as const;
const READS_VOLUME = { verb: 'get', resource: 'volumes', object: 'volume' } as const;
const NFS = {
  callers: { verb: 'create', resource: 'mounts', object: 'volume' },
  parameters: { volume: name },
  deadline: USUAL,
} as const;
const logName = matching(/^[a-z0-9]{1,32}$/);
const TERM = { term: 'skein-volume-term' } as const;

export const VOLUME_METHODS = {
  /** A peer reads the Leases of all volumes that the calling worker holds, in a majority. */
  'volumes.prove': {
    ...COPY,
    deadline: USUAL,
    callers: READS_VOLUME,
    route: 'GET /skein/v1/volume-proofs/{volume}',
    parameters: { volume: name },
    result: { json: z.array(z.object({ volume: name, version: text })) },
    keepsConnection: true,
    maxBytes: MIB,
  },
  /** Lists the numbers of the complete snapshots of a volume. */
  'volumes.list': {
    ...COPY,
    callers: READS_VOLUME,
    route: 'GET /skein/v1/volumes/{volume}',
    parameters: { volume: name },
    result: { json: texts },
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
    parameters: { ...snapshot, set: z.optional(matching(/^[\w.,@-]{1,10000}$/)) },
    headers: { set: 'skein-snapshot-set' },
    body: 'data',
    result: { status: 204 },
  },

  /** Has the node's receiver take a new log of the volume from the address `source`, and seals the earlier ones. */
  'journals.open': {
    ...COPY,
    callers: { verb: 'update', resource: 'volumes', object: 'volume' },
    route: 'POST /skein/v1/volume-logs/{volume}/{log}?source',
    parameters: { volume: name, log: logName, source: matching(/^[0-9a-f.:]{1,45}$/) },
    result: { json: z.object({ host: text, port: number, key: text }) },
  },
  /** Replays a log from one snapshot's cut to another's, and names the first difference from that snapshot. */
  'journals.audit': {
    ...COPY,
    deadline: { ...USUAL, heartbeatMs: 15 * SECOND },
    callers: { verb: 'update', resource: 'volumes', object: 'volume' },
    route: 'POST /skein/v1/volume-logs/{volume}/{log}/audit?from&to',
    parameters: { volume: name, log: logName, from: snapshot.number, to: snapshot.number },
    result: { json: z.object({ difference: z.optional(text) }) },
  },

  // `api/storage/points.ts` describes points. A peer calls the first five for a user.
  /** Lists the points of volumes, and why some get none. For `copies`, and with `orCopy`, the writer is lost. */
  'points.list': {
    ...COPY,
    ...POINTS,
    route: 'POST /skein/v1/points/list',
    parameters: { volumes: z.array(name), withSizes: flag, copies: z.optional(z.array(name)) },
    result: {
      json: z.object({
        points: z.array(point),
        refusals: z.array(z.object({ volume: name, why: text })),
        isShort: flag,
        unscheduled: z.optional(z.array(name)),
      }),
    },
  },
  /** Takes points of one instant. Returns the volumes whose point has not reached all their copies yet. */
  'points.take': {
    ...COPY,
    ...POINTS,
    route: 'POST /skein/v1/points/take',
    parameters: { volumes: z.array(name), atMs: number, cause: matching(/^(update|manual)$/), version: pointVersion },
    result: { json: z.array(name) },
  },
  /** `atMs` names the point that today's data becomes. Returns the volumes whose copies still have today's data. */
  'points.rewind': {
    ...COPY,
    ...POINTS,
    route: 'POST /skein/v1/points/rewind',
    parameters: {
      targets: z.array(z.object({ volume: name, toMs: number, orCopy: optionalFlag })),
      atMs: number,
      version: pointVersion,
      /** It takes back the rewinds whose own points are the targets, as far as they have come. */
      isReturn: optionalFlag,
    },
    result: { json: z.array(name) },
  },
  /** Makes the volume `as` from a point. A claim waits for it on this node. */
  'points.copy': {
    ...COPY,
    ...POINTS,
    route: 'POST /skein/v1/points/copy',
    parameters: { volume: name, toMs: number, orCopy: optionalFlag, as: name, bytes: number },
    result: { status: 204 },
  },
  /** Lists the volumes whose files services may have changed since their point of that time. */
  'points.changed': {
    ...COPY,
    ...POINTS,
    route: 'POST /skein/v1/points/changed',
    parameters: { volumes: z.array(name), atMs: number },
    result: { json: z.array(name) },
  },
  'points.drop': {
    ...COPY,
    ...POINTS,
    route: 'POST /skein/v1/points/drop',
    parameters: { volumes: z.array(name) },
    result: { status: 204 },
  },
  /** Lists the names of the points that the node has of a volume. */
  'points.names': {
    ...COPY,
    callers: READS_VOLUME,
    route: 'GET /skein/v1/volume-points/{volume}',
    parameters: { volume: name },
    result: { json: texts },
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
} as const satisfies Record<string, NodeMethod>;
