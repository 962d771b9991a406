/** Git over SSH. The deploy key is offered only to a server that has shown the pinned host key. */
import { createHash } from 'node:crypto';
import ssh2, { type Client, type ClientChannel, type ServerHostKeyAlgorithm } from 'ssh2';
import {
  collect,
  complaintError,
  MAX_LISTING_BYTES,
  MAX_PACK_BYTES,
  packets,
  RepositoryError,
  type Address,
  type Remote,
  type UploadPack,
} from './remote.js';

export type KeyType = 'ed25519' | 'rsa';

/** A server shows one key in a handshake, and the pinned one may be of another kind. Undefined takes the best. */
const HOST_KEYS: readonly (ServerHostKeyAlgorithm[] | undefined)[] = [
  undefined,
  ['rsa-sha2-512', 'rsa-sha2-256', 'ssh-rsa'],
  ['ecdsa-sha2-nistp256', 'ecdsa-sha2-nistp384', 'ecdsa-sha2-nistp521'],
];
/** The kind that matched last is tried first, because servers ban clients that break off handshakes. */
let lastHostKeys = HOST_KEYS[0];

export function generateDeployKey(
  comment: string,
  type: KeyType = 'ed25519',
): { readonly private: string; readonly public: string } {
  if (type === 'rsa') return ssh2.utils.generateKeyPairSync('rsa', { bits: 3072, comment });
  for (;;) {
    const pair = ssh2.utils.generateKeyPairSync('ed25519', { comment });
    // ssh2 drops the leading zero byte that one public key in 256 has, and then cannot read the key.
    if (!(ssh2.utils.parseKey(pair.private) instanceof Error)) return pair;
  }
}

function hostRefusal(host: string, key: Buffer, pinned: string | undefined): RepositoryError | undefined {
  const shown = `SHA256:${createHash('sha256').update(key).digest('base64').replace('=', '')}`;
  if (shown === pinned) return undefined;
  if (pinned === undefined)
    return new RepositoryError('UnknownHost', `the host key of ${host} is not confirmed: ${shown}`, shown);
  const advice = 'if its owner confirms the new key, give it to skein git add with --host-key';
  return new RepositoryError('ChangedHost', `the host key of ${host} is ${shown}, not ${pinned}; ${advice}`);
}

function withAdvice(error: Error): Error {
  if (!error.message.includes('no matching key exchange')) return error;
  return new Error('the server allows no key exchange that the runner has; allow curve25519-sha256, or use HTTPS');
}

const startProgram = (
  client: Client,
  { host, port, user, path }: Address,
  { hostKey, sshKey = '' }: Remote,
  serverHostKey: ServerHostKeyAlgorithm[] | undefined,
) =>
  new Promise<ClientChannel>((resolve, reject) => {
    const denied = new RepositoryError('Denied', `${host} does not accept the deploy key`);
    client
      .on('error', (error) => reject(error.level === 'client-authentication' ? denied : withAdvice(error)))
      .on('close', () => reject(new Error('the connection was closed')))
      // An address has no quotes.
      .on('ready', () =>
        client.exec(`git-upload-pack '${path}'`, (error, channel) => (error ? reject(error) : resolve(channel))),
      )
      .connect({
        host: host.replaceAll(/[[\]]/g, ''),
        port,
        username: user,
        privateKey: sshKey,
        algorithms: { compress: ['none'], ...(serverHostKey && { serverHostKey }) },
        hostVerifier(key: Buffer) {
          const refusal = hostRefusal(host, key, hostKey);
          if (refusal) reject(refusal);
          return !refusal;
        },
      });
  });

async function connect(address: Address, remote: Remote, signal: AbortSignal): Promise<ClientChannel> {
  const failures: unknown[] = [];
  for (const kinds of new Set([remote.hostKey ? lastHostKeys : undefined, ...HOST_KEYS])) {
    signal.throwIfAborted();
    const client = new ssh2.Client();
    signal.addEventListener('abort', () => client.destroy(), { once: true });
    const outcome = await startProgram(client, address, remote, kinds).catch((error: unknown) => error as Error);
    const reason = outcome instanceof RepositoryError ? outcome.reason : undefined;
    if (!(outcome instanceof Error) || reason === 'Denied') lastHostKeys = kinds;
    if (!(outcome instanceof Error)) return outcome;
    // A server may have no key of the other kinds.
    if (reason !== 'ChangedHost' && (reason || !kinds)) throw outcome;
    if (!kinds) failures.push(outcome);
  }
  throw failures[0];
}

/** The connection lasts until the signal aborts. */
export async function openUploadPack(address: Address, remote: Remote, signal: AbortSignal): Promise<UploadPack> {
  const channel = await connect(address, remote, signal);
  let complaint = '';
  channel.stderr.on('data', (chunk: Buffer) => (complaint = `${complaint}${chunk.toString()}`.slice(0, 300)));
  const chunks = () => channel.iterator({ destroyOnReturn: false }) as AsyncIterable<Buffer>;
  let rest = Buffer.alloc(0);
  let isComplete = false;
  const advertisement = await collect(chunks(), MAX_LISTING_BYTES, (chunk) => {
    const unread = (rest = Buffer.concat([rest, chunk]));
    for (const [content, end] of packets(unread)) [rest, isComplete] = [unread.subarray(end), content.length === 0];
    return isComplete;
  });
  if (!isComplete && !complaint) throw new Error('the connection was closed');
  if (!isComplete) throw complaintError(complaint);
  function request(body: Buffer): Promise<Buffer> {
    channel.end(body);
    return collect(chunks(), MAX_PACK_BYTES);
  }
  // Without this flush, the server would log a failure at every poll.
  return { advertisement, request, decline: () => request(Buffer.from('0000')) };
}
