/** What is around every view: where to go, which namespace, which peer, who. */
import type { ComponentChildren, JSX } from 'preact';
import { useEffect, useLayoutEffect, useRef } from 'preact/hooks';
import { useApp, useObjects } from './app.js';
import { NAMESPACES, NODES } from './kinds.js';

import { Asked, Notices } from './parts/dialogue.js';
import { Mark } from './parts/mark.js';
import { useProblems } from './problems.js';
import { useScope } from './own-namespaces.js';
import { useAllowed, useMayApply, useMayGet } from './parts/use-allowed.js';
import { ALERTS_PATH } from '../api/alerts/objects.js';
import { CONFLICTS_PATH } from '../api/skein/conflicts.js';
import { small } from './parts/screen.js';

export interface Door {
  readonly path: string;
  readonly title: string;
}

export function Frame({
  doors,
  children,
}: {
  readonly doors: readonly Door[];
  readonly children: ComponentChildren;
}): JSX.Element {
  const { router, api, link, dialogue } = useApp();
  const isScopeKnown = useScope();
  const open = useOpenDoors();
  const cluster = link.cluster.value;
  const { parts } = router.place.value;
  const [here = ''] = parts;
  const { items: found = [], omitted = 0 } = useProblems().value ?? {};
  const title = parts.length > 1 ? (parts.at(-1) ?? '') : (doors.find(({ path }) => path === here)?.title ?? '');
  useEffect(() => {
    document.title = `${title} · ${cluster}`;
    document.querySelector('.doors [aria-current]')?.scrollIntoView({ block: 'nearest', inline: 'center' });
  }, [title, here, cluster]);
  const main = useRef<HTMLElement>(null);
  const first = useRef(true);
  useLayoutEffect(() => {
    if (!first.current) {
      // The question was about the last place.
      dialogue.question.peek()?.answer(false);
      scrollTo(0, router.top);
      // What had the focus may have gone with the last place.
      if (document.activeElement === document.body) main.current?.focus({ preventScroll: true });
    }
    first.current = false;
  }, [parts.join('/')]);
  return (
    <div class="frame">
      <a
        class="skip"
        href="#main"
        onClick={(event) => {
          event.preventDefault();
          main.current?.focus();
        }}
      >
        Skip to content
      </a>
      <nav class="rail" aria-label="Views">
        <a class="brand" href="#/">
          <Mark /> <span class="cluster-name">{cluster}</span>
        </a>
        <div class="doors">
          {doors
            .filter(({ path }) => open[path] ?? true)
            .map(({ path, title }) => (
              <a key={path} href={`#/${path}`} aria-current={here === path ? 'page' : undefined}>
                {title}
                {path === '' && found.length > 0 ? (
                  <Badge count={found.length + omitted} bad={found.some(({ severity }) => severity === 'critical')} />
                ) : undefined}
              </a>
            ))}
        </div>
        <div class="foot">
          <Namespaces />
          <PeerInUse />
          <button type="button" class="plain" onClick={() => api.signOut()}>
            Sign out
          </button>
        </div>
      </nav>
      <main id="main" tabIndex={-1} ref={main}>
        <Silence />
        <Outdated />
        {isScopeKnown ? children : <div class="empty">Loading …</div>}
      </main>
      <Asked />
      <Notices />
    </div>
  );
}

/** The views that not every user may see. */
function useOpenDoors(): Readonly<Record<string, boolean>> {
  const { namespace, ownNamespaces } = useApp();
  return {
    nodes: useAllowed('list', NODES) === true,
    cluster: useMayGet('/skein/v1/status') === true,
    alerts: useMayGet(ALERTS_PATH) === true,
    conflicts: useMayGet(CONFLICTS_PATH) === true,
    apply: useMayApply(namespace.value || (ownNamespaces.value?.[0] ?? 'default')) === true,
  };
}

function Outdated(): JSX.Element | null {
  const [failure] = useApp().outdated.value.values();
  return failure ? (
    <p class="notice" role="alert">
      What you see may be old: {failure.message}
    </p>
  ) : null;
}

const Badge = ({ count, bad }: { readonly count: number; readonly bad: boolean }): JSX.Element => (
  <span class={bad ? 'badge bad' : 'badge'}>
    {count}
    <span class="hidden"> wrong</span>
  </span>
);

function Namespaces(): JSX.Element {
  const { namespace, ownNamespaces } = useApp();
  const found = useObjects(NAMESPACES);
  const names = found.all.value.map(({ metadata }) => metadata.name).toSorted();
  const own = ownNamespaces.value;
  // A user who may list neither namespaces nor workloads has to know the name.
  if (own?.length === 0)
    return (
      <input
        aria-label="Namespace"
        placeholder="Namespace"
        spellcheck={false}
        autocapitalize="off"
        value={namespace.value}
        onChange={({ currentTarget }) => (namespace.value = currentTarget.value.trim())}
      />
    );
  const offered = own ?? names;
  const known = namespace.value === '' || offered.includes(namespace.value) ? offered : [namespace.value, ...offered];
  return (
    <select
      aria-label="Namespace"
      value={namespace.value}
      onChange={({ currentTarget }) => (namespace.value = currentTarget.value)}
    >
      {own?.length === 1 ? undefined : <option value="">{small.value ? 'All' : 'All namespaces'}</option>}
      {known.map((name) => (
        <option key={name} value={name}>
          {name}
        </option>
      ))}
    </select>
  );
}

function PeerInUse(): JSX.Element {
  const { link } = useApp();
  const silent = link.silentSinceMs.value !== undefined;
  return (
    <p class="peer" role="status">
      <span class={`state ${silent ? 'bad' : 'good'}`}>
        {silent ? (
          'no peer answers'
        ) : (
          <>
            <span class="through">through </span>
            {link.current.value.name || '…'}
          </>
        )}
      </span>
    </p>
  );
}

/**
 * The browser may reject other peers' certificates until the user has reviewed them, which takes opening each peer's
 * own page.
 */
function Silence(): JSX.Element | null {
  const { link, api, router } = useApp();
  const lacksMajority = useProblems().value?.lacksMajority;
  const isSilent = link.silentSinceMs.value !== undefined;
  if (!isSilent && !lacksMajority) return null;
  const { parts } = router.place.value;
  const rest = `#token=${encodeURIComponent(api.token.value ?? '')}&/${parts.map(encodeURIComponent).join('/')}`;
  const here = link.current.value.name;
  const others = link.peers.value.filter(({ name }) => name !== here);
  return (
    <div class="notice bad" role="alert">
      {isSilent
        ? 'No peer answers this page; what you see may be old.'
        : `${here} reaches no majority of the peers, so what looks down here may be running.`}
      {others.length > 0 ? ' Open this page at ' : undefined}
      {others.flatMap(({ name, url }, at) => [
        at > 0 ? ', ' : '',
        <a key={url} href={`${url}/ui/${rest}`}>
          {name}
        </a>,
      ])}
      {others.length > 0 ? ". The browser may first ask you to trust that peer's certificate." : undefined}
    </div>
  );
}
