/** Git over SSH. The deploy key is offered only to a server that has shown the pinned host key. */
import { createHash } from 'node:crypto';
import ssh2, { type Client, type ClientChannel } from 'ssh2';
import {
  collect,
  MAX_LISTING_BYTES,
  MAX_PACK_BYTES,
  packets,
  RepositoryError,
  type Address,
  type Remote,
  type UploadPack,
} from './remote.js';

export function generateDeployKey(comment: string): { readonly private: string; readonly public: string } {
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

const startProgram = (client: Client, { host, port, user, path }: Address, { hostKey, sshKey = '' }: Remote) =>
  new Promise<ClientChannel>((resolve, reject) => {
    const denied = new RepositoryError('Denied', `${host} does not accept the deploy key`);
    client
      .on('error', (error) => reject(error.level === 'client-authentication' ? denied : error))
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
        algorithms: { compress: ['none'] },
        hostVerifier(key: Buffer) {
          const refusal = hostRefusal(host, key, hostKey);
          if (refusal) reject(refusal);
          return !refusal;
        },
      });
  });

/** The connection lasts until the signal aborts. */
export async function openUploadPack(address: Address, remote: Remote, signal: AbortSignal): Promise<UploadPack> {
  const client = new ssh2.Client();
  signal.addEventListener('abort', () => client.destroy(), { once: true });
  const channel = await startProgram(client, address, remote);
  let complaint = '';
  channel.stderr.on('data', (chunk: Buffer) => (complaint = `${complaint}${chunk.toString()}`.slice(0, 300)));
  const chunks = () => channel.iterator({ destroyOnReturn: false }) as AsyncIterable<Buffer>;
  let [rest, isComplete] = [Buffer.alloc(0), false];
  const advertisement = await collect(chunks(), MAX_LISTING_BYTES, (chunk) => {
    const unread = (rest = Buffer.concat([rest, chunk]));
    for (const [content, end] of packets(unread)) [rest, isComplete] = [unread.subarray(end), content.length === 0];
    return isComplete;
  });
  if (!isComplete && !complaint) throw new Error('the connection was closed');
  if (!isComplete) throw new RepositoryError('Denied', `the server says: ${complaint.trim()}`);
  function request(body: Buffer): Promise<Buffer> {
    channel.end(body);
    return collect(chunks(), MAX_PACK_BYTES);
  }
  // Without this flush, the server would log a failure at every poll.
  return { advertisement, request, decline: () => request(Buffer.from('0000')) };
}
