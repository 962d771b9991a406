/** Parts of a page of which one is shown; which one is in the address. */
import type { ComponentChildren, JSX } from 'preact';
import { useApp } from '../app.js';

export interface Tab {
  readonly id: string;
  readonly title: string;
  /** It does not apply, or the user may not see it. */
  readonly isHidden?: boolean;
  readonly show: () => ComponentChildren;
}

export function Tabs({ label, tabs: all }: { readonly label: string; readonly tabs: readonly Tab[] }): JSX.Element {
  const tabs = all.filter(({ isHidden }) => !isHidden);
  const { router } = useApp();
  const wanted = router.place.value.query.get('tab');
  const chosen = tabs.find(({ id }) => id === wanted) ?? tabs[0];
  const step = (event: KeyboardEvent) => {
    const by = { ArrowRight: 1, ArrowLeft: -1 }[event.key];
    if (by === undefined || !chosen) return;
    const next = tabs[(tabs.indexOf(chosen) + by + tabs.length) % tabs.length];
    if (!next) return;
    router.set('tab', next.id);
    (event.currentTarget as HTMLElement).querySelector<HTMLElement>(`#tab-${next.id}`)?.focus();
  };
  return (
    <>
      <div role="tablist" aria-label={label} class="tabs" onKeyDown={step}>
        {tabs.map(({ id, title }) => (
          <button
            key={id}
            id={`tab-${id}`}
            type="button"
            role="tab"
            aria-selected={id === chosen?.id}
            aria-controls="tab-panel"
            tabIndex={id === chosen?.id ? 0 : -1}
            onClick={() => router.set('tab', id)}
          >
            {title}
          </button>
        ))}
      </div>
      <div id="tab-panel" role="tabpanel" aria-labelledby={`tab-${chosen?.id}`} key={chosen?.id}>
        {chosen?.show()}
      </div>
    </>
  );
}
