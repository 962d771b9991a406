/** The few paths of another node's kubelet port that a worker may use, as what the authorizer is asked about them. Pure. */

/** No objects of this group are served. */
export const TRANSFER_GROUP = 'transfer.skein.dev';

export interface Transfer {
  readonly verb: string;
  readonly group: string;
  readonly resource: string;
  readonly name: string;
}

const transfer = (verb: string, resource: string, name = ''): Transfer => ({
  verb,
  group: TRANSFER_GROUP,
  resource,
  name,
});

/** `target` is the normalized path and query. Undefined for everything else, upgraded connections included. */
export function transferOf(method: string | undefined, target = '/'): Transfer | undefined {
  const { pathname, searchParams } = new URL(target, 'https://node');
  const mounted = /^\/skein\/v1\/nfs\/([\w.-]+)(?:\/connection)?$/.exec(target)?.[1];
  if (method === 'POST' && mounted !== undefined) return transfer('create', 'mounts', mounted);
  if (method === 'POST') return pathname === '/skein/policy/pods' ? transfer('create', 'announcements') : undefined;
  const volume = /^\/skein\/v1\/volumes\/([\w.-]+)(?:\/[\d.]+|\/as\/clone-[\w.-]+)?$/.exec(target)?.[1];
  if (method === 'PUT') return volume === undefined ? undefined : transfer('update', 'volumes', volume);
  if (method !== 'GET') return undefined;
  if (volume !== undefined) return transfer('get', 'volumes', volume);
  if (pathname.startsWith('/skein/archives/')) return transfer('get', 'archives');
  const isImage = pathname === '/skein/images' || pathname === '/skein/images/blob';
  return isImage ? transfer('get', 'images', searchParams.get('ref') ?? '') : undefined;
}
