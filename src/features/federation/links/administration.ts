/**
 * What an administrator does with links, and the other half of `add`: redeeming a token. Every method throws
 * `ApiError`s.
 */
import type { Duplex } from 'node:stream';
import { ApiError, badRequest, notFound, serviceUnavailable } from '../../../api/errors.js';
import type { Clock } from '../../../base/clock.js';
import { errorText, type Logger } from '../../../base/log.js';
import type { Random } from '../../../base/random.js';
import type { TlsMaterial } from '../../../base/tls.js';
import { refuse } from './calls.js';
import {
  authoritiesIn,
  isLabel,
  MAX_LINKS,
  parseDescription,
  requireNamespaces,
  type Description,
} from './description.js';
import { dial, dialAny, HANDSHAKE_MS } from './handshake.js';
import type { Grants } from './link.js';
import { checkReply, encodeMessage, readMessage, type Message } from './messages.js';
import { linkKey, linksIn, parseLinkRecord, type LinkRecord, type RecordStore } from './records.js';
import { hashOf, LinkTokens, parseLinkToken, type LinkToken } from './tokens.js';

const LINKS = { group: 'skein.dev', resource: 'links' };
const MAX_TTL_SECONDS = 7 * 24 * 3600;
const MAX_REDEMPTION_BYTES = 256 * 1024;
const MAX_NAME_LENGTH = 40;

export interface AdministrationDeps {
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Logger;
  readonly store: RecordStore;
  readonly clusterId: string;
  readonly tls: () => TlsMaterial;
  readonly addresses: (first?: string) => readonly string[];
  readonly describe: (grants: Grants) => Description;
}

const taken = (message: string) => new ApiError(409, 'AlreadyExists', message);

function requireName(name: unknown): string {
  if (isLabel(name) && name.length <= MAX_NAME_LENGTH) return name;
  throw badRequest(`the name of a link must be a DNS label of at most ${MAX_NAME_LENGTH} characters, such as "berlin"`);
}

const requireGrants = ({ offered, accepted }: Message): Grants => ({
  offered: requireNamespaces(offered),
  accepted: requireNamespaces(accepted),
});

export class Administration {
  private readonly tokens: LinkTokens;

  constructor(private readonly deps: AdministrationDeps) {
    this.tokens = new LinkTokens(deps, () => deps.tls().ca);
  }

  /** Takes `ttlSeconds`, and optionally `name`, `address`, `offered` and `accepted`. */
  async createToken(request: Message): Promise<string> {
    const { ttlSeconds, address } = request;
    if (typeof ttlSeconds !== 'number' || !(ttlSeconds >= 1 && ttlSeconds <= MAX_TTL_SECONDS)) {
      throw badRequest('a link token can last from one second to seven days');
    }
    if (address !== undefined && typeof address !== 'string') throw badRequest('address must be a string');
    const name = request['name'] === undefined ? undefined : requireName(request['name']);
    const terms = { name, ...requireGrants(request) };
    await this.checkRoom(name);
    return this.tokens.create(terms, this.deps.addresses(address), ttlSeconds * 1000);
  }

  /** Takes `name` and `token`, and optionally `offered` and `accepted`. */
  async add(request: Message): Promise<LinkRecord> {
    const name = requireName(request['name']);
    const token = parseLinkToken(request['token']);
    const grants = requireGrants(request);
    if (authoritiesIn(this.deps.tls().ca).some((ca) => hashOf(ca) === token.caHash)) {
      throw badRequest('this token is from this cluster: use it on the other one');
    }
    const links = await this.checkRoom(name);
    const same = links.find(({ remote }) => authoritiesIn(remote.ca).some((ca) => hashOf(ca) === token.caHash));
    if (same) throw taken(`that cluster is already linked as "${same.name}"`);
    const { address, remote } = await this.redeem(token, grants);
    return this.create({ name, address, ...grants, remote });
  }

  /** Adds the namespaces in `offered` and `accepted`, or with `withdraw` removes them. */
  async grant(name: string, request: Message): Promise<Grants> {
    const change = requireGrants(request);
    const apply = (present: readonly string[], named: readonly string[]) =>
      request['withdraw'] === true
        ? present.filter((namespace) => !named.includes(namespace))
        : requireNamespaces([...new Set([...present, ...named])]);
    let grants = change;
    await this.update(name, (record) => {
      grants = { offered: apply(record.offered, change.offered), accepted: apply(record.accepted, change.accepted) };
      return grants;
    });
    return grants;
  }

  async remove(name: string): Promise<void> {
    if (!(await this.deps.store.delete(linkKey(requireName(name))))) throw notFound(LINKS, name);
  }

  /** Keeps the fields that a newer release has written. */
  async update(name: string, change: (record: LinkRecord) => Partial<LinkRecord>): Promise<void> {
    const found = await this.deps.store.update(linkKey(requireName(name)), (value) => {
      const record = parseLinkRecord(value);
      if (!record) throw badRequest(`the record of the link "${name}" is damaged: remove the link and add it again`);
      return { ...(value as object), ...change(record) };
    });
    if (!found) throw notFound(LINKS, name);
  }

  /** Answers one request of {@link add} from another cluster. Never rejects. */
  async serveRedemption(socket: Duplex): Promise<void> {
    try {
      const { id, secret, description } = await readMessage(socket, MAX_REDEMPTION_BYTES);
      const { name: given, ...grants } = await this.tokens.check(id, secret);
      const remote = parseDescription(description);
      if (!remote) throw badRequest('the description of the cluster is invalid');
      const name = given ?? `cluster-${remote.clusterId.slice(0, 8).replaceAll('-', '')}`;
      await this.checkRoom(name, remote.clusterId);
      await this.tokens.consume(String(id));
      await this.create({ name, ...grants, remote });
      socket.end(encodeMessage({ description: this.deps.describe(grants) }));
      socket.resume();
    } catch (error) {
      this.deps.log.warn('a link token was refused', { error: errorText(error) });
      refuse(socket, error);
    }
  }

  private async redeem(token: LinkToken, grants: Grants): Promise<{ address: string; remote: Description }> {
    const { clock, describe } = this.deps;
    const trust = ({ ca }: Message) => {
      const pinned = authoritiesIn(ca).find((certificate) => hashOf(certificate) === token.caHash);
      if (!pinned) throw badRequest('its CA is not the one in the token');
      const withRenewal = authoritiesIn(ca).filter(({ publicKey }) => publicKey.equals(pinned.publicKey));
      return { ca: withRenewal.map((certificate) => certificate.toString()).join('') };
    };
    const attempt = (address: string, signal: AbortSignal) => dial(address, { redeem: true }, trust, signal);
    const { socket, address } = await dialAny(clock, token.addresses, attempt, new AbortController().signal).catch(
      (error: unknown) => {
        throw serviceUnavailable(`cannot connect to the cluster of the token: ${errorText(error)}`);
      },
    );
    const cancel = clock.timer(HANDSHAKE_MS, () => socket.destroy());
    try {
      socket.write(encodeMessage({ id: token.id, secret: token.secret, description: describe(grants) }));
      const remote = parseDescription(checkReply(await readMessage(socket, MAX_REDEMPTION_BYTES))['description']);
      if (!remote) throw badRequest('its description is invalid');
      return { address, remote };
    } catch (error) {
      // The other cluster's status code is not passed on: a 401 would read as this cluster refusing the administrator.
      throw badRequest(`the other cluster did not accept the link: ${errorText(error)}`);
    } finally {
      cancel();
      socket.destroy();
    }
  }

  private async create(record: LinkRecord): Promise<LinkRecord> {
    const { name, remote } = record;
    await this.checkRoom(name, remote.clusterId);
    if (!(await this.deps.store.create(linkKey(name), record))) throw taken(`a link named "${name}" already exists`);
    this.deps.log.info('linked', { link: name, cluster: remote.clusterId });
    return record;
  }

  private async checkRoom(name: string | undefined, clusterId?: string): Promise<LinkRecord[]> {
    const links = linksIn(await this.deps.store.read());
    if (clusterId === this.deps.clusterId) throw badRequest('both clusters have the same id');
    if (links.some(({ remote }) => remote.clusterId === clusterId)) {
      throw taken('the clusters are already linked: remove the link on both sides first');
    }
    if (links.some((link) => link.name === name)) throw taken(`a link named "${name}" already exists`);
    if (links.length >= MAX_LINKS) throw badRequest(`a cluster can have at most ${MAX_LINKS} links`);
    return links;
  }
}
