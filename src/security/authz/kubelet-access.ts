/**
 * Authorization on this machine's kubelet port. Peers and administrators may do everything: an API server reaches other kubelets with
 * its peer certificate. Everybody else, holders of other `system:nodes` certificates included, needs the right to the subresource of
 * this Node that the kubelet server names for the request, as upstream.
 */
import type { IncomingMessage } from 'node:http';
import type { TLSSocket } from 'node:tls';
import { ApiError } from '../../api/errors.js';
import { type Authenticator, bearerTokenOf, subjectOf } from '../authn/authenticator.js';
import { ANONYMOUS_USER, MASTERS_GROUP, NODES_GROUP, type UserInfo } from '../authn/user.js';
import type { Authorizer } from './authorizer.js';

const VERBS: Readonly<Record<string, string>> = {
  POST: 'create',
  PUT: 'update',
  PATCH: 'patch',
  DELETE: 'delete',
};
/** Parts of `nodes/proxy` that can be granted by themselves. */
const WITHIN_PROXY = new Set(['pods', 'configz', 'healthz']);
const SERVER_AUTH = '1.3.6.1.5.5.7.3.1';

/** True: go on. False: nobody knows the caller. A text: the caller may not. */
export type KubeletVerdict = boolean | string;

export interface KubeletAccess {
  readonly authenticator: Authenticator;
  readonly authorizer: Authorizer;
}

async function userOf(request: IncomingMessage, authenticator: Authenticator): Promise<UserInfo | undefined> {
  const socket = request.socket as TLSSocket;
  const certificate = socket.authorized ? subjectOf(socket.getPeerCertificate()) : undefined;
  const bearerToken = bearerTokenOf(request.headers.authorization);
  try {
    return await authenticator.authenticate({
      ...(certificate ? { certificate } : {}),
      ...(bearerToken === undefined ? {} : { bearerToken }),
    });
  } catch (error) {
    if (error instanceof ApiError) return undefined;
    throw error;
  }
}

/**
 * Only a peer's certificate is for both a server and a client: no signer of CertificateSigningRequests issues that combination, and
 * the TLS layer has verified the client usage.
 */
function hasPeerCertificate(request: IncomingMessage, user: UserInfo): boolean {
  const socket = request.socket as TLSSocket;
  if (!socket.authorized || !user.groups.includes(NODES_GROUP)) return false;
  const certificate = socket.getPeerCertificate();
  return subjectOf(certificate)?.commonName === user.name && certificate.ext_key_usage?.includes(SERVER_AUTH) === true;
}

export function kubeletAuthorization({ authenticator, authorizer }: KubeletAccess, nodeName: string) {
  return async (request: IncomingMessage, subresource: string): Promise<KubeletVerdict> => {
    const user = await userOf(request, authenticator);
    if (!user || user.name === ANONYMOUS_USER) return false;
    if (user.groups.includes(MASTERS_GROUP) || hasPeerCertificate(request, user)) return true;
    const verb = VERBS[request.method ?? ''] ?? 'get';
    const about = { group: '', version: 'v1', resource: 'nodes', namespace: '', name: nodeName };
    const any = WITHIN_PROXY.has(subresource) ? [subresource, 'proxy'] : [subresource];
    if (any.some((one) => authorizer.authorize({ user, verb, ...about, subresource: one }).decision === 'allow'))
      return true;
    return `Forbidden (user=${user.name}, verb=${verb}, resource=nodes, subresource(s)=[${any.join(' ')}])\n`;
  };
}
