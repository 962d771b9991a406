/**
 * Authorization on this machine's kubelet port. Peers and administrators may do everything: an API server reaches other
 * kubelets with its peer certificate. Everybody else, holders of other `system:nodes` certificates included, needs the
 * right to the subresource of this Node that the kubelet server names for the request, as upstream. The table of node
 * methods says what a worker may call.
 */
import type { IncomingMessage } from 'node:http';
import type { TLSSocket } from 'node:tls';
import { ApiError } from '../../api/errors.js';
import { type Authenticator, bearerTokenOf, subjectOf } from '../authn/authenticator.js';
import { ANONYMOUS_USER, MASTERS_GROUP, NODES_GROUP, type UserInfo } from '../authn/user.js';
import type { AuthorizationAttributes, AuthorizationDecision } from './authorizer.js';
import { workerOf } from '../../api/workers/nodes.js';
import type { Caller } from '../../api/node-calls/method.js';
import { workerRightFor } from '../../api/node-calls/routes.js';

const VERBS: Readonly<Record<string, string>> = {
  POST: 'create',
  PUT: 'update',
  PATCH: 'patch',
  DELETE: 'delete',
};
/** Parts of `nodes/proxy` that can be granted by themselves. */
const WITHIN_PROXY = new Set(['pods', 'configz', 'healthz']);
const SERVER_AUTH = '1.3.6.1.5.5.7.3.1';

/** True: allowed. False: the caller is not authenticated. A string: the caller is not authorized. */
export type KubeletVerdict = boolean | string;

export interface KubeletAccess {
  readonly authenticator: Pick<Authenticator, 'authenticate'>;
  /** A worker has to ask a peer. */
  readonly authorizer: {
    authorize(attributes: AuthorizationAttributes): AuthorizationDecision | Promise<AuthorizationDecision>;
  };
}

async function userOf(
  request: IncomingMessage,
  authenticator: KubeletAccess['authenticator'],
): Promise<UserInfo | undefined> {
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
 * Only a peer's certificate is for both a server and a client: no signer of CertificateSigningRequests issues that
 * combination, a worker has one of each, and the TLS layer has verified the client usage.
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
    const isAllowed = async (about: Omit<AuthorizationAttributes, 'user' | 'version' | 'namespace'>) =>
      (await authorizer.authorize({ user, version: 'v1', namespace: '', ...about })).decision === 'allow';
    if (workerOf(user)) {
      const right = request.headers.upgrade === undefined ? workerRightFor(request.method, request.url) : undefined;
      if (right && (await isAllowed({ ...right, subresource: '' }))) return true;
      return `Forbidden (user=${user.name}): a worker may only transfer its own volumes and the images of its pods\n`;
    }
    if (user.groups.includes(MASTERS_GROUP) || hasPeerCertificate(request, user)) return true;
    const verb = VERBS[request.method ?? ''] ?? 'get';
    const any = WITHIN_PROXY.has(subresource) ? [subresource, 'proxy'] : [subresource];
    for (const one of any) {
      if (await isAllowed({ verb, group: '', resource: 'nodes', name: nodeName, subresource: one })) return true;
    }
    return `Forbidden (user=${user.name}, verb=${verb}, resource=nodes, subresource(s)=[${any.join(' ')}])\n`;
  };
}

/** The identity in the connection's client certificate. */
export function callerOf(request: IncomingMessage): Caller {
  const socket = request.socket as TLSSocket;
  const subject = socket.authorized ? subjectOf(socket.getPeerCertificate()) : undefined;
  if (!subject?.commonName) return {};
  const { commonName: name, organizations: groups } = subject;
  return { user: name, worker: workerOf({ name, groups }), isAdministrator: groups.includes(MASTERS_GROUP) };
}
