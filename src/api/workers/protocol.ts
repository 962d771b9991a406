/**
 * What a worker and a peer say to each other on the API port, besides the Kubernetes API (ADR 44).
 *
 * The feed is one POST that stays open in both directions, with a JSON value on each line. The worker begins with
 * {@link FeedHello}. The peer sends `info`, `begin`, the objects that differ, and `synced`; then changes as they
 * happen, and a `beat` twice a second. The worker sends a `beat` now and then, in which it may ask for fewer. Both
 * sides ignore messages that they do not know.
 */
import { createHash } from 'node:crypto';
import type { KubeObject } from '../object.js';
import type { EndpointChange } from './endpoint-changes.js';
import { isRecord } from '../../base/is-record.js';

export const WORKER_JOIN_PATH = '/skein/v1/worker/join';
export const WORKER_FEED_PATH = '/skein/v1/worker/feed';
export const WORKER_CERTIFICATES_PATH = '/skein/v1/worker/certificates';
/** The path that switches between peer and worker, on a peer's API port and a worker's kubelet port. */
export const ROLE_PATH = '/skein/v1/role';
export const BEAT_MS = 500;
export const SLOWEST_BEAT_MS = 3_000;

/**
 * `shared` is the same for all workers. `own` is what only this one gets; it is small, and is sent whole on each
 * connection.
 */
export type Layer = 'shared' | 'own';

/** A peer, as much as a worker's pod network has to know of it. */
export interface FeedPeer {
  readonly id: string;
  readonly name: string;
  readonly liveness: 'alive' | 'suspect' | 'dead';
  readonly attributes: Readonly<Record<string, unknown>>;
  readonly observedHosts: readonly string[];
}

export interface FeedInfo {
  /** The name of the peer that sends the feed. */
  readonly peer: string;
  /** `host:port` at which peers may serve the API. */
  readonly servers: readonly string[];
  /** The CA certificates to trust, and the one that signs now; PEM. */
  readonly ca: string;
  readonly issuer: string;
  /** Ids of the current service account keys: pods' tokens of other keys are replaced. */
  readonly tokenKeys?: readonly string[];
  readonly peers: readonly FeedPeer[];
  /** Set if `servers` lacks a registered peer. The sender may be cut off, or may have been removed. */
  readonly lacksServers?: boolean;
  /** Ids of removed peers whose Nodes still exist: no tunnel is kept to them. */
  readonly removed?: readonly string[];
  /** The worker may send `renew` instead of writing its Lease. */
  readonly relaysRenewals?: boolean;
}

/** A message of the pod network, between any two nodes of which one is a worker. */
export interface Envelope {
  readonly from: string;
  readonly to: string;
  readonly channel: string;
  /** Base64. */
  readonly data: string;
}

/** Undefined for anything else. */
export function parseEnvelope(value: unknown): Envelope | undefined {
  const { from, to, channel, data } = isRecord(value) ? value : ({} as Record<string, unknown>);
  const isNamed = typeof from === 'string' && typeof to === 'string' && typeof channel === 'string';
  return isNamed && typeof data === 'string' ? { from, to, channel, data } : undefined;
}

export type FeedMessage =
  | ({ readonly type: 'info' } & FeedInfo)
  /**
   * The shared objects of these buckets follow, and all own ones. `observed`: the worker's address as the peer sees it.
   */
  | { readonly type: 'begin'; readonly buckets: readonly number[]; readonly observed: string }
  /** `key` is {@link feedKey}. Shared objects have a `hash`. */
  | { readonly type: 'put'; readonly key: string; readonly object: KubeObject; readonly hash?: number }
  /** A shared EndpointSlice whose hash was `from`, and of which only the endpoints and annotations have changed. */
  | {
      readonly type: 'endpoints';
      readonly key: string;
      readonly from: number;
      readonly hash: number;
      readonly annotations: Record<string, string>;
      readonly changes: readonly EndpointChange[];
    }
  | { readonly type: 'delete'; readonly key: string; readonly layer: Layer }
  | { readonly type: 'synced' }
  /** `everyMs`, from a worker: it needs to hear from its peer only this often. */
  | { readonly type: 'beat'; readonly everyMs?: number }
  /** From a worker: a renewal of its Lease, which the peer passes to the others. */
  | { readonly type: 'renew' }
  | ({ readonly type: 'message' } & Envelope);

export interface FeedHello {
  /** For each bucket, the {@link combine}d hashes of the shared objects that the worker has. */
  readonly digests: readonly number[];
  /** The oldest and the newest level that its build knows; only the first if absent. */
  readonly formats?: readonly [number, number];
}

export const BUCKETS = 256;

/** `deployments.apps/default/web`, `nodes//h1` */
export const feedKey = (groupResource: string, namespace: string | undefined, name: string | undefined): string =>
  `${groupResource}/${namespace ?? ''}/${name ?? ''}`;

const HASH_BYTES = 6;
const HASH_RANGE = 2 ** (8 * HASH_BYTES);

export const hashOf = (text: string): number => createHash('sha256').update(text).digest().readUIntBE(0, HASH_BYTES);
export const combine = (digest: number, hash: number): number => (digest + hash) % HASH_RANGE;
export const without = (digest: number, hash: number): number => (digest - hash + HASH_RANGE) % HASH_RANGE;

/** FNV-1a, folded: by itself it leaves the middle bits alike for names that differ only in their last character. */
export function bucketOf(key: string): number {
  let hash = 0x811c9dc5;
  for (let at = 0; at < key.length; at++) hash = Math.imul(hash ^ key.charCodeAt(at), 0x01000193);
  return ((hash ^ (hash >>> 8) ^ (hash >>> 16) ^ (hash >>> 24)) >>> 0) % BUCKETS;
}

export interface WorkerJoinRequest {
  readonly tokenId: string;
  readonly tokenSecret: string;
  /** SubjectPublicKeyInfo of a P-256 key, base64. */
  readonly publicKey: string;
  /** The Node to register, with the labels and taints of the worker's settings. */
  readonly node: KubeObject;
  /** See {@link FeedHello.formats}. */
  readonly formats?: readonly [number, number];
  /** For a worker that rejoins: its cluster, and its earlier key with that key's signature of the new one. */
  readonly clusterId?: string;
  readonly previous?: { readonly publicKey: string; readonly signature: string };
}

/** Both certificates are for the same key, in PEM. */
export interface WorkerCertificates {
  readonly client: string;
  readonly serving: string;
}

export interface WorkerJoinReply {
  readonly clusterId: string;
  readonly clusterCidr: string;
  readonly serviceCidr: string;
  readonly ca: string;
  readonly certificates: WorkerCertificates;
  readonly servers: readonly string[];
}

/** The worker id of a SubjectPublicKeyInfo. It cannot be taken for a libp2p peer id. */
export const workerIdOfKey = (publicKey: Uint8Array): string =>
  `w${createHash('sha256').update(publicKey).digest('hex').slice(0, 40)}`;
