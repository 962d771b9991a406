/**
 * The objects of one kind as they are now: listed page by page, then followed by a watch, at whichever peer answers.
 */
import { signal, type Signal } from '@preact/signals';
import { parseJson } from '../../base/json.js';
import type { PageClock } from '../page-clock.js';
import type { KubeObject, Stored } from '../../api/object.js';
import { ApiFailure, type Api } from './api.js';
import { eachLine } from './json-lines.js';

const PAGE = 500;
/** Changes within this many milliseconds are shown together. */
const TOGETHER_MS = 80;
const AGAIN_MS = 1_000;
/** Several namespaces are listed again after so long for each, because a browser keeps only 100 requests open. */
const POLL_MS = 1_500;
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
  /** Has this collection while it shows objects that it cannot follow. */
  readonly outdated: Signal<ReadonlyMap<object, Error>>;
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
    private readonly paths: readonly string[],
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
        this.clear();
        this.fail(undefined);
      });
    };
  }

  /** Remaining readers get no more updates. */
  end(): void {
    this.stopLingering();
    this.running?.abort();
    this.fail(undefined);
  }

  private clear(): void {
    this.items.clear();
    this.complete.value = false;
    this.tell();
  }

  private fail(failure: ApiFailure | undefined): void {
    this.failure.value = failure;
    const { outdated } = this.deps;
    const next = new Map(outdated.peek());
    if (failure && this.complete.peek()) next.set(this, failure);
    else if (!next.delete(this)) return;
    outdated.value = next;
  }

  private async run(ended: AbortSignal): Promise<void> {
    const { clock } = this.deps;
    let revision: string | undefined;
    while (!ended.aborted) {
      try {
        revision ??= await this.list(ended);
        if (this.paths.length === 1) revision = await this.watch(revision, ended);
        else {
          revision = undefined;
          await clock.sleep(POLL_MS * this.paths.length, ended);
        }
      } catch (error) {
        if (ended.aborted) return;
        const failure = error instanceof ApiFailure ? error : undefined;
        if (failure?.code === 410) {
          revision = undefined;
          continue;
        }
        const refused = failure && [401, 403, 404].includes(failure.code);
        if (refused) {
          revision = undefined;
          this.clear();
        }
        if (failure) this.fail(failure);
        await clock.sleep(refused ? REFUSED_AGAIN_MS : AGAIN_MS, ended);
      }
    }
  }

  private urlOf(path: string, query: string): string {
    return `${path}?${this.query === '' ? '' : `${this.query}&`}${query}`;
  }

  /** Shows the first objects while the others come; what is not among them is gone. */
  private async list(ended: AbortSignal): Promise<string> {
    const seen = new Set<string>();
    let [revision, refusals] = ['', 0];
    for (const path of this.paths) {
      try {
        revision = await this.listAt(path, seen, ended);
      } catch (error) {
        // A user may see a kind in only some of their namespaces.
        if (!(error instanceof ApiFailure) || error.code !== 403 || ++refusals === this.paths.length) throw error;
      }
    }
    for (const name of this.items.keys()) if (!seen.has(name)) this.items.delete(name);
    this.fail(undefined);
    this.tell();
    this.complete.value = true;
    return revision;
  }

  private async listAt(path: string, seen: Set<string>, ended: AbortSignal): Promise<string> {
    for (let next = ''; ;) {
      const url = this.urlOf(path, `limit=${PAGE}${next === '' ? '' : `&continue=${encodeURIComponent(next)}`}`);
      const { metadata, items } = await this.deps.api.json<List<Stored<T>>>(url, { signal: ended });
      for (const item of items) {
        seen.add(nameOf(item));
        this.put(item);
      }
      next = metadata.continue ?? '';
      if (next === '') return metadata.resourceVersion;
      this.tell();
    }
  }

  /** Resolves with where to go on when the answer ends. */
  private async watch(from: string, ended: AbortSignal): Promise<string> {
    let revision = from;
    const path = this.urlOf(this.paths[0] ?? '', `watch=true&allowWatchBookmarks=true&resourceVersion=${from}`);
    const response = await this.deps.api.request(path, { signal: ended });
    this.fail(undefined);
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
