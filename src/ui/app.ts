/**
 * What views share: the way to the cluster, who is signed in, where the page is, and collections that are being
 * followed.
 */
import { signal, type Signal } from '@preact/signals';
import { createContext } from 'preact';
import { useContext, useEffect } from 'preact/hooks';
import { pageClock, type PageClock } from './page-clock.js';
import type { KubeObject } from '../api/object.js';
import { pathOf, type KindOf } from './model/kinds.js';
import { Api } from './net/api.js';
import { ClusterWatch } from './net/cluster-watch.js';
import { Collection } from './net/collection.js';
import { Discovery } from './net/discovery.js';
import { PeerConnection } from './net/peer-connection.js';
import { Usage } from './net/usage.js';
import { Dialogue } from './dialogue.js';
import { Router } from './router.js';

/** How long a collection is still watched after its last view has closed. */
const LINGER_MS = 60_000;

/** Where the chosen namespace is kept while the tab is open. */
const NAMESPACE = 'skein.namespace';

export interface App {
  readonly clock: PageClock;
  readonly link: PeerConnection;
  readonly api: Api;
  readonly router: Router;
  readonly usage: Usage;
  readonly cluster: ClusterWatch;
  readonly discovery: Discovery;
  readonly dialogue: Dialogue;
  /** The namespace that lists are limited to; empty: all. */
  readonly namespace: Signal<string>;
  /** What is being written on the page that applies manifests. */
  readonly draft: Signal<string>;
  /** The draft as the user has opened it with Edit, or empty. */
  readonly opened: Signal<string>;
  /** The time of day, each second. */
  readonly nowMs: Signal<number>;
  collection<T extends KubeObject>(kind: KindOf<T>, namespace: string, query?: string): Collection<T>;
  /** Forgets what the last user saw. */
  forget(): void;
}

export function createApp(): App {
  const clock = pageClock;
  const link = new PeerConnection({ clock, fetch: (...args) => fetch(...args), origin: location.origin });
  const api = new Api(link, sessionStorage);
  const router = new Router((token) => api.signIn(token));
  const nowMs = signal(clock.nowMs());
  clock.interval(1_000, () => (nowMs.value = clock.nowMs()));
  const cluster = new ClusterWatch(api, clock);
  const [draft, opened] = [signal(''), signal('')];
  const dialogue = new Dialogue(clock);
  const namespace = signal(sessionStorage.getItem(NAMESPACE) ?? '');
  namespace.subscribe((name) => sessionStorage.setItem(NAMESPACE, name));
  const collections = new Map<string, Collection<KubeObject>>();
  return {
    clock,
    link,
    api,
    router,
    usage: new Usage(api, clock),
    cluster,
    discovery: new Discovery(api, () => clock.nowMs()),
    dialogue,
    namespace,
    draft,
    opened,
    nowMs,
    collection<T extends KubeObject>(kind: KindOf<T>, namespace: string, query = '') {
      const path = pathOf(kind, namespace);
      const key = `${path}?${query}`;
      let present = collections.get(key);
      if (!present) collections.set(key, (present = new Collection<KubeObject>({ api, clock }, path, query)));
      return present as unknown as Collection<T>;
    },
    forget: () => {
      for (const collection of collections.values()) collection.end();
      collections.clear();
      draft.value = opened.value = '';
      dialogue.question.value?.answer(false);
      namespace.value = '';
      cluster.forget();
    },
  };
}

const Context = createContext<App | undefined>(undefined);
export const AppProvider = Context.Provider;

export function useApp(): App {
  const app = useContext(Context);
  if (!app) throw new Error('there is no app around this');
  return app;
}

/** Follows the objects of a kind while the calling component is shown: those of the chosen namespace by default. */
export function useObjects<T extends KubeObject>(
  kind: KindOf<T>,
  {
    namespace,
    query,
    isNeeded = true,
  }: { readonly namespace?: string; readonly query?: string; readonly isNeeded?: boolean } = {},
): Collection<T> {
  const app = useApp();
  const collection = app.collection(kind, namespace ?? app.namespace.value, query);
  useEffect(() => (isNeeded ? collection.open(LINGER_MS) : undefined), [collection, isNeeded]);
  return collection;
}
