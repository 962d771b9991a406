/**
 * Link tokens. A token has the addresses of the cluster that made it, the hash of its CA, and a secret of which that
 * cluster stores only the hash. Neither its text nor its record has the form of a join token's, so neither is accepted
 * as the other.
 */
import { createHash, type X509Certificate } from 'node:crypto';
import { ApiError, badRequest } from '../../../api/errors.js';
import type { Clock } from '../../../base/clock.js';
import { isRecord } from '../../../base/is-record.js';
import type { Random } from '../../../base/random.js';
import { hasExpired, newSecret, TokenFormat } from '../../../security/ca/token-format.js';
import { authoritiesIn, grantsIn, isAddress, isLabel, MAX_ADDRESSES, validItems } from './description.js';
import type { Grants } from './link.js';
import { TOKEN_PREFIX, type RecordStore } from './records.js';

const FORMAT = new TokenFormat('skeinlink', (hash) => hash.toString('base64url'));
const MAX_TOKENS = 64;

export interface LinkToken {
  readonly id: string;
  readonly secret: string;
  readonly caHash: string;
  readonly addresses: readonly string[];
}

/** What the token's maker decided about the link. */
export interface TokenTerms extends Grants {
  readonly name?: string | undefined;
}

export const hashOf = ({ raw }: X509Certificate): string => createHash('sha256').update(raw).digest('base64url');

/** Throws a 400. */
export function parseLinkToken(text: unknown): LinkToken {
  const value = typeof text === 'string' ? FORMAT.decode(text) : 'other kind';
  if (value === 'other version') throw badRequest('the link token is of a version that this skein does not know');
  if (value === 'other kind') {
    throw badRequest('this is not a link token: create one with `skein link token` on the other cluster');
  }
  const { id, secret, caHash, addresses: listed } = isRecord(value) ? value : ({} as Record<string, unknown>);
  const addresses = validItems(listed, isAddress, MAX_ADDRESSES);
  if (!isLabel(id) || typeof secret !== 'string' || typeof caHash !== 'string' || addresses.length === 0) {
    throw badRequest('the link token is damaged: copy all of it');
  }
  return { id, secret, caHash, addresses };
}

export class LinkTokens {
  constructor(
    private readonly deps: { readonly clock: Clock; readonly random: Random; readonly store: RecordStore },
    /** The bundle of this cluster's CAs, the one that signs first. */
    private readonly ca: () => string,
  ) {}

  async create(terms: TokenTerms, addresses: readonly string[], ttlMs: number): Promise<string> {
    const { clock, random, store } = this.deps;
    if ((await this.deleteExpired()) >= MAX_TOKENS) {
      throw badRequest(`there are already ${MAX_TOKENS} unused link tokens`);
    }
    const id = Buffer.from(random.bytes(8)).toString('hex');
    const secret = newSecret(random);
    const caHash = this.caHash();
    const expiresMs = clock.nowMs() + ttlMs;
    await store.create(TOKEN_PREFIX + id, { ...terms, secretHash: FORMAT.hash(secret), caHash, expiresMs });
    const token: LinkToken = { id, secret, caHash, addresses: addresses.slice(0, MAX_ADDRESSES) };
    return FORMAT.encode(token);
  }

  /** Throws a 401 unless the token is valid. A key rotation ends the tokens made before it. */
  async check(id: unknown, secret: unknown): Promise<TokenTerms> {
    const record = isLabel(id) ? (await this.deps.store.read()).get(TOKEN_PREFIX + id) : undefined;
    const isRight = typeof secret === 'string' && FORMAT.matches(secret, isRecord(record) && record['secretHash']);
    if (!isRight || !isRecord(record) || !this.isLive(record)) throw invalidToken();
    const { name } = record;
    return { ...grantsIn(record), ...(isLabel(name) ? { name } : {}) };
  }

  /** Throws a 401 for all callers but one. */
  async consume(id: string): Promise<void> {
    if (!(await this.deps.store.delete(TOKEN_PREFIX + id))) throw invalidToken();
  }

  /** Returns how many tokens are left. */
  async deleteExpired(): Promise<number> {
    const { store } = this.deps;
    let left = 0;
    for (const [key, record] of await store.read()) {
      if (!key.startsWith(TOKEN_PREFIX)) continue;
      if (isRecord(record) && this.isLive(record)) left++;
      else await store.delete(key);
    }
    return left;
  }

  private isLive({ expiresMs, caHash }: Record<string, unknown>): boolean {
    return !hasExpired(expiresMs, this.deps.clock.nowMs()) && caHash === this.caHash();
  }

  private caHash(): string {
    const [signing] = authoritiesIn(this.ca());
    if (!signing) throw new Error('this cluster has no usable CA');
    return hashOf(signing);
  }
}

const invalidToken = () => new ApiError(401, 'Unauthorized', 'the link token has expired, was used, or is unknown');
