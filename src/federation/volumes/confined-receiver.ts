/**
 * Receives a snapshot from a linked cluster, which may be hostile.
 *
 * Guarantees: the stream writes only inside the one new subvolume and reads only that and its base; the subvolume has a quota before its
 * first file; a part of the pool stays free. The caller deletes what a failure leaves.
 */
import { spawn } from 'node:child_process';
import { existsSync } from 'node:fs';
import { mkdir, statfs } from 'node:fs/promises';
import { join } from 'node:path';
import type { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import type { Clock } from '../../base/clock.js';
import type { Random } from '../../base/random.js';
import { runOrThrow, type Command } from '../../host/command.js';
import { PoolError } from '../../node/volumes/pool/volume-pool.js';
import { checkedStream, confinedReceive } from '../../node/volumes/replicated/untrusted-stream.js';
import { UNUSABLE_STREAM } from './node-protocol.js';
import { pinnedStream } from './pinned-stream.js';

const MIB = 2 ** 20;
/** An overwritten extent counts until all of it is replaced, so the copy of a full volume can be larger than the volume. */
export const quotaOfCopy = (volumeBytes: number): number => 2 * Math.ceil(volumeBytes) + 32 * MIB;
/** A stream also carries names, and zeros for holes. */
const maxStreamBytes = (volumeBytes: number) => 4 * volumeBytes + 256 * MIB;
/** Copies leave this share of the pool free, or so many bytes if that is less. */
const [SPARED_SHARE, SPARED_BYTES] = [0.1, 2 ** 30];
const POLL_MS = 10;
/** `btrfs receive` takes no more input, as when it was made to open a named pipe. */
const STALL_MS = 600_000;
const BTRFS_HAS_LEFT = new Set(['EPIPE', 'ERR_STREAM_PREMATURE_CLOSE', 'ERR_STREAM_DESTROYED', 'ABORT_ERR']);

export interface Reception {
  /** Of the pool. */
  readonly root: string;
  readonly directory: string;
  /** Of the new subvolume in `directory`. */
  readonly name: string;
  readonly baseUuid: Uint8Array | undefined;
  readonly volumeBytes: number;
  readonly signal: AbortSignal;
}

export async function receiveConfined(
  { clock, random, command }: { readonly clock: Clock; readonly random: Random; readonly command: Command },
  { root, directory, name, baseUuid, volumeBytes, signal: callers }: Reception,
  content: Readable,
): Promise<void> {
  const path = join(directory, name);
  const mountPoint = join(root, 'confined');
  await mkdir(mountPoint, { recursive: true, mode: 0o700 });
  const { bavail, blocks, bsize } = await statfs(root);
  const roomBytes = bavail * bsize - Math.min(blocks * bsize * SPARED_SHARE, SPARED_BYTES);

  const ending = new AbortController();
  const signal = AbortSignal.any([callers, ending.signal]);
  const [program, ...args] = confinedReceive(directory, mountPoint);
  const child = spawn(program, args, { stdio: ['pipe', 'ignore', 'pipe'], signal, killSignal: 'SIGKILL' });
  let said = '';
  child.stderr.on('data', (text: Buffer) => (said = (said + text.toString()).slice(-500)));
  child.on('error', (error) => (said ||= signal.aborted ? '' : error.message));
  const exit = new Promise<number | null>((resolve) => child.on('close', resolve));
  void exit.then((code) => code !== 0 && ending.abort());

  let progressMs = clock.monotonicMs();
  const cancel = clock.interval(STALL_MS / 10, () => clock.monotonicMs() - progressMs > STALL_MS && ending.abort());
  async function* bounded(source: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
    let bytes = 0;
    for await (const chunk of source) {
      bytes += chunk.length;
      progressMs = clock.monotonicMs();
      if (bytes > maxStreamBytes(volumeBytes)) throw new Error('the copy is refused: it is larger than its claim');
      if (bytes > roomBytes) throw new PoolError('ERR_POOL_FULL', 'not enough free space for the copy');
      yield chunk;
    }
  }
  async function onCreated(): Promise<void> {
    while (!existsSync(path)) await clock.sleep(POLL_MS, signal);
    await runOrThrow(command, 'btrfs', ['qgroup', 'limit', String(quotaOfCopy(volumeBytes)), path]);
  }
  const pinned = (checked: AsyncIterable<Buffer>) =>
    pinnedStream(checked, { own: random.bytes(16), base: baseUuid, onCreated });

  const failure = await pipeline(content, bounded, checkedStream(name), pinned, child.stdin, { signal }).catch(
    (error: NodeJS.ErrnoException) => error,
  );
  // Otherwise btrfs has left first, and its exit code says why. It also leaves at the last command, before its input is closed.
  const isOfInput = failure instanceof Error && (callers.aborted || !BTRFS_HAS_LEFT.has(failure.code ?? ''));
  if (isOfInput) ending.abort();
  const code = await exit.finally(cancel);
  if (isOfInput) throw failure;
  if (code === null) throw new Error('btrfs receive has made no progress');
  if (code !== 0)
    throw Object.assign(new Error(`btrfs receive ended with ${code}: ${said.trim()}`), { code: UNUSABLE_STREAM });
}
