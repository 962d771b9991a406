/**
 * Replays a log onto a snapshot of its volume. The result is a temporary snapshot, so a replay can begin again.
 * A log has the paths that a pod chose, so every replay is confined like a copy from a worker.
 */
import { Readable } from 'node:stream';
import type { Clock } from '../../base/clock.js';
import type { Random } from '../../base/random.js';
import { type Command } from '../../platform/host/command.js';
import { nativeScript } from '../../platform/host/native.js';
import { memberText, type Member } from '../replicated/groups.js';
import { CLONE, type Snapshots } from '../replicated/snapshots.js';
import { ONLY, Refused } from '../replicated/transfer.js';
import type { Base, LogReader, Span } from './log/log-reader.js';
import { MAX_LOG_BYTES } from './log/log-writer.js';
import { replayStream } from './log/replay-stream.js';

export interface ReplaysDeps {
  readonly clock: Clock;
  readonly random: Random;
  readonly snapshots: () => Promise<Snapshots>;
  /** Throws if the volume's size is not known. */
  readonly bytesOf: (volume: string) => Promise<number>;
}

/** Each purpose has one result for a volume at a time. An agent that starts removes them all. */
export type Purpose = 'takeover' | 'recovery' | 'audit';

/** A log is read faster than a slow disk writes, so most of it can still be unwritten at its end. */
const END_MS = 30 * 60_000;

const nameOf = (purpose: Purpose, volume: string) => `${CLONE}${purpose}-${volume}`;

/** Throws if this machine could not replay a log in its pool. */
export async function checkReplays(command: Command, poolMount: string): Promise<void> {
  const script = ['sh', '-c', nativeScript('shell/confined-receive.sh'), 'sh', poolMount, poolMount, '--check'];
  const { code, stderr } = await command.run('unshare', ['--mount', ...script]);
  if (code !== 0) throw new Refused(stderr.trim());
}

export class Replays {
  constructor(private readonly deps: ReplaysDeps) {}

  async baseOf({ volume, number }: Member): Promise<Base> {
    return { number, uuid: await (await this.deps.snapshots()).uuidOf(volume, number) };
  }

  /** Resolves with the path of the result when that is on the disk. */
  async replay(
    purpose: Purpose,
    { volume, base }: { volume: string; base: Base },
    { reader, span }: { reader: LogReader; span: Span },
  ): Promise<string> {
    const { bytesOf, clock, random } = this.deps;
    const snapshots = await this.deps.snapshots();
    const name = nameOf(purpose, volume);
    await this.discard(purpose, volume);
    // Overwrites of a full volume need more than its size until the next snapshot.
    const limits = { clock, volume, bytes: (await bytesOf(volume)) + MAX_LOG_BYTES, endMs: END_MS };
    const identity = { name: memberText({ volume: name, number: ONLY }), uuid: random.bytes(16), baseUuid: base.uuid };
    const stream = Readable.from(replayStream(reader.bodies(span), identity), { objectMode: false });
    await snapshots.receive(name, ONLY, stream, undefined, limits);
    return snapshots.pathOf(name, ONLY);
  }

  async discard(purpose: Purpose, volume: string): Promise<void> {
    await (await this.deps.snapshots()).forget(nameOf(purpose, volume));
  }
}
