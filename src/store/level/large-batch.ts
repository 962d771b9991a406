/**
 * LevelDB collects a batch in one piece of memory, which it doubles and copies as the batch grows: with tens of
 * megabytes that stops the thread for longer than heartbeats can wait. So a thread of its own collects and writes such
 * a batch, through the same open store.
 */
import { once } from 'node:events';
import { Worker } from 'node:worker_threads';
import { errorText, type Logger } from '../../base/log.js';
import type { DiskOperation } from '../disk.js';
import { bytesOf } from './write-buffer.js';

/** The size in bytes from which a batch is worth a thread. */
export const LARGE_BATCH_BYTES = 16 * 2 ** 20;
/** Handed over at a time, in bytes. */
const PIECE_BYTES = 512 * 1024;

/** Operations whose values lie one after the other; a key without a length is removed. */
export interface Piece {
  readonly keys: readonly string[];
  readonly lengths: readonly (number | undefined)[];
  readonly values: Uint8Array<ArrayBuffer>;
}

/** Each is answered when it is done. */
export type ToBatchThread = Piece | { readonly sync: boolean };

function pieceOf(operations: readonly DiskOperation[]): Piece {
  const lengths = operations.map((operation) => (operation.type === 'put' ? operation.value.length : undefined));
  const values = new Uint8Array(lengths.reduce<number>((sum, length = 0) => sum + length, 0));
  let at = 0;
  for (const operation of operations) {
    if (operation.type !== 'put') continue;
    values.set(operation.value, at);
    at += operation.value.length;
  }
  return { keys: operations.map(({ key }) => key), lengths, values };
}

function* piecesOf(operations: readonly DiskOperation[]): Generator<Piece> {
  let [from, bytes] = [0, 0];
  for (const [at, operation] of operations.entries()) {
    bytes += bytesOf(operation);
    if (bytes < PIECE_BYTES && at < operations.length - 1) continue;
    yield pieceOf(operations.slice(from, at + 1));
    [from, bytes] = [at + 1, 0];
  }
}

/** Undefined where there is none to be had: the machine has too many, or the program's files were replaced. */
async function startThread(path: string, log: Logger): Promise<Worker | undefined> {
  try {
    const thread = new Worker(new URL('./large-batch-thread.js', import.meta.url), { workerData: path });
    await once(thread, 'message');
    return thread;
  } catch (error) {
    log.warn('cannot start a thread for a large batch', { error: errorText(error) });
    return undefined;
  }
}

/**
 * Writes atomically; returns false when no thread was available. The store must be open in this process, with
 * `multithreading`; when this settles, the thread has released it.
 */
export async function writeLargeBatch(
  path: string,
  operations: readonly DiskOperation[],
  sync: boolean,
  log: Logger,
): Promise<boolean> {
  const thread = await startThread(path, log);
  if (!thread) return false;
  try {
    for (const piece of piecesOf(operations)) {
      thread.postMessage(piece satisfies ToBatchThread, [piece.values.buffer]);
      await once(thread, 'message');
    }
    thread.postMessage({ sync } satisfies ToBatchThread);
    await once(thread, 'message');
    return true;
  } finally {
    await thread.terminate();
  }
}
