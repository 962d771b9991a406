/**
 * Tokens for users who have a certificate, for programs that cannot show one: pages in a browser. Whoever holds the
 * certificate is given a token that stands for the same user for some hours. Every peer issues and verifies, by a key
 * that follows from the cluster's secret; nothing is stored, so a session cannot be taken back before its end. What a
 * removed peer's certificate got counts no more, as the certificate itself.
 */
import { hkdfSync } from 'node:crypto';
import { decodeJwt, errors, jwtVerify, SignJWT } from 'jose';
import type { Clock } from '../../base/clock.js';
import { DerivedKeys, type SecretSource } from '../../base/derived-keys.js';
import { TokenRefusal, type Credentials, type TokenAnswer, type TokenAuthenticator } from './authenticator.js';

const ISSUER = 'skein/session';
const ALGORITHM = 'HS256';
export const SESSION_SECONDS = 12 * 3600;
/** How far clocks may differ. */
const LEEWAY_SECONDS = 60;

type Certificate = NonNullable<Credentials['certificate']>;

interface Claims {
  readonly sub: string;
  readonly groups: readonly string[];
  readonly fingerprint?: string;
  readonly peer?: string;
}

export interface SessionsDeps {
  readonly clock: Clock;
  readonly clusterSecret: SecretSource;
  /** Whether that peer was removed from the cluster. */
  isRevoked(peer: string): boolean;
}

export class Sessions implements TokenAuthenticator {
  private readonly keys: DerivedKeys<Uint8Array>;

  constructor(private readonly deps: SessionsDeps) {
    const derive = (secret: Uint8Array) => new Uint8Array(hkdfSync('sha256', secret, 'skein', 'session tokens', 32));
    this.keys = new DerivedKeys(deps.clusterSecret, derive);
  }

  async issue({
    commonName,
    organizations,
    fingerprint,
    peer,
  }: Certificate): Promise<{ readonly token: string; readonly expiresMs: number }> {
    const now = Math.floor(this.deps.clock.nowMs() / 1000);
    const exp = now + SESSION_SECONDS;
    const claims = {
      groups: organizations,
      ...(fingerprint === undefined ? {} : { fingerprint }),
      ...(peer === undefined ? {} : { peer }),
    };
    // The token is signed with the oldest key, so that a certificate of a CA that is being replaced cannot get a
    // session that outlives it.
    const token = await new SignJWT(claims)
      .setProtectedHeader({ alg: ALGORITHM })
      .setIssuer(ISSUER)
      .setSubject(commonName)
      .setIssuedAt(now)
      .setExpirationTime(exp)
      .sign(this.keys.oldest);
    return { token, expiresMs: exp * 1000 };
  }

  /** A session is for the API only: its token is not valid for any other audience. */
  async authenticate(token: string, audiences?: readonly string[]): Promise<TokenAnswer | undefined> {
    if (!isSession(token)) return undefined;
    if (audiences !== undefined) throw new TokenRefusal('a session is for the API alone');
    const { sub, groups, fingerprint, peer } = await this.verify(token);
    if (peer !== undefined && this.deps.isRevoked(peer)) throw new TokenRefusal('the peer of this session was removed');
    const extra = { 'authentication.kubernetes.io/credential-id': [`X509SHA256=${fingerprint ?? ''}`] };
    return { user: { name: sub, groups, ...(fingerprint === undefined ? {} : { extra }) }, audiences: [] };
  }

  private async verify(token: string, [key, ...others] = this.keys.trusted): Promise<Claims> {
    if (!key) throw new TokenRefusal('this is no session');
    try {
      const { payload } = await jwtVerify(token, key, {
        algorithms: [ALGORITHM],
        issuer: ISSUER,
        currentDate: new Date(this.deps.clock.nowMs()),
        clockTolerance: LEEWAY_SECONDS,
        requiredClaims: ['sub', 'exp', 'groups'],
      });
      return payload as unknown as Claims;
    } catch (error) {
      if (error instanceof errors.JWSSignatureVerificationFailed) return this.verify(token, others);
      if (error instanceof errors.JWTExpired) throw new TokenRefusal('the session has ended', { cause: error });
      if (error instanceof errors.JOSEError) throw new TokenRefusal('this is no session', { cause: error });
      throw error;
    }
  }
}

function isSession(token: string): boolean {
  try {
    return decodeJwt(token).iss === ISSUER;
  } catch {
    return false;
  }
}
