/**
 * Selects the peer that the page talks to, starting with the one that served the page. If that peer does not respond,
 * the first other one that does replaces it, and readers continue there: all peers show the same revisions.
 */
import { signal } from '@preact/signals';
import { withTimeout } from '../../base/timeout.js';
import type { PageClock } from '../page-clock.js';

export interface Peer {
  readonly name: string;
  readonly url: string;
}

interface Known {
  readonly self: string;
  readonly cluster: string;
  readonly peers: readonly Peer[];
}

/** The health check interval for the current peer, its timeout, and the delay before all peers are tried again. */
const BEAT_MS = 3_000;
const PATIENCE_MS = 3_000;
const AGAIN_MS = 700;
/** A shorter outage is not reported. */
const SILENT_MS = 4_000;

/** A request whose peer went away before it answered. */
export class LostAnswer extends Error {
  constructor(cause: unknown) {
    super('the peer went away before it answered: check whether the change was made before you retry', { cause });
  }
}

export interface PeerConnectionDeps {
  readonly clock: PageClock;
  readonly fetch: typeof fetch;
  /** The origin that served the page. */
  readonly origin: string;
}

export class PeerConnection {
  readonly current = signal<Peer>({ name: '', url: '' });
  readonly cluster = signal('skein');
  readonly peers = signal<readonly Peer[]>([]);
  /** No peer has answered since then, in milliseconds; undefined while one does. */
  readonly silentSinceMs = signal<number | undefined>(undefined);
  private search: Promise<void> | undefined;
  private heardMs = 0;
  /** Ends what is read from the peer in use once another is. */
  private tenure = new AbortController();

  constructor(private readonly deps: PeerConnectionDeps) {
    this.current.value = { name: '', url: deps.origin };
  }

  start(): void {
    void this.beat();
  }

  /**
   * Rejects with a {@link LostAnswer}, or as `fetch` does when the signal aborts. A read-only request is retried on
   * another peer instead.
   */
  async request(path: string, init: RequestInit & { readonly signal?: AbortSignal } = {}): Promise<Response> {
    const { method = 'GET', signal: asked } = init;
    for (;;) {
      const { url } = this.current.value;
      const { tenure } = this;
      const ended = eitherOf(asked, tenure.signal);
      try {
        const response = await this.deps.fetch(url + path, { ...init, signal: ended });
        this.heardMs = this.deps.clock.nowMs();
        return response;
      } catch (error) {
        if (asked?.aborted) throw error;
        if (!tenure.signal.aborted) await this.find();
        if (method !== 'GET') throw new LostAnswer(error);
      }
    }
  }

  requestOf(url: string, path: string, init: RequestInit): Promise<Response> {
    return this.deps.fetch(url + path, init);
  }

  /** The WebSocket URL for this path. */
  socketUrl(path: string): string {
    return this.current.value.url.replace(/^http/, 'ws') + path;
  }

  /** Resolves when a peer answers. */
  find(): Promise<void> {
    this.search ??= this.findAny().finally(() => (this.search = undefined));
    return this.search;
  }

  private async findAny(): Promise<void> {
    const { clock, origin } = this.deps;
    const startedMs = clock.nowMs();
    for (let patienceMs = PATIENCE_MS; ; patienceMs += PATIENCE_MS) {
      const { current, peers } = this;
      const urls = [...new Set([current.value.url, ...peers.value.map(({ url }) => url), origin])];
      try {
        const [url, known] = await Promise.any(
          urls.map(async (one) => [one, await this.ask(one, patienceMs)] as const),
        );
        this.take(url, known);
        return;
      } catch {
        const sinceMs = Math.max(startedMs, this.heardMs);
        if (clock.nowMs() - sinceMs >= SILENT_MS) this.silentSinceMs.value ??= sinceMs;
        await clock.sleep(AGAIN_MS);
      }
    }
  }

  private take(url: string, { self, cluster, peers }: Known): void {
    this.cluster.value = cluster;
    const moved = url !== this.current.value.url;
    if (moved || self !== this.current.value.name) this.current.value = { name: self, url };
    if (JSON.stringify(peers) !== JSON.stringify(this.peers.value)) this.peers.value = peers;
    this.silentSinceMs.value = undefined;
    if (!moved) return;
    this.tenure.abort();
    this.tenure = new AbortController();
  }

  private ask(url: string, patienceMs = PATIENCE_MS): Promise<Known> {
    return withTimeout(this.deps.clock, patienceMs, async (late) => {
      const response = await this.deps.fetch(`${url}/ui/peers`, { signal: late, cache: 'no-store' } as RequestInit);
      if (!response.ok) throw new Error(`${url} answers ${response.status}`);
      return (await response.json()) as Known;
    });
  }

  /** A frozen peer, or one behind a cut line, ends no connection. */
  private async beat(): Promise<void> {
    for (;;) {
      const { url } = this.current.value;
      try {
        const known = await this.ask(url);
        if (url === this.current.value.url) this.take(url, known);
      } catch {
        if (url === this.current.value.url) await this.find();
      }
      await this.deps.clock.sleep(BEAT_MS);
    }
  }
}

function eitherOf(one: AbortSignal | undefined, other: AbortSignal): AbortSignal {
  if (!one) return other;
  const both = new AbortController();
  const end = () => {
    one.removeEventListener('abort', end);
    other.removeEventListener('abort', end);
    both.abort();
  };
  one.addEventListener('abort', end);
  other.addEventListener('abort', end);
  if (one.aborted || other.aborted) end();
  return both.signal;
}
