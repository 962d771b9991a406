/**
 * Reads one repository through the OCI distribution API, from the first endpoint that can answer. Everything that is
 * fetched by digest is bounded in size; manifests are verified here, blobs by containerd when it stores them.
 */
import type { OutgoingHttpHeaders } from 'node:http';
import { backoffMs } from '../../../../base/backoff.js';
import type { Clock } from '../../../../base/clock.js';
import { isRecord } from '../../../../base/is-record.js';
import type { Descriptor } from '../api.js';
import { digestOf, MAX_DOCUMENT_BYTES } from '../content.js';
import { isDigest, MEDIA } from '../manifests.js';
import { fullName, type Reference } from '../references.js';
import { isLoopback, type Endpoint } from './endpoints.js';
import { PullError, type Request, type Response, type Transport } from './transport.js';

export interface Credentials {
  readonly username: string;
  readonly password: string;
}

export interface RegistryDeps {
  readonly clock: Clock;
  readonly transport: Transport;
  readonly signal: AbortSignal;
}

const ACCEPT = [MEDIA.ociIndex, MEDIA.ociManifest, MEDIA.dockerIndex, MEDIA.dockerManifest].join(', ');
/** Tries of one request when it fails for a reason that may pass, and how often a cut download is resumed. */
const MAX_TRIES = 3;
const MAX_RESUMES = 5;
const RETRY = { baseMs: 250, maxMs: 4_000 };
/** The greatest size of a token or an error. */
const MAX_REPLY_BYTES = 64 << 10;
/** A registry's error messages end up in Events. */
const MAX_REASON_LENGTH = 500;

const isTransient = (error: unknown): boolean => error instanceof PullError && error.kind.transient === true;

export class RegistryClient {
  private readonly authorizations = new Map<Endpoint, string>();

  constructor(
    private readonly deps: RegistryDeps,
    private endpoints: readonly Endpoint[],
    private readonly reference: Reference,
    private readonly credentials: Credentials | undefined,
  ) {}

  /**
   * The manifest or index of a tag or digest. Asks with HEAD first, which Docker Hub does not count as a pull; `stored`
   * returns what is already here.
   */
  manifest(version: string, stored: (digest: string) => Promise<Uint8Array | undefined>): Promise<Uint8Array> {
    const isPinned = isDigest(version);
    return this.fromAny(isPinned ? 'pull' : 'resolve', async (endpoint) => {
      const path = `/manifests/${version}`;
      const head = await this.request(endpoint, 'HEAD', path, {}, isPinned);
      if (head.status === 401) throw await this.refusal(endpoint, head);
      head.message.destroy();
      const digest = isPinned ? version : head.message.headers['docker-content-digest'];
      const known = head.status === 200 && isDigest(digest) ? await stored(digest) : undefined;
      if (known) return known;
      const response = await this.request(endpoint, 'GET', path, {}, isPinned);
      if (response.status !== 200) throw await this.refusal(endpoint, response);
      const text = await this.deps.transport.read(response, hostOf(endpoint), MAX_DOCUMENT_BYTES);
      if (isPinned && digestOf(text) !== version) {
        throw new PullError(`${hostOf(endpoint)}: the manifest does not match its digest ${version}`);
      }
      return text;
    });
  }

  /** The digest that a tag names now. */
  async resolve(tag: string): Promise<string> {
    let announced: string | undefined;
    const text = await this.manifest(tag, (digest) => {
      announced = digest;
      return Promise.resolve(new Uint8Array());
    });
    return announced ?? digestOf(text);
  }

  /** Whether the registry accepts the credentials, as `docker login` asks it. The reference needs no repository. */
  accepts(): Promise<boolean> {
    return this.fromAny('resolve', async (endpoint) => {
      const response = await this.request(endpoint, 'GET', '', {}, false).catch((error: unknown) => {
        if (!(error instanceof PullError) || !error.kind.denied) throw error;
      });
      if (response && ![200, 401, 403].includes(response.status)) throw await this.refusal(endpoint, response);
      response?.message.destroy();
      return response?.status === 200;
    });
  }

  /**
   * Yields exactly `size` bytes. Nothing is requested until the first read. An interrupted download resumes where it
   * stopped.
   */
  async *blob({ digest, size }: Descriptor): AsyncGenerator<Uint8Array> {
    const { transport, clock, signal } = this.deps;
    let received = 0;
    for (let resumes = 0; received < size; resumes++) {
      const range = received > 0 ? { range: `bytes=${received}-` } : {};
      const { response, host } = await this.fromAny('pull', async (endpoint) => {
        const answer = await this.request(endpoint, 'GET', `/blobs/${digest}`, range, true);
        if (answer.status !== 200 && answer.status !== 206) throw await this.refusal(endpoint, answer);
        return { response: answer, host: hostOf(endpoint) };
      });
      // A server may ignore the range and start over.
      let position = response.status === 206 ? received : 0;
      try {
        for await (const part of transport.body(response, host)) {
          const fresh = part.subarray(Math.min(part.length, received - position));
          position += part.length;
          if (position > size) throw new PullError(`${host}: ${digest} is larger than its declared ${size} bytes`);
          received += fresh.length;
          yield fresh;
        }
        if (received < size)
          throw new PullError(`${host}: ${digest} ended after ${received} of ${size} bytes`, { transient: true });
      } catch (error) {
        if (!isTransient(error) || resumes >= MAX_RESUMES) throw error;
        await clock.sleep(backoffMs(resumes + 1, RETRY), signal);
      }
    }
  }

  private async fromAny<T>(capability: string, attempt: (endpoint: Endpoint) => Promise<T>): Promise<T> {
    const { clock, signal } = this.deps;
    for (let tries = 1; ; tries++) {
      const failures: PullError[] = [];
      for (const endpoint of this.endpoints.filter(({ capabilities }) => capabilities.includes(capability))) {
        if (!this.endpoints.includes(endpoint)) continue;
        try {
          return await attempt(endpoint);
        } catch (error) {
          if (!(error instanceof PullError) || signal.aborted) throw error;
          const others = this.endpoints.filter((other) => other !== endpoint);
          const wasWrongGuess = endpoint.isGuess && others.length > 0;
          if (!wasWrongGuess) failures.push(error);
          // The rest of the pull does not wait for a mirror that is down.
          if (wasWrongGuess || error.kind.unreachable) this.endpoints = wasWrongGuess ? others : [...others, endpoint];
        }
      }
      if (tries >= MAX_TRIES || !failures.some(isTransient)) {
        const reasons = [...new Set(failures.map(({ message }) => message))].join('; ');
        throw new PullError(reasons || `no host of ${this.reference.registry} has the capability "${capability}"`);
      }
      await clock.sleep(backoffMs(tries, RETRY), signal);
    }
  }

  private async request(
    endpoint: Endpoint,
    method: Request['method'],
    path: string,
    headers: OutgoingHttpHeaders,
    isVerified: boolean,
  ): Promise<Response> {
    const url = new URL(`${endpoint.base}/${this.reference.repository}${path}`);
    if (endpoint.isMirror) url.searchParams.set('ns', this.reference.registry);
    const send = () => {
      const authorization = this.authorizations.get(endpoint);
      const secrets = { ...endpoint.headers, ...(authorization === undefined ? {} : { authorization }) };
      const { tls } = endpoint;
      return this.deps.transport.send({
        method,
        url,
        tls,
        headers: { accept: ACCEPT, ...headers },
        secrets,
        isVerified,
      });
    };
    const response = await send();
    if (endpoint.isGuess) this.endpoints = [endpoint];
    // Only the registry may ask for credentials, not a server that it redirects to.
    if (response.status !== 401 || response.isForeign) return response;
    response.message.destroy();
    const authorization = await this.authorize(endpoint, response.message.headers['www-authenticate'] ?? '');
    if (authorization !== undefined) this.authorizations.set(endpoint, authorization);
    return send();
  }

  /** Answers a challenge: Basic (RFC 7617), or Bearer with Docker's token service. */
  private async authorize(endpoint: Endpoint, challenge: string): Promise<string | undefined> {
    const { credentials, reference } = this;
    const basic =
      credentials && `Basic ${Buffer.from(`${credentials.username}:${credentials.password}`).toString('base64')}`;
    const fields = new Map(Array.from(challenge.matchAll(/\b(\w+)="([^"]*)"/g), ([, name, value]) => [name, value]));
    const realm = fields.get('realm') ?? '';
    if (!/^bearer/i.test(challenge) || !/^https?:/i.test(realm) || !URL.canParse(realm)) return basic;
    const url = new URL(realm);
    const isLocal = isLoopback(url.hostname) && isLoopback(new URL(endpoint.base).hostname);
    if (basic !== undefined && url.protocol === 'http:' && endpoint.base.startsWith('https:') && !isLocal) {
      throw new PullError(`${hostOf(endpoint)}: refused to send credentials to its token service over plain HTTP`);
    }
    const service = fields.get('service');
    if (service !== undefined) url.searchParams.set('service', service);
    if (reference.repository !== '')
      url.searchParams.set('scope', fields.get('scope') ?? `repository:${reference.repository}:pull`);
    const { transport } = this.deps;
    // A registry on loopback may have any certificate; that does not extend to a token service elsewhere.
    const tls = endpoint.isGuess && !isLocal ? { ...endpoint.tls, skipVerify: false } : endpoint.tls;
    const secrets = basic === undefined ? {} : { authorization: basic };
    const response = await transport.send({ method: 'GET', url, tls, headers: {}, secrets });
    if (response.status !== 200) {
      response.message.destroy();
      throw new PullError(`pull access denied: ${url.host} answered ${response.status}`, {
        transient: response.status >= 500,
        denied: response.status === 401 || response.status === 403,
      });
    }
    const reply = parseObject(await transport.read(response, url.host, MAX_REPLY_BYTES));
    const token = reply['token'] || reply['access_token'];
    if (typeof token !== 'string' || !/^[ -~]+$/.test(token)) throw new PullError(`${url.host} sent no usable token`);
    return `Bearer ${token}`;
  }

  private async refusal(endpoint: Endpoint, response: Response): Promise<PullError> {
    const { status, isForeign } = response;
    const host = hostOf(endpoint);
    const body = await this.deps.transport.read(response, host, MAX_REPLY_BYTES).catch(() => Buffer.alloc(0));
    const reason = isForeign ? '' : reasonOf(body);
    const name = fullName(this.reference) + (endpoint.isMirror ? ` at ${host}` : '');
    if (status === 404) return new PullError(`${name}: not found${reason}`);
    if (status === 401 || status === 403) {
      return new PullError(
        `pull access denied for ${name}, repository does not exist or may require authorization${reason}`,
      );
    }
    return new PullError(`${name}: the registry answered ${status}${reason}`, {
      transient: status >= 500 || status === 408,
    });
  }
}

const hostOf = ({ base }: Endpoint): string => new URL(base).host;

/** Empty for anything but a JSON object. The parser's error would quote the text, which may come from any server. */
function parseObject(body: Buffer): Record<string, unknown> {
  try {
    const value: unknown = JSON.parse(body.toString());
    return isRecord(value) ? value : {};
  } catch {
    return {};
  }
}

/** `{"errors":[{"code":"MANIFEST_UNKNOWN","message":"…"}]}` */
function reasonOf(body: Buffer): string {
  const { errors } = parseObject(body);
  const messages = (Array.isArray(errors) ? errors : []).filter(isRecord).map(({ message }) => message);
  const text = messages.filter((message) => typeof message === 'string').join(', ');
  return text ? `: ${text.slice(0, MAX_REASON_LENGTH).replace(/\p{Cc}/gu, ' ')}` : '';
}
