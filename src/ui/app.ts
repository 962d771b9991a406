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
  /** The namespaces of a user who may not list them all. For that user, "all" means these. */
  readonly ownNamespaces: Signal<readonly string[] | undefined>;
  /** The collections that show what they last read, because the peer fails to say more. */
  readonly outdated: Signal<ReadonlyMap<object, Error>>;
  /** What is being written on the page that applies manifests. */
  readonly draft: Signal<string>;
  /** The draft as the user has opened it with Edit, or empty. */
  readonly opened: Signal<string>;
  /** The time of day, each second. */
  readonly nowMs: Signal<number>;
  collection<T extends KubeObject>(kind: KindOf<T>, namespace: string, query?: string): Collection<T>;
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
  const ownNamespaces = signal<readonly string[] | undefined>(undefined);
  const outdated = signal<ReadonlyMap<object, Error>>(new Map());
  const usage = new Usage(api, clock, ownNamespaces);
  // Nothing that one user saw stays for the next.
  let session = api.session.value;
  api.session.subscribe((next) => {
    if (next === session) return;
    session = next;
    for (const collection of collections.values()) collection.end();
    collections.clear();
    draft.value = opened.value = namespace.value = '';
    ownNamespaces.value = undefined;
    api.warnings.value = [];
    for (const part of [dialogue, cluster, usage]) part.forget();
  });
  return {
    clock,
    link,
    api,
    router,
    usage,
    ownNamespaces,
    outdated,
    cluster,
    discovery: new Discovery(api, () => clock.nowMs()),
    dialogue,
    namespace,
    draft,
    opened,
    nowMs,
    collection<T extends KubeObject>(kind: KindOf<T>, namespace: string, query = '') {
      const own = kind.namespaced && namespace === '' ? (ownNamespaces.value ?? []) : [];
      const paths = (own.length > 0 ? own : [namespace]).map((one) => pathOf(kind, one));
      const key = `${paths.join()}?${query}`;
      let present = collections.get(key);
      if (!present)
        collections.set(key, (present = new Collection<KubeObject>({ api, clock, outdated }, paths, query)));
      return present as unknown as Collection<T>;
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
