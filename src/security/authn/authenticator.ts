/**
 * Authentication: from a connection and its headers to a user. Client certificates that the cluster's CA signed name
 * the user (CN) and its groups (O), as in Kubernetes; without any credential the user is anonymous; a credential that
 * is given and wrong is a 401, never anonymous.
 */
import type { PeerCertificate } from 'node:tls';
import { unauthorized } from '../../api/errors.js';
import { isPeerNode } from '../../api/skein/node-kinds.js';
import type { Node } from '../../api/types/core-v1.js';
import { isWorkerNode, WORKERS_GROUP } from '../../api/workers/nodes.js';
import { peerIn } from '../ca/peer-uri.js';
import { ANONYMOUS, AUTHENTICATED_GROUP, type UserInfo } from './user.js';

/** The credentials that authenticators read. */
export interface Credentials {
  /** The subject of the client certificate when the TLS layer has verified it against the CA. */
  readonly certificate?: {
    readonly commonName: string;
    readonly organizations: readonly string[];
    /** Kubernetes' own attribute of the subject. */
    readonly uid?: string;
    /** SHA-256 of the certificate, hexadecimal; names the credential in the user's `extra`. */
    readonly fingerprint?: string;
    /** When it ends, in milliseconds since the epoch. */
    readonly expiresMs?: number;
    /** The peer that it was made for, of a peer's own. */
    readonly peer?: string;
    /**
     * Set if the certificate has several common names. It is refused: its request may have been approved by one
     * name, and it would be authenticated by another.
     */
    readonly isAmbiguous?: true;
  };
  /** The token of `Authorization: Bearer …`. */
  readonly bearerToken?: string;
}

/** The user that a bearer token identifies, and which of the requested audiences it was issued for. */
export interface TokenAnswer {
  readonly user: UserInfo;
  readonly audiences: readonly string[];
}

/** A token of a known kind is invalid. The message gives the reason, for a `TokenReview`. */
export class TokenRefusal extends Error {
  readonly code = 'ERR_TOKEN_REFUSED';
}

/** Recognises one kind of bearer token. */
export interface TokenAuthenticator {
  /**
   * Undefined: not mine. Rejects with a {@link TokenRefusal}. The token must be for one of `audiences`; absent: for the
   * API.
   */
  authenticate(token: string, audiences?: readonly string[]): Promise<TokenAnswer | undefined>;
}

/** The result of a `TokenReview`. */
export type TokenVerdict =
  ({ readonly authenticated: true } & TokenAnswer) | { readonly authenticated: false; readonly error: string };

const UID_ATTRIBUTE = '1.3.6.1.4.1.57683.2';
const NODE_USER = 'system:node:';
const NOT_MINE = 'invalid bearer token';

const withAuthenticated = (user: UserInfo): UserInfo =>
  user.groups.includes(AUTHENTICATED_GROUP) ? user : { ...user, groups: [...user.groups, AUTHENTICATED_GROUP] };

export class Authenticator {
  /**
   * @param isRevoked whether that peer was removed from the cluster: its certificates count no more.
   * @param nodeOf the Node of a name, if there is one.
   */
  constructor(
    private readonly tokens: readonly TokenAuthenticator[] = [],
    private readonly isRevoked: (peer: string) => boolean = () => false,
    private readonly nodeOf: (name: string) => Node | undefined = () => undefined,
  ) {}

  /**
   * Throws a 401 for a token that no authenticator recognises. The certificate takes precedence over the token, as in
   * upstream's union.
   */
  async authenticate({ certificate, bearerToken }: Credentials): Promise<UserInfo> {
    if (certificate?.isAmbiguous) throw unauthorized();
    if (certificate !== undefined && certificate.commonName !== '') {
      const { commonName, organizations, uid, fingerprint, peer } = certificate;
      if (peer !== undefined && this.isRevoked(peer)) throw unauthorized();
      if (this.isForReusedName(certificate)) throw unauthorized();
      return withAuthenticated({
        name: commonName,
        ...(uid ? { uid } : {}),
        groups: organizations,
        ...(fingerprint === undefined
          ? {}
          : { extra: { 'authentication.kubernetes.io/credential-id': [`X509SHA256=${fingerprint}`] } }),
      });
    }
    if (bearerToken === undefined || bearerToken === '') return ANONYMOUS;
    const verdict = await this.review(bearerToken);
    if (!verdict.authenticated) throw unauthorized();
    return verdict.user;
  }

  /**
   * A kubelet can get a certificate for a free node name. That must not open the Secrets of a peer or worker that takes
   * the name later.
   */
  private isForReusedName({ commonName, organizations, peer }: NonNullable<Credentials['certificate']>): boolean {
    if (peer !== undefined || organizations.includes(WORKERS_GROUP) || !commonName.startsWith(NODE_USER)) return false;
    const node = this.nodeOf(commonName.slice(NODE_USER.length));
    return isPeerNode(node) || isWorkerNode(node);
  }

  /**
   * Returns the token's user if the token is for one of `audiences` (if absent, for the API), or the reason why it is
   * invalid.
   */
  async review(token: string, audiences?: readonly string[]): Promise<TokenVerdict> {
    const problems: string[] = [];
    for (const authenticator of this.tokens) {
      try {
        const answer = await authenticator.authenticate(token, audiences);
        if (answer) return { authenticated: true, user: withAuthenticated(answer.user), audiences: answer.audiences };
      } catch (error) {
        if (!(error instanceof TokenRefusal)) throw error;
        problems.push(error.message);
      }
    }
    return {
      authenticated: false,
      error: problems.length === 0 ? NOT_MINE : `[${[NOT_MINE, ...problems].join(', ')}]`,
    };
  }
}

const listOf = (value: string | string[] | undefined): string[] =>
  value === undefined ? [] : Array.isArray(value) ? value : [value];

/** The subject of a verified peer certificate. Node gives an attribute that occurs more than once as an array. */
export function subjectOf(certificate: PeerCertificate | undefined): Credentials['certificate'] {
  const subject = certificate?.subject as Record<string, string | string[]> | undefined;
  const [commonName, ...moreNames] = listOf(subject?.['CN']);
  const uid = subject?.[UID_ATTRIBUTE];
  if (commonName === undefined) return undefined;
  if (moreNames.length > 0) return { commonName: '', organizations: [], isAmbiguous: true };
  const fingerprint = certificate?.fingerprint256?.replaceAll(':', '').toLowerCase();
  const peer = peerIn(certificate?.subjectaltname);
  const expiresMs = Date.parse(certificate?.valid_to ?? '');
  return {
    commonName,
    organizations: listOf(subject?.['O']),
    ...(typeof uid === 'string' ? { uid } : {}),
    ...(fingerprint ? { fingerprint } : {}),
    ...(Number.isNaN(expiresMs) ? {} : { expiresMs }),
    ...(peer === undefined ? {} : { peer }),
  };
}

/** The token of an `Authorization` header; undefined when it is absent or of another scheme. */
export function bearerTokenOf(header: string | undefined): string | undefined {
  const match = /^bearer +(\S+) *$/i.exec(header ?? '');
  return match?.[1];
}

/** The password of an `Authorization: Basic` header. */
export function basicPasswordOf(header: string | undefined): string | undefined {
  const encoded = /^basic +(\S+) *$/i.exec(header ?? '')?.[1];
  const pair = Buffer.from(encoded ?? '', 'base64').toString();
  return pair.includes(':') ? pair.slice(pair.indexOf(':') + 1) : undefined;
}
