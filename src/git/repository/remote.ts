/** Where a repository is, and what its two transports have in common (gitprotocol-pack, version 0). */
import { DeployError } from '../../compose/deploy/environment.js';

export const MAX_PACK_BYTES = 100 * 2 ** 20;
export const MAX_LISTING_BYTES = 8 * 2 ** 20;

/** A `Refused` repository has to change; the other reasons may pass by themselves. */
export type Reason = 'Unreachable' | 'Limited' | 'Denied' | 'UnknownHost' | 'ChangedHost' | 'Refused';

export class RepositoryError extends DeployError {
  constructor(
    readonly reason: Reason,
    message: string,
    /** The fingerprint that the server has shown. */
    readonly hostKey?: string,
  ) {
    super(message);
  }
}

export const refused = (message: string): RepositoryError => new RepositoryError('Refused', message);

export interface Address {
  readonly protocol: 'ssh' | 'https';
  readonly user: string;
  /** An IPv6 address has its brackets. */
  readonly host: string;
  readonly port: number;
  readonly path: string;
}

export class AddressError extends DeployError {}

/** No error repeats the text, which may contain a token. */
export function parseAddress(text: string): Address {
  const malformed = new AddressError(
    'the repository must be https://HOST/PATH, USER@HOST:PATH or ssh://USER@HOST:PORT/PATH',
  );
  if (text.length > 1_000 || /[\s\p{Cc}'?#]/u.test(text)) throw malformed;
  if (!text.includes('://')) {
    const [, user, host, path] = /^([\w.-]+)@([\w.-]+|\[[\da-f:]+\]):([^-].*)$/.exec(text) ?? [];
    if (!user || !host || !path) throw malformed;
    return { protocol: 'ssh', user, host, port: 22, path };
  }
  if (!URL.canParse(text)) throw malformed;
  const { protocol, username, password, hostname: host, port, pathname } = new URL(text);
  if (password || (username && protocol !== 'ssh:'))
    throw new AddressError('the address must not contain credentials; use --token-file and --username');
  if (!host || pathname.length < 2) throw malformed;
  if (protocol === 'https:')
    return { protocol: 'https', user: '', host, port: Number(port || 443), path: pathname.replace(/\/$/, '') };
  if (protocol !== 'ssh:') throw malformed;
  const path = pathname.replace(/^\/~/, '~');
  return { protocol: 'ssh', user: username || 'git', host, port: Number(port || 22), path };
}

export interface Remote {
  readonly url: string;
  readonly hostKey?: string | undefined;
  readonly sshKey?: string | undefined;
  readonly ca?: string | undefined;
  readonly username?: string | undefined;
  readonly token?: string | undefined;
}

/** One conversation with `git upload-pack`. */
export interface UploadPack {
  /** The refs, as packets that end with a flush. */
  readonly advertisement: Buffer;
  /** Sends the only request, and returns the whole answer. */
  request(body: Buffer): Promise<Buffer>;
  /** Ends the conversation without a request. */
  decline?(): Promise<unknown>;
}

/** What precedes the advertisement over HTTP. */
export const SERVICE_HEADER = Buffer.from('001e# service=git-upload-pack\n0000');

export const notGit = (): RepositoryError =>
  new RepositoryError('Unreachable', "the server's answer is not that of Git");

/** Only its words tell a limit on requests from another refusal. */
export const complaintError = (text: string): RepositoryError =>
  new RepositoryError(/rate.?limit|too many/i.test(text) ? 'Limited' : 'Denied', `the server says: ${text.trim()}`);

/** Yields the content of each complete packet with the offset of its end. A flush is empty. */
export function* packets(bytes: Buffer): Generator<[content: Buffer, end: number]> {
  for (let start = 0; start + 4 <= bytes.length;) {
    const length = bytes.toString('latin1', start, start + 4);
    if (!/^[\da-f]{4}$/.test(length)) throw notGit();
    const end = start + Math.max(4, Number.parseInt(length, 16));
    if (end > bytes.length) return;
    const content = bytes.subarray(start + 4, end);
    if (content.toString('latin1', 0, 4) === 'ERR ') throw complaintError(content.toString('utf8', 4, 300));
    yield [content, end];
    start = end;
  }
}

/** Reads to the end, or until `isLast` accepts a chunk. */
export async function collect(
  chunks: AsyncIterable<Buffer>,
  maxBytes: number,
  isLast?: (chunk: Buffer) => boolean,
): Promise<Buffer> {
  const parts: Buffer[] = [];
  let size = 0;
  for await (const chunk of chunks) {
    if ((size += chunk.length) > maxBytes) throw refused(`the server sends more than ${maxBytes / 2 ** 20} MiB`);
    parts.push(chunk);
    if (isLast?.(chunk)) break;
  }
  return Buffer.concat(parts);
}
