/** Keyboard shortcuts that work everywhere except in text inputs. */
import type { App } from './app.js';

const PLACES: Readonly<Record<string, string>> = {
  n: '#/',
  w: '#/workloads',
  p: '#/pods',
  s: '#/services',
  v: '#/volumes',
  o: '#/nodes',
  c: '#/cluster',
  a: '#/apply',
};

/** How long after `g` the next key may come. */
const TOGETHER_MS = 1_500;

/** Returns whether there was one to go to. */
function focusOn(selector: string): boolean {
  const found = document.querySelector<HTMLElement>(`main ${selector}`);
  found?.focus();
  if (found instanceof HTMLInputElement) found.select();
  return found !== null;
}

const firstRow = (): boolean => focusOn('[role=table] [role=row] a');

export function listenToKeys({ router, clock }: Pick<App, 'router' | 'clock'>): void {
  let goneMs = 0;
  /** Returns whether the key was for this. */
  const take = ({ key, target }: { readonly key: string; readonly target: HTMLElement }): boolean => {
    // These keys move the focus from the filter into the list, and there from row to row.
    if (target.matches('[data-filter]')) return (key === 'ArrowDown' || key === 'Enter') && firstRow();
    if (target.matches('input:not([type=checkbox]), textarea, select') || target.closest('.screen, dialog'))
      return false;
    if (key === '/') return focusOn('[data-filter]');
    if (key === 'j' && !target.closest('[role=table]')) return firstRow();
    if (key === 'g') goneMs = clock.nowMs();
    const place = PLACES[key];
    if (place === undefined || clock.nowMs() - goneMs > TOGETHER_MS) return false;
    goneMs = 0;
    router.go(place);
    return true;
  };
  addEventListener('keydown', (event) => {
    if (event.ctrlKey || event.metaKey || event.altKey) return;
    if (take({ key: event.key, target: event.target as HTMLElement })) event.preventDefault();
  });
}
