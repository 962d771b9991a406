/**
 * The objects of one kind as they are now: listed page by page, then followed by a watch, at whichever peer answers.
 */
import { signal } from '@preact/signals';
import { parseJson } from '../../base/json.js';
import type { PageClock } from '../page-clock.js';
import type { KubeObject, Stored } from '../../api/object.js';
import { ApiFailure, type Api } from './api.js';
import { eachLine } from './json-lines.js';

const PAGE = 500;
/** Changes within this many milliseconds are shown together. */
const TOGETHER_MS = 80;
const AGAIN_MS = 1_000;
/** What is refused may be allowed later. */
const REFUSED_AGAIN_MS = 15_000;

interface List<T> {
  readonly metadata: { readonly resourceVersion: string; readonly continue?: string };
  readonly items: readonly T[];
}

interface WatchEvent<T> {
  readonly type: 'ADDED' | 'MODIFIED' | 'DELETED' | 'BOOKMARK' | 'ERROR';
  readonly object: T;
}

export interface CollectionDeps {
  readonly api: Api;
  readonly clock: PageClock;
}

const nameOf = ({ metadata }: Stored) => `${metadata.namespace ?? ''}/${metadata.name}`;

export class Collection<T extends KubeObject> {
  private readonly items = new Map<string, Stored<T>>();
  /** All objects in no order; a new array whenever something has changed. */
  readonly all = signal<readonly Stored<T>[]>([]);
  /** Whether everything has been listed once. */
  readonly complete = signal(false);
  readonly failure = signal<ApiFailure | undefined>(undefined);
  private readers = 0;
  private running: AbortController | undefined;
  private telling: (() => void) | undefined;
  private stopLingering: () => void = () => undefined;

  /** @param query of list and watch, such as `fieldSelector=…` */
  constructor(
    private readonly deps: CollectionDeps,
    private readonly path: string,
    private readonly query = '',
  ) {}

  /**
   * Watches the objects until the returned function is called, and `lingerMs` longer, because the user may come back.
   */
  open(lingerMs: number): () => void {
    this.readers++;
    this.stopLingering();
    if (!this.running) {
      this.running = new AbortController();
      void this.run(this.running.signal);
    }
    return () => {
      if (--this.readers > 0) return;
      this.stopLingering = this.deps.clock.timer(lingerMs, () => {
        this.running?.abort();
        this.running = undefined;
        // The next reader must not take these for current.
        this.items.clear();
        this.complete.value = false;
        this.tell();
      });
    };
  }

  /** Remaining readers get no more updates. */
  end(): void {
    this.stopLingering();
    this.running?.abort();
  }

  private async run(ended: AbortSignal): Promise<void> {
    const { clock } = this.deps;
    let revision: string | undefined;
    while (!ended.aborted) {
      try {
        revision ??= await this.list(ended);
        revision = await this.watch(revision, ended);
      } catch (error) {
        if (ended.aborted) return;
        const failure = error instanceof ApiFailure ? error : undefined;
        if (failure?.code === 410) {
          revision = undefined;
          continue;
        }
        if (failure) this.failure.value = failure;
        const refused = failure && [401, 403, 404].includes(failure.code);
        await clock.sleep(refused ? REFUSED_AGAIN_MS : AGAIN_MS, ended);
      }
    }
  }

  private pathWith(query: string): string {
    return `${this.path}?${this.query === '' ? '' : `${this.query}&`}${query}`;
  }

  /** Shows the first objects while the others come; what is not among them is gone. */
  private async list(ended: AbortSignal): Promise<string> {
    const seen = new Set<string>();
    let next = '';
    for (;;) {
      const path = this.pathWith(`limit=${PAGE}${next === '' ? '' : `&continue=${encodeURIComponent(next)}`}`);
      const { metadata, items } = await this.deps.api.json<List<Stored<T>>>(path, { signal: ended });
      for (const item of items) {
        seen.add(nameOf(item));
        this.put(item);
      }
      this.tell();
      next = metadata.continue ?? '';
      if (next !== '') continue;
      for (const name of this.items.keys()) if (!seen.has(name)) this.items.delete(name);
      this.failure.value = undefined;
      this.tell();
      this.complete.value = true;
      return metadata.resourceVersion;
    }
  }

  /** Resolves with where to go on when the answer ends. */
  private async watch(from: string, ended: AbortSignal): Promise<string> {
    let revision = from;
    const path = this.pathWith(`watch=true&allowWatchBookmarks=true&resourceVersion=${from}`);
    const response = await this.deps.api.request(path, { signal: ended });
    this.failure.value = undefined;
    try {
      await eachLine(response, (line) => {
        if (line === '') return;
        const { type, object } = parseJson(line) as WatchEvent<Stored<T>>;
        if (type === 'ERROR') {
          const { code, reason, message } = object as unknown as ApiFailure;
          throw new ApiFailure(code, reason, message);
        }
        revision = object.metadata.resourceVersion ?? revision;
        if (type === 'BOOKMARK') return;
        if (type === 'DELETED') this.items.delete(nameOf(object));
        else this.put(object);
        this.tellSoon();
      });
    } catch (error) {
      // A connection that broke: what came before it counts.
      if (error instanceof ApiFailure) throw error;
    }
    return revision;
  }

  private put(object: Stored<T>): void {
    // This field is long, and lists do not use it.
    delete object.metadata.managedFields;
    this.items.set(nameOf(object), object);
  }

  private tellSoon(): void {
    this.telling ??= this.deps.clock.timer(TOGETHER_MS, () => this.tell());
  }

  private tell(): void {
    this.telling?.();
    this.telling = undefined;
    this.all.value = [...this.items.values()];
  }
}
