/** Requests to the API as the user who signed in. */
import { signal } from '@preact/signals';
import { parseJson, stringifyJson } from '../../base/json.js';
import type { PeerLink } from './peer-link.js';

/** What a `Status` of the API says. */
export class ApiFailure extends Error {
  constructor(
    readonly code: number,
    readonly reason: string,
    message: string,
    readonly details: Readonly<Record<string, unknown>> = {},
  ) {
    super(message);
  }
}

export interface Ask {
  readonly method?: string;
  readonly body?: unknown;
  /** Of the body; JSON unless told. */
  readonly type?: string;
  readonly accept?: string;
  readonly signal?: AbortSignal;
  /** Instead of the one that signed in. */
  readonly token?: string;
}

const TOKEN = 'skein.token';

/** As a browser's storage. */
export interface Keep {
  getItem(key: string): string | null;
  setItem(key: string, value: string): void;
  removeItem(key: string): void;
}

/** Answers are of now, and the token is all that tells who asks. */
const PLAIN = { cache: 'no-store', credentials: 'omit' } as Pick<RequestInit, 'credentials'>;

export class Api {
  /** Kept for this tab alone, until it is closed. */
  readonly token = signal<string | undefined>(undefined);
  /** What the server warned of with the last write. */
  readonly warnings = signal<readonly string[]>([]);

  constructor(
    readonly link: PeerLink,
    private readonly storage: Keep,
  ) {
    this.token.value = storage.getItem(TOKEN) ?? undefined;
  }

  signIn(token: string): void {
    this.storage.setItem(TOKEN, token);
    this.token.value = token;
  }

  signOut(): void {
    this.storage.removeItem(TOKEN);
    this.token.value = undefined;
  }

  /** Rejects with an {@link ApiFailure} unless the answer is good. */
  async request(path: string, ask: Ask = {}): Promise<Response> {
    const { method = 'GET', body, type, accept, signal: ended, token = this.token.value } = ask;
    const response = await this.link.request(path, {
      method,
      headers: {
        Accept: accept ?? 'application/json',
        ...(token === undefined ? {} : { Authorization: `Bearer ${token}` }),
        ...(body === undefined ? {} : { 'Content-Type': type ?? 'application/json' }),
      },
      ...(body === undefined ? {} : { body: typeof body === 'string' ? body : stringifyJson(body) }),
      ...(ended ? { signal: ended } : {}),
      ...PLAIN,
    });
    if (method !== 'GET') this.warnings.value = warningsOf(response);
    if (response.ok) return response;
    const failure = await failureOf(response);
    // Somebody else may have signed in since.
    if (failure.code === 401 && token === this.token.value && token !== undefined) this.signOut();
    throw failure;
  }

  /** Of that peer, and no other. */
  async jsonAt<T>(url: string, path: string, ended: AbortSignal): Promise<T> {
    const headers = { Accept: 'application/json', Authorization: `Bearer ${this.token.value ?? ''}` };
    const response = await this.link.requestOf(url, path, {
      headers,
      signal: ended,
      ...PLAIN,
    });
    if (!response.ok) throw await failureOf(response);
    return (await response.json()) as T;
  }

  async json<T>(path: string, ask?: Ask): Promise<T> {
    return parseJson(await (await this.request(path, ask)).text()) as T;
  }
}

async function failureOf(response: Response): Promise<ApiFailure> {
  const text = await response.text();
  try {
    const { code, reason, message, details } = JSON.parse(text) as Partial<ApiFailure>;
    return new ApiFailure(code ?? response.status, reason ?? '', message ?? text, details ?? {});
  } catch {
    return new ApiFailure(response.status, '', text.trim() || `the server answers ${response.status}`);
  }
}

/** `299 - "text", 299 - "…"` */
function warningsOf({ headers }: Response): string[] {
  const texts = (headers.get('warning') ?? '').matchAll(/\d{3} \S+ "((?:[^"\\]|\\.)*)"/g);
  return [...texts].map(([, text = '']) => text.replaceAll(/\\(.)/g, '$1'));
}
