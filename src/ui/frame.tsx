/** What is around every view: where to go, which namespace, which peer, who. */
import type { ComponentChildren, JSX } from 'preact';
import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks';
import { useApp, useObjects } from './app.js';
import { NAMESPACES } from './kinds.js';
import { homeOf } from './model/token.js';
import { Asked, Notices } from './parts/dialogue.js';
import { Mark } from './parts/mark.js';
import { useProblems } from './problems.js';
import { useOwnNamespaces } from './own-namespaces.js';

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
  const { router, api, link } = useApp();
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
          {doors.map(({ path, title }) => (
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
        {children}
      </main>
      <Asked />
      <Notices />
    </div>
  );
}

const Badge = ({ count, bad }: { readonly count: number; readonly bad: boolean }): JSX.Element => (
  <span class={bad ? 'badge bad' : 'badge'}>
    {count}
    <span class="hidden"> wrong</span>
  </span>
);

function Namespaces(): JSX.Element {
  const { namespace, api, router } = useApp();
  // `skein ui` names the namespace of its context.
  const [linked] = useState(router.place.peek().query.get('namespace'));
  const found = useObjects(NAMESPACES);
  const names = found.all.value.map(({ metadata }) => metadata.name).toSorted();
  // A user who may list neither namespaces nor workloads has to know the name; a ServiceAccount mostly sees its own.
  const forbidden = found.failure.value?.code === 403 && names.length === 0;
  const own = useOwnNamespaces();
  useEffect(() => {
    if (own && namespace.value === '') namespace.value = linked ?? own[0] ?? homeOf(api.token.value) ?? '';
  }, [own !== undefined]);
  if (forbidden && !own?.length)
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
      {forbidden ? undefined : <option value="">All namespaces</option>}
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
  if (link.silentSinceMs.value === undefined) return null;
  const { parts } = router.place.value;
  const rest = `#token=${encodeURIComponent(api.token.value ?? '')}&/${parts.map(encodeURIComponent).join('/')}`;
  return (
    <div class="notice bad" role="alert">
      No peer answers this page; what you see may be old. Open it at{' '}
      {link.peers.value.flatMap(({ name, url }, at) => [
        at > 0 ? ', ' : '',
        <a key={url} href={`${url}/ui/${rest}`}>
          {name}
        </a>,
      ])}
    </div>
  );
}
