/**
 * Images that other nodes have. A node without an image asks its peers before a registry, so that a cluster needs no
 * registry and an image crosses the outside link once.
 */
import { once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import { Transform, type Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import type { Clock } from '../../base/clock.js';
import { errorText, type Logger } from '../../base/log.js';
import type { Random } from '../../base/random.js';
import type { Allowed } from './pull-records.js';

/** An image that at least one peer has. */
export interface PeerImage {
  readonly reference: string;
  readonly id: string;
  readonly sizeBytes: number;
  /** Whose credentials let a pod use it. */
  readonly allowed?: Allowed;
  /** The peers that have it, in the order to ask them. */
  readonly peers: readonly string[];
}

export interface PeerImages {
  /** Who has an image; undefined when no peer in reach does. Does not throw for peers out of reach. */
  find(reference: string): Promise<PeerImage | undefined>;
  /** Its `docker save` archive. Throws when no peer sends it. */
  open(source: PeerImage): Promise<Readable>;
}

export interface PeerImageClient {
  /** Names of the peers to ask, without this node; whatever {@link request} understands. */
  peers(): readonly string[];
  /** `linux/amd64`; absent: any image will do. */
  readonly platform?: string;
  /** One GET to a peer's node server, authenticated. Rejects when the peer does not begin to answer in time. */
  request(peer: string, path: string): Promise<IncomingMessage>;
}

export const STATUS_PATH = '/skein/images';
export const BLOB_PATH = '/skein/images/blob';

/** Peers asked for one image at most: a sample is enough, and a question costs each of them an engine call. */
const MAX_PEERS_ASKED = 16;
/** Longest waits for an archive's first byte, and for whatever else comes, in milliseconds. */
const FIRST_BYTE_MS = 30 * 60_000;
const NEXT_BYTE_MS = 60_000;
/** Longest status answer accepted, in bytes. */
const MAX_STATUS_BYTES = 64 * 1024;

/** {@link PeerImages} over the node servers of the peers ({@link ImageServer} is the other side). */
export class HttpPeerImages implements PeerImages {
  constructor(
    private readonly client: PeerImageClient,
    private readonly deps: { readonly clock: Clock; readonly random: Random; readonly log: Logger },
  ) {}

  async find(reference: string): Promise<PeerImage | undefined> {
    // A random order spreads the load of a rollout over all that have the image.
    const asked = shuffled(this.client.peers(), this.deps.random).slice(0, MAX_PEERS_ASKED);
    const answers = await Promise.all(asked.map((peer) => this.ask(peer, reference)));
    const holders = answers.filter((answer) => answer !== undefined);
    const first = holders[0];
    if (!first) return undefined;
    const same = holders.filter((holder) => holder.id === first.id);
    const allowed = same.every((holder) => holder.allowed)
      ? { allowed: same.flatMap((holder) => holder.allowed ?? []) }
      : {};
    return {
      reference,
      id: first.id,
      sizeBytes: first.sizeBytes,
      peers: same.map((holder) => holder.peer),
      ...allowed,
    };
  }

  async open(source: PeerImage): Promise<Readable> {
    const failures: string[] = [];
    for (const peer of source.peers) {
      try {
        const response = await this.client.request(peer, `${BLOB_PATH}?ref=${encodeURIComponent(source.reference)}`);
        if (response.statusCode === 200) return within(response, this.deps.clock, FIRST_BYTE_MS);
        response.resume();
        failures.push(`${peer}: status ${response.statusCode}`);
      } catch (error) {
        failures.push(`${peer}: ${errorText(error)}`);
      }
    }
    throw new Error(`no peer sent image "${source.reference}": ${failures.join('; ')}`);
  }

  private async ask(peer: string, reference: string): Promise<(ImageStatus & { peer: string }) | undefined> {
    try {
      const { platform } = this.client;
      const wanted = platform === undefined ? '' : `&platform=${encodeURIComponent(platform)}`;
      const path = `${STATUS_PATH}?ref=${encodeURIComponent(reference)}${wanted}`;
      const response = await this.client.request(peer, path);
      if (response.statusCode !== 200) {
        response.resume();
        return undefined;
      }
      const status = decodeStatus(await readText(within(response, this.deps.clock)));
      return status && { ...status, peer };
    } catch (error) {
      this.deps.log.debug('peer could not be asked for an image', { peer, reference, error: errorText(error) });
      return undefined;
    }
  }
}

/**
 * The answer's body, which fails when nothing comes for too long. An archive's first byte may take long: the peer's engine writes
 * all of it to disk before.
 */
function within(response: IncomingMessage, clock: Clock, firstMs = NEXT_BYTE_MS): Readable {
  const limit = (ms: number) => clock.timer(ms, () => response.destroy(new Error(`no data for ${ms / 1000} s`)));
  let cancel = limit(firstMs);
  const body = new Transform({
    transform: (chunk, _encoding, done) => {
      cancel();
      cancel = limit(NEXT_BYTE_MS);
      done(null, chunk);
    },
  });
  // A failure is the reader's to see, as the body's own.
  pipeline(response, body).then(
    () => cancel(),
    () => cancel(),
  );
  return body;
}

/** What {@link STATUS_PATH} answers. */
export interface ImageStatus {
  readonly id: string;
  readonly sizeBytes: number;
  readonly allowed?: Allowed;
}

function decodeStatus(text: string): ImageStatus | undefined {
  const value: unknown = JSON.parse(text);
  if (typeof value !== 'object' || value === null || !('id' in value) || !('sizeBytes' in value)) return undefined;
  const allowed = 'allowed' in value && Array.isArray(value.allowed) ? value.allowed.map(String) : undefined;
  return typeof value.id === 'string' && typeof value.sizeBytes === 'number'
    ? { id: value.id, sizeBytes: value.sizeBytes, allowed }
    : undefined;
}

async function readText(response: Readable): Promise<string> {
  let text = '';
  response.setEncoding('utf8');
  response.on('data', (chunk: string) => {
    text += chunk;
    if (text.length > MAX_STATUS_BYTES) response.destroy(new Error('the response is too large'));
  });
  await once(response, 'end');
  return text;
}

function shuffled<T>(values: readonly T[], random: Random): T[] {
  return values
    .map((value) => ({ value, rank: random.next() }))
    .toSorted((a, b) => a.rank - b.rank)
    .map(({ value }) => value);
}
