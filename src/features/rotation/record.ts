/**
 * The replicated state of a key rotation: one object below no API kind, changed only with a majority. It holds no key.
 *
 * The state is one JSON text, so that a merge takes it whole.
 */
import { BOOTSTRAP_NAMESPACE, BOOTSTRAP_TOKEN_TYPE } from '../../api/bootstrap-token.js';
import { ApiError, conflict } from '../../api/errors.js';
import { NODES, SECRETS } from '../../api/resource.js';
import type { RotationPeer, RotationPhase, RotationStage } from '../../api/skein/key-rotation.js';
import type { KubeObject, Stored } from '../../api/object.js';
import type { Secret } from '../../api/types/core-v1.js';
import { isOfOtherCa } from '../../api/workers/nodes.js';
import {
  readerOf,
  type ObjectKey,
  type ObjectReader,
  type WriteExecutor,
  type WriteTransaction,
} from '../../store/object-store.js';
import { PARTITION_ANNOTATION } from '../../cluster/partitions.js';

export interface Rotation {
  /** Names the new keys. Peers report their stage under it. */
  readonly id: string;
  readonly phase: RotationPhase;
  /** The hash of the CA that is replaced. */
  readonly from: string;
  /** The hash of the new CA, from `switch` on. */
  readonly to?: string;
  /** The peer that generates the keys. */
  readonly origin: string;
  /** The peers that get the keys. The list is fixed at the start, and only ever shortened. */
  readonly peers: readonly RotationPeer[];
  /** Peers that were left out, until they have the new keys or are removed. */
  readonly missed: readonly RotationPeer[];
  /** Nodes with certificates of their own that are not waited for. */
  readonly skippedNodes: readonly string[];
  readonly graceMs: number;
  readonly startedMs: number;
  /** Since when everything that the cluster issues is signed with the new keys. */
  readonly switchedMs?: number;
}

/** The membership attribute by which a peer reports. */
export const KEYS_ATTRIBUTE = 'keys';

export interface KeyReport {
  /** The hash of the newest CA that the peer has. */
  readonly ca: string;
  /** Its last rotation. */
  readonly id?: string;
  readonly stage?: RotationStage;
}

export const keyReport = (ca: string, last: Omit<KeyReport, 'ca'> | undefined): KeyReport => ({
  ca,
  ...(last?.stage && { id: last.id ?? '', stage: last.stage }),
});

export const ROTATION_OBJECT: ObjectKey = Object.freeze({
  group: 'internal.skein.dev',
  resource: 'keyrotations',
  namespace: '',
  name: 'keys',
});
export const ROTATIONS = Object.freeze({ group: 'skein.dev', resource: 'rotations' });

const textOf = (object: KubeObject | undefined) => (object?.spec as { readonly state?: string } | undefined)?.state;

/** The last rotation, finished or not. */
export function readRotation(store: Pick<ObjectReader, 'get'>): Rotation | undefined {
  const text = textOf(store.get(ROTATION_OBJECT));
  return text === undefined ? undefined : (JSON.parse(text) as Rotation);
}

export const isRunning = (
  rotation: Rotation | undefined,
): rotation is Rotation & { phase: Exclude<RotationPhase, 'done'> } =>
  rotation !== undefined && rotation.phase !== 'done';

/** Whether the rotation is running, or a peer has missed it. */
export const needsAttention = (rotation: Rotation | undefined): boolean =>
  isRunning(rotation) || (rotation?.missed.length ?? 0) > 0;

/** Names of the workers that missed a finished rotation and have not joined again. */
export function workersLeftOut(store: Pick<ObjectReader, 'get' | 'list'>, caHash: string): string[] {
  if (readRotation(store)?.phase !== 'done') return [];
  return store.list(NODES).flatMap((node) => (isOfOtherCa(node, caHash) ? (node.metadata.name ?? []) : []));
}

/** Lines for `skein status`. */
export function rotationWarnings(store: Pick<ObjectReader, 'get' | 'list'>, caHash: string): string[] {
  const rotation = readRotation(store);
  if (isRunning(rotation)) return [`a key rotation is in the phase ${rotation.phase}: see \`skein rotate --status\``];
  const advice = 'missed a key rotation: run `skein install --join TOKEN` there with a new';
  return [
    ...(rotation?.missed ?? []).map(({ name }) => `peer ${name} ${advice} token`),
    ...workersLeftOut(store, caHash).map((name) => `worker ${name} ${advice} worker token`),
  ];
}

/** A compare-and-swap, for `ObjectStore.write`. */
export interface RotationWrite {
  readonly rotateKeys: { readonly before: string; readonly after: string };
}

export const rotationWrite = (before: Rotation | undefined, after: Rotation): RotationWrite => ({
  rotateKeys: { before: before ? JSON.stringify(before) : '', after: JSON.stringify(after) },
});

/** Writes some of the {@link staleSecrets} again as they are. */
export const RESEAL_WRITE = Object.freeze({ resealSecrets: true });
/** For one such write. */
const RESEAL_COUNT = 200;
const RESEAL_CHARS = 1024 * 1024;

/**
 * Secrets that were last written before the record: a witness may have them encrypted with a key from before its phase.
 */
export function staleSecrets(store: Pick<ObjectReader, 'get' | 'list'>): Stored[] {
  const since = Number(store.get(ROTATION_OBJECT)?.metadata.resourceVersion);
  return store.list(SECRETS).filter(({ metadata }) => Number(metadata.resourceVersion) < since);
}

function reseal(transaction: WriteTransaction): void {
  let chars = 0;
  for (const secret of staleSecrets(readerOf(transaction)).slice(0, RESEAL_COUNT)) {
    const { namespace = '', name } = secret.metadata;
    transaction.put({ group: '', resource: 'secrets', namespace, name }, secret);
    chars += JSON.stringify(secret).length;
    if (chars > RESEAL_CHARS) return;
  }
}

/**
 * Executes {@link RotationWrite}s and {@link RESEAL_WRITE}, and passes other requests on. Belongs behind the majority
 * guard.
 */
export function rotationExecutor(executor: WriteExecutor): WriteExecutor {
  return (transaction, request) => {
    const { rotateKeys, resealSecrets } = request as Partial<RotationWrite & typeof RESEAL_WRITE>;
    if (!rotateKeys && !resealSecrets) return executor(transaction, request);
    try {
      if (rotateKeys) write(transaction, rotateKeys);
      else reseal(transaction);
      return { code: 200, body: {}, warnings: [] };
    } catch (error) {
      if (!(error instanceof ApiError)) throw error;
      return { code: error.code, body: error.toStatus(), warnings: [] };
    }
  };
}

function write(transaction: WriteTransaction, { before, after }: RotationWrite['rotateKeys']): void {
  const present = transaction.get(ROTATION_OBJECT);
  if ((textOf(present) ?? '') !== before) throw conflict(ROTATIONS, 'keys', 'the rotation has changed meanwhile');
  const wasRunning = isRunning(readRotation(transaction));
  transaction.put(ROTATION_OBJECT, {
    apiVersion: 'internal.skein.dev/v1',
    kind: 'KeyRotation',
    metadata: { name: 'keys', uid: 'keys', annotations: { [PARTITION_ANNOTATION]: 'majority' } },
    spec: { state: after },
  });
  // Tokens are revoked at the start, for those on a removed disk, and at the end, for those that an old credential
  // created meanwhile.
  if (wasRunning !== isRunning(JSON.parse(after) as Rotation)) revokeTokens(transaction);
}

/** Join tokens and bootstrap tokens, whatever finalizers they have. */
function revokeTokens(transaction: WriteTransaction): void {
  for (const secret of transaction.list('', 'secrets', BOOTSTRAP_NAMESPACE)) {
    if ((secret as Secret).type !== BOOTSTRAP_TOKEN_TYPE) continue;
    const { name = '' } = secret.metadata;
    transaction.delete({ group: '', resource: 'secrets', namespace: BOOTSTRAP_NAMESPACE, name });
  }
}
