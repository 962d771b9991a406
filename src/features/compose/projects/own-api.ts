/** Clients of this peer's own API that act as a user, by impersonation. */
import type { Clock } from '../../../base/clock.js';
import { badRequest } from '../../../api/errors.js';
import type { UserInfo } from '../../../security/authn/user.js';
import { ADMIN, type CertificatePem, type ClusterCa } from '../../../security/ca/authority.js';
import type { HttpClient } from '../../../client/http-client.js';

/** A client of this peer's API, each of whose requests is authorized as that user's. */
export type ConnectAs = (user: UserInfo) => Promise<HttpClient>;

export interface Keys {
  readonly ca: Pick<ClusterCa, 'issueClient'>;
  readonly trustedPem: string;
}

/** The audit log shows this user beside the one for whom it acts. */
const USER = 'system:skein:projects';
const LIFE_MS = 7 * 24 * 3_600_000;
const REUSE_MS = 3_600_000;

export function impersonating({ name, uid, groups, extra = {} }: UserInfo): Record<string, string | string[]> {
  // A header would carry such a name as another one.
  if ([name, ...groups].some((one) => one === '' || one.trim() !== one || !one.isWellFormed() || /\p{Cc}/u.test(one)))
    throw badRequest('the cluster cannot act for a user or a group whose name has control characters or outer spaces');
  // Headers are bytes, and names are UTF-8.
  const bytes = (text: string) => Buffer.from(text).toString('latin1');
  const extras = Object.entries(extra).map(
    ([key, all]) => [`Impersonate-Extra-${encodeURIComponent(key)}`, all.map(bytes)] as const,
  );
  return {
    'Impersonate-User': bytes(name),
    'Impersonate-Group': groups.map(bytes),
    ...(uid !== undefined && { 'Impersonate-Uid': bytes(uid) }),
    ...Object.fromEntries(extras),
  };
}

export function ownApi(clock: Clock, server: string, keys: Keys): ConnectAs {
  let issued: (CertificatePem & { readonly atMs: number; readonly by: object }) | undefined;
  return async (user) => {
    const http = await import('../../../client/http-client.js');
    const [atMs, by] = [clock.nowMs(), keys.ca];
    if (issued?.by !== by || Math.abs(atMs - issued.atMs) > REUSE_MS)
      issued = { ...(await by.issueClient({ ...ADMIN, commonName: USER, lifeMs: LIFE_MS })), atMs, by };
    const tls = { ca: keys.trustedPem, cert: issued.certPem, key: issued.keyPem };
    // Every peer's certificate has this name, whichever address it listens on.
    const place = { server, serverName: 'kubernetes', userAgent: 'skein-projects', overloadRetries: 10 };
    // Both ends of each further connection would cost this process a handshake.
    return new http.HttpClient({ clock }, { ...place, ...tls, maxRequests: 3, headers: impersonating(user) });
  };
}
