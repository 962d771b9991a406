/** Requests to the API as the user who signed in. */
import { batch, signal } from '@preact/signals';
import { LOGIN_TOKEN_PATH, type GrantedTokens } from '../../api/authentication/login.js';
import { parseJson, stringifyJson } from '../../base/json.js';
import type { PeerConnection } from './peer-connection.js';

/** An error from an API `Status`. */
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
  /** The content type of the body; JSON by default. */
  readonly type?: string;
  readonly accept?: string;
  readonly signal?: AbortSignal;
  /** It changes nothing, although its method is not GET. */
  readonly isRead?: boolean;
  /** Instead of the one that signed in. */
  readonly token?: string;
}

const TOKEN = 'skein.token';
const REFRESH_TOKEN = 'skein.refresh-token';

/** An interface like a browser's storage. */
export interface Keep {
  getItem(key: string): string | null;
  setItem(key: string, value: string): void;
  removeItem(key: string): void;
}

/** Responses are never cached, and only the token identifies the caller. */
const PLAIN = { cache: 'no-store', credentials: 'omit' } as Pick<RequestInit, 'credentials'>;

export class Api {
  /** Kept for this tab alone, until it is closed. */
  readonly token = signal<string | undefined>(undefined);
  /** Changes whenever somebody signs in or out. A renewed token continues the session. */
  readonly session = signal(0);
  /** What the server warned of with the last write. */
  readonly warnings = signal<readonly string[]>([]);
  /** The server has refused the last token. */
  hasExpired = false;
  private renewal: Promise<string | undefined> | undefined;

  constructor(
    readonly link: PeerConnection,
    private readonly storage: Keep,
  ) {
    this.token.value = storage.getItem(TOKEN) ?? undefined;
  }

  signIn(token: string, refreshToken?: string): void {
    if (token === this.token.value) return;
    batch(() => {
      this.keep(token, refreshToken);
      this.session.value++;
    });
  }

  private keep(token: string, refreshToken: string | undefined): void {
    if (refreshToken === undefined) this.storage.removeItem(REFRESH_TOKEN);
    else this.storage.setItem(REFRESH_TOKEN, refreshToken);
    this.storage.setItem(TOKEN, token);
    this.token.value = token;
  }

  signOut(hasExpired = false): void {
    this.hasExpired = hasExpired;
    this.storage.removeItem(TOKEN);
    this.storage.removeItem(REFRESH_TOKEN);
    batch(() => {
      this.token.value = undefined;
      this.session.value++;
    });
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
    if (method !== 'GET' && !ask.isRead) this.warnings.value = warningsOf(response);
    if (response.ok) return response;
    const failure = await failureOf(response);
    const renewed = failure.code === 401 && ask.token === undefined ? await this.renewed(token) : undefined;
    if (renewed !== undefined) return this.request(path, { ...ask, token: renewed });
    // Somebody else may have signed in since.
    if (failure.code === 401 && token === this.token.value && token !== undefined) this.signOut(true);
    throw failure;
  }

  /** The token in place of one that was refused; undefined when there is none. Requests share one renewal. */
  private async renewed(refused: string | undefined): Promise<string | undefined> {
    const refreshToken = this.storage.getItem(REFRESH_TOKEN);
    if (refreshToken === null) return undefined;
    if (refused !== this.token.value) return this.token.value;
    this.renewal ??= this.renew(refreshToken).finally(() => (this.renewal = undefined));
    return this.renewal;
  }

  private async renew(refreshToken: string): Promise<string | undefined> {
    const init = { method: 'POST', headers: { 'Content-Type': 'application/json' }, ...PLAIN };
    const response = await this.link.request(LOGIN_TOKEN_PATH, { ...init, body: JSON.stringify({ refreshToken }) });
    // A provider that is away has not ended the session.
    if (response.status === 429 || response.status >= 500) throw await failureOf(response);
    const tokens = response.ok ? ((await response.json()) as GrantedTokens) : undefined;
    if (tokens === undefined || this.storage.getItem(REFRESH_TOKEN) !== refreshToken) return undefined;
    this.keep(tokens.idToken, tokens.refreshToken ?? refreshToken);
    return tokens.idToken;
  }

  /** Asks that peer, and no other. */
  async jsonAt<T>(url: string, path: string, ended: AbortSignal): Promise<T> {
    const token = this.token.value;
    const headers = { Accept: 'application/json', Authorization: `Bearer ${token ?? ''}` };
    const response = await this.link.requestOf(url, path, {
      headers,
      signal: ended,
      ...PLAIN,
    });
    // These requests are polled, so the next one has the new token.
    const isRefused = response.status === 401 && url === this.link.current.value.url;
    if (isRefused && (await this.renewed(token)) === undefined && token !== undefined && token === this.token.value)
      this.signOut(true);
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
