/** Reads images from registries, as the distribution specification has it, with a token where one is wanted. */
import { Readable } from 'node:stream';
import type { ReadableStream } from 'node:stream/web';
import type { Cancel, Clock } from '../../../base/clock.js';
import { RuntimeError } from '../runtime.js';
import type { Descriptor } from './api.js';
import { digestOf, MAX_DOCUMENT_BYTES } from './content.js';
import { MEDIA } from './manifests.js';
import type { Reference } from './references.js';

export interface Credentials {
  readonly username: string;
  readonly password: string;
}

/** How long a registry may say nothing, in milliseconds. */
const SILENCE_MS = 60_000;
const HUB = 'registry-1.docker.io';
const ACCEPT = [MEDIA.ociIndex, MEDIA.ociManifest, MEDIA.dockerIndex, MEDIA.dockerManifest].join(', ');

/** Registries on this machine need no TLS, as with Docker. */
const isLocal = (host: string): boolean => /^(localhost|127(\.\d+){3}|\[::1\])(:\d+)?$/.test(host);

interface Answer {
  readonly response: Response;
  /** Ends it when nothing comes; until cancelled. */
  readonly limit: () => Cancel;
}

export class Registry {
  private readonly base: string;
  private authorization: string | undefined;

  constructor(
    private readonly clock: Clock,
    private readonly reference: Reference,
    private readonly credentials: Credentials | undefined,
  ) {
    const host = reference.registry === 'docker.io' ? HUB : reference.registry;
    this.base = `${isLocal(host) ? 'http' : 'https'}://${host}/v2/${reference.repository}`;
  }

  /** A manifest or an index, by tag or digest: its text is what it is known by. */
  async manifest(version: string): Promise<{ readonly descriptor: Descriptor; readonly text: Uint8Array }> {
    const answer = await this.get(`/manifests/${version}`);
    const text = await limited(answer);
    const digest = digestOf(text);
    if (version.startsWith('sha256:') && version !== digest) throw failure(`${version} is not what the registry sent`);
    const { mediaType = answer.response.headers.get('content-type') ?? MEDIA.ociManifest } = JSON.parse(
      Buffer.from(text).toString(),
    ) as { mediaType?: string };
    return { descriptor: { mediaType, digest, size: text.length }, text };
  }

  async blob(digest: string): Promise<AsyncIterable<Uint8Array>> {
    return piecesOf(await this.get(`/blobs/${digest}`));
  }

  private async get(path: string): Promise<Answer> {
    let answer = await this.request(path);
    if (answer.response.status === 401) {
      this.authorization = await this.authorize(answer.response.headers.get('www-authenticate') ?? '');
      answer = await this.request(path);
    }
    const { ok, status } = answer.response;
    if (ok) return answer;
    const reason = reasonOf(await limited(answer).catch(() => Buffer.alloc(0)));
    const { registry, repository, version } = this.reference;
    const name = `${registry}/${repository}:${version}`;
    if (status === 404) throw failure(`${name}: not found${reason}`);
    if (status === 401 || status === 403) {
      throw failure(`pull access denied for ${name}, repository does not exist or may require authorization${reason}`);
    }
    throw failure(`${name}: the registry answered ${status}${reason}`);
  }

  private async request(path: string): Promise<Answer> {
    const { authorization } = this;
    return fetchOrThrow(this.clock, `${this.base}${path}`, {
      accept: ACCEPT,
      ...(authorization ? { authorization } : {}),
    });
  }

  /** What a registry wants to be shown, as it said when it refused (RFC 9110, and Docker's token service). */
  private async authorize(challenge: string): Promise<string | undefined> {
    const basic =
      this.credentials &&
      `Basic ${Buffer.from(`${this.credentials.username}:${this.credentials.password}`).toString('base64')}`;
    if (/^basic/i.test(challenge)) return basic;
    const told = Object.fromEntries(
      [...challenge.matchAll(/\b(\w+)="([^"]*)"/g)].map(([, name, value]) => [name, value]),
    );
    const realm = told['realm'];
    if (!/^bearer/i.test(challenge) || realm === undefined || !URL.canParse(realm)) return basic;
    const url = new URL(realm);
    if (told['service'] !== undefined) url.searchParams.set('service', told['service']);
    url.searchParams.set('scope', told['scope'] ?? `repository:${this.reference.repository}:pull`);
    const answer = await fetchOrThrow(this.clock, url.href, basic === undefined ? {} : { authorization: basic });
    if (!answer.response.ok) throw failure(`pull access denied: ${url.host} answered ${answer.response.status}`);
    const { token, access_token: other } = JSON.parse(Buffer.from(await limited(answer)).toString()) as {
      token?: string;
      access_token?: string;
    };
    return `Bearer ${token ?? other ?? ''}`;
  }
}

const failure = (text: string): RuntimeError => new RuntimeError('ERR_IMAGE_PULL', text);

/** Asks, and waits for the head of the answer; how long the rest takes, {@link piecesOf} says. */
async function fetchOrThrow(clock: Clock, url: string, headers: Record<string, string>): Promise<Answer> {
  const abort = new AbortController();
  const limit = () => clock.timer(SILENCE_MS, () => abort.abort(new Error('the registry fell silent')));
  const cancel = limit();
  try {
    return { response: await fetch(url, { headers, signal: abort.signal }), limit };
  } catch (error) {
    const { cause, message } = error as Error & { cause?: Error };
    throw new RuntimeError('ERR_IMAGE_PULL', `${new URL(url).host}: ${cause?.message ?? message}`, { cause: error });
  } finally {
    cancel();
  }
}

/** The body, however long it is, as long as there is always something to come. */
async function* piecesOf({ response, limit }: Answer): AsyncGenerator<Uint8Array> {
  if (!response.body) return;
  let cancel = limit();
  try {
    for await (const part of Readable.fromWeb(response.body as ReadableStream)) {
      cancel();
      yield part as Uint8Array;
      cancel = limit();
    }
  } finally {
    cancel();
  }
}

async function limited(answer: Answer): Promise<Uint8Array> {
  const parts: Uint8Array[] = [];
  let length = 0;
  for await (const part of piecesOf(answer)) {
    parts.push(part);
    length += part.length;
    if (length > MAX_DOCUMENT_BYTES) throw failure('the registry sent a description of more than 8 MiB');
  }
  return Buffer.concat(parts);
}

/** `{"errors":[{"code":"MANIFEST_UNKNOWN","message":"…"}]}` */
function reasonOf(body: Uint8Array): string {
  try {
    const { errors } = JSON.parse(Buffer.from(body).toString()) as { errors?: { message?: string }[] };
    const text = errors?.map(({ message }) => message).join(', ');
    return text ? `: ${text}` : '';
  } catch {
    return '';
  }
}
