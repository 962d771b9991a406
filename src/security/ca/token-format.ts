/**
 * What join tokens and link tokens share. A token is a prefix, which names its kind and version, and a JSON object in
 * base64url. One field is a secret of which the issuing cluster stores only the hash.
 */
import { createHash, timingSafeEqual } from 'node:crypto';
import { isRecord } from '../../base/is-record.js';
import type { Random } from '../../base/random.js';

/** Each kind has its own prefix and its own form of the stored hash, so none is accepted as another. */
export class TokenFormat {
  readonly prefix: string;

  constructor(
    private readonly kind: string,
    private readonly hashText: (sha256: Buffer) => string,
  ) {
    this.prefix = `${kind}1.`;
  }

  encode(fields: object): string {
    return this.prefix + Buffer.from(JSON.stringify(fields)).toString('base64url');
  }

  /** Returns the token's fields, or what is wrong with it. White space around it is ignored. */
  decode(text: string): Readonly<Record<string, unknown>> | 'other kind' | 'other version' | 'damaged' {
    const token = text.trim();
    if (!token.startsWith(this.prefix))
      return token.startsWith(this.kind) && /^\d+\./.test(token.slice(this.kind.length))
        ? 'other version'
        : 'other kind';
    try {
      const fields: unknown = JSON.parse(Buffer.from(token.slice(this.prefix.length), 'base64url').toString());
      return isRecord(fields) ? fields : 'damaged';
    } catch {
      return 'damaged';
    }
  }

  hash(secret: string): string {
    return this.hashText(sha256(secret));
  }

  /** Takes the same time whether `storedHash` is right, wrong or missing. */
  matches(secret: string, storedHash: unknown): boolean {
    return timingSafeEqual(sha256(this.hash(secret)), sha256(typeof storedHash === 'string' ? storedHash : ''));
  }
}

const sha256 = (text: string) => createHash('sha256').update(text).digest();

export const newSecret = (random: Random): string => Buffer.from(random.bytes(32)).toString('base64url');

/** A token without a valid time of expiry counts as expired. */
export const hasExpired = (expiresMs: unknown, nowMs: number): boolean =>
  !(typeof expiresMs === 'number' && nowMs < expiresMs);
