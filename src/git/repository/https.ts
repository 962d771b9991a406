/** Git's smart protocol over HTTPS (gitprotocol-http). No redirect is followed, so a token reaches only its host. */
import { once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import { request } from 'node:https';
import { trusting } from '../../base/ca-bundle.js';
import {
  collect,
  MAX_LISTING_BYTES,
  MAX_PACK_BYTES,
  notGit,
  RepositoryError,
  SERVICE_HEADER,
  type Address,
  type Remote,
  type UploadPack,
} from './remote.js';

function refusal(status: number, hasToken: boolean): RepositoryError {
  const text = `the server answers with status ${status}`;
  if (status >= 300 && status < 400)
    return new RepositoryError('Denied', `${text}, a redirect; use the final address, which usually ends in .git`);
  if (status === 429)
    return new RepositoryError('Limited', `${text}; give ${hasToken ? 'a longer --interval' : '--token-file'}`);
  if (![401, 403, 404].includes(status)) return new RepositoryError('Unreachable', text);
  return new RepositoryError(
    'Denied',
    `${text}; check the address${hasToken ? ', the token, and the --username that the forge wants for it' : ', or give --token-file'}`,
  );
}

export async function openUploadPack(
  { host, port, path }: Address,
  remote: Remote,
  signal: AbortSignal,
): Promise<UploadPack> {
  const { ca, token, username = 'git' } = remote;
  async function send(suffix: string, maxBytes: number, body?: Buffer): Promise<Buffer> {
    const sent = request(`https://${host}:${port}${path}/${suffix}`, {
      ...trusting(ca),
      method: body ? 'POST' : 'GET',
      // Some servers speak Git only to agents with this prefix.
      headers: { 'user-agent': 'git/skein', ...(body && { 'content-type': 'application/x-git-upload-pack-request' }) },
      auth: token && `${username}:${token}`,
      agent: false,
      signal,
    });
    // An error after the headers also ends the body, and is reported from there.
    sent.on('error', () => undefined).end(body);
    const [answer] = (await once(sent, 'response')) as [IncomingMessage];
    if (answer.statusCode !== 200) throw refusal(answer.statusCode ?? 0, token !== undefined);
    return collect(answer, maxBytes);
  }
  const listing = await send('info/refs?service=git-upload-pack', MAX_LISTING_BYTES);
  if (!listing.subarray(0, SERVICE_HEADER.length).equals(SERVICE_HEADER)) throw notGit();
  return {
    advertisement: listing.subarray(SERVICE_HEADER.length),
    request: (body) => send('git-upload-pack', MAX_PACK_BYTES, body),
  };
}
