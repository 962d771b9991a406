/** Snapshots of volumes on their way between machines: both ends of the `volumes` methods. */
import { pipeline, type Readable } from 'node:stream';
import type { Caller } from '../../api/node-calls/method.js';
import type { Clock } from '../../base/clock.js';
import type { NodeCalls, NodeHandlers } from '../../client/node-calls/calls.js';
import { paced } from '../subvolumes/pace.js';
import { memberText, parseSet, setText, type SnapshotSet } from './groups.js';
import { numberText, parseNumber, type SnapshotNumber } from './snapshot-number.js';

/** Each runs a `btrfs send`. A node provisions four volumes at a time. */
export const MAX_FETCHES_PER_WORKER = 8;

export interface Receiver {
  list(volume: string): Promise<readonly SnapshotNumber[]>;
  /** Throws {@link Refused} when nothing may come. */
  receive(
    volume: string,
    number: SnapshotNumber,
    content: Readable,
    isTrusted: boolean,
    set?: SnapshotSet,
  ): Promise<void>;
  /** Throws when there is none here. */
  read(volume: string, number: SnapshotNumber): Promise<Readable>;
  /** Throws {@link Refused} when this machine does not have the volume itself. */
  clone(volume: string, as: string): Promise<Readable>;
}

/** The number of a snapshot that is the only one of its name. */
export const ONLY: SnapshotNumber = Object.freeze({ term: 1, count: 1 });

export class Refused extends Error {
  readonly code = 'ERR_VOLUME_REFUSED';
}

export const isRefused = (error: unknown): boolean => (error as NodeJS.ErrnoException).code === 'ERR_VOLUME_REFUSED';

/** Whether another machine has no room for a snapshot. */
export const isNoRoom = (error: unknown): boolean => (error as NodeJS.ErrnoException).code === 'ERR_POOL_FULL';

/** Returns undefined for a trusted caller. One with a token gets no more trust than a worker. */
export const untrustedName = ({ user, worker }: Caller) =>
  user === undefined ? 'a client without a certificate' : worker?.name;

function numberIn(text: string): SnapshotNumber {
  const number = parseNumber(text);
  if (!number) throw new Error(`invalid snapshot number ${JSON.stringify(text)}`);
  return number;
}

function setIn(text: string | undefined, member: string): SnapshotSet | undefined {
  if (text === undefined) return undefined;
  const set = parseSet(text);
  if (!set?.map(memberText).includes(member)) throw new Error(`invalid set of snapshots for ${member}`);
  return set;
}

export function transferHandlers(receiver: Receiver, clock: Clock): NodeHandlers {
  const fetches = new Set<{ readonly worker: string }>();

  async function serve(open: () => Promise<Readable>, caller: Caller): Promise<{ content: Readable }> {
    const worker = untrustedName(caller);
    if (worker === undefined) return { content: await open() };
    if ([...fetches].filter((one) => one.worker === worker).length >= MAX_FETCHES_PER_WORKER)
      throw new Refused(`${worker} is fetching ${MAX_FETCHES_PER_WORKER} volumes already`);
    const fetch = { worker };
    fetches.add(fetch);
    try {
      // A failure propagates to the reader of the content.
      const content = pipeline(await open(), paced(clock), () => undefined);
      return { content: content.once('close', () => fetches.delete(fetch)) };
    } catch (error) {
      fetches.delete(fetch);
      throw error;
    }
  }

  return {
    'volumes.list': async ({ volume }) => (await receiver.list(volume)).map(numberText),
    'volumes.read': ({ volume, number }, { caller }) => serve(() => receiver.read(volume, numberIn(number)), caller),
    'volumes.clone': ({ volume, as }, { caller }) => serve(() => receiver.clone(volume, as), caller),
    'volumes.receive': ({ volume, number, set }, { caller, data }) =>
      receiver.receive(
        volume,
        numberIn(number),
        data,
        untrustedName(caller) === undefined,
        setIn(set, `${volume}@${number}`),
      ),
  };
}

/** How snapshots reach other machines. */
export class CopyTransport {
  constructor(private readonly calls: NodeCalls) {}

  async askHealth(node: string, signal: AbortSignal): Promise<void> {
    await this.calls.call(node, 'kubelet.health', {}, { signal });
  }

  /** Resolves with the versions of the Leases that this worker may keep quiet, by volume. */
  async askProof(peer: string, volume: string, signal: AbortSignal): Promise<Map<string, string>> {
    const leases = await this.calls.call(peer, 'volumes.prove', { volume }, { signal });
    return new Map(leases.map((one) => [one.volume, one.version]));
  }

  async list(node: string, volume: string, signal: AbortSignal): Promise<SnapshotNumber[]> {
    const numbers = await this.calls.call(node, 'volumes.list', { volume }, { signal });
    return numbers.flatMap((text) => parseNumber(text) ?? []);
  }

  /** Resolves with the number of bytes when the other machine has all of it. */
  async send(
    node: string,
    volume: string,
    number: SnapshotNumber,
    data: Readable,
    signal?: AbortSignal,
    set: SnapshotSet = [],
  ): Promise<number> {
    let sent = 0;
    const onSent = (bytes: number) => void (sent += bytes);
    const parameters = { volume, number: numberText(number), ...(set.length > 1 ? { set: setText(set) } : {}) };
    await this.calls.call(node, 'volumes.receive', parameters, { data, onSent, signal });
    return sent;
  }

  async fetch(node: string, volume: string, number: SnapshotNumber): Promise<Readable> {
    return (await this.calls.call(node, 'volumes.read', { volume, number: numberText(number) })).content;
  }

  async clone(node: string, volume: string, as: string): Promise<Readable> {
    return (await this.calls.call(node, 'volumes.clone', { volume, as })).content;
  }
}
