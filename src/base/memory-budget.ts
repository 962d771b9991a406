/**
 * The one memory budget of this process (ADR 71): how many bytes each history, cache and buffer may take, and how many
 * it takes. Each part enforces its own share. The budget is module state because memory belongs to the process. Until
 * an agent sets it, every share has its maximum, so simulations do not depend on the machine.
 */

const MIB = 2 ** 20;
/** A smaller machine gets the shares of this one, which still hold the largest object. */
const LEAST_BYTES = 512 * MIB;

/** Each part's share in MiB: for each GiB of memory, and at most. */
const SHARES = {
  /** The stored objects, as the store quota counts them. */
  objects: [128, 1024],
  tombstones: [16, 128],
  watch_history: [16, 256],
  /** The newest part of the replication log; the rest is on disk. */
  log: [4, 16],
  /** The newest changes of objects; the rest is on disk. */
  changes: [4, 32],
  /** The replies to writes, kept for retries. */
  replies: [8, 32],
  /** The same for requests that wrote nothing. */
  unlogged_replies: [8, 32],
  disk_buffer: [8, 24],
  object_texts: [4, 8],
  managed_fields: [2, 4],
  patterns: [32, 128],
  json_encodings: [4, 8],
  protobuf_encodings: [4, 8],
  list_snapshots: [16, 128],
  /** Events on their way to the thread that holds the connections. */
  watch_frames: [32, 64],
  /** What all clients hold together, in each thread. It includes their watches, bodies and feeds below. */
  clients: [128, 256],
  each_watch: [16, 16],
  each_list: [8, 64],
  each_client_bodies: [32, 32],
  each_peer_connection: [32, 64],
  each_worker_feed: [64, 64],
  audit_log: [16, 16],
} as const;

export type MemoryPart = keyof typeof SHARES;
export const MEMORY_PARTS = Object.keys(SHARES) as readonly MemoryPart[];

let budgetBytes = Infinity;
const meters = new Map<MemoryPart, () => number>();

/** Call it before any part is created. */
export function setMemoryBudget(bytes: number): void {
  budgetBytes = bytes;
}

/** For a thread that this one starts. */
export const memoryBudget = (): number => budgetBytes;

/** In bytes. */
export function shareOf(part: MemoryPart, memoryBytes = budgetBytes): number {
  const share = SHARES[part];
  return Math.min(Math.floor((Math.max(memoryBytes, LEAST_BYTES) * share[0]) / 1024), share[1] * MIB);
}

/** Says how to read the bytes that a part takes, in place of any earlier way. */
export function meterMemory(part: MemoryPart, usedBytes: () => number): void {
  meters.set(part, usedBytes);
}

/** Undefined for a part that has no meter in this thread. */
export const usedBy = (part: MemoryPart): number | undefined => meters.get(part)?.();
