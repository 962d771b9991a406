/** Where the page is, in the partition of its address that no server sees: `#/pods/default/web-1?tab=logs`. */
import { signal } from '@preact/signals';

export interface Place {
  readonly parts: readonly string[];
  readonly query: URLSearchParams;
}

function placeOf(hash: string): Place {
  const [path = '', query = ''] = hash.replace(/^#\/?/, '').split('?');
  const parts = path === '' ? [] : path.split('/').map(decoded);
  return { parts, query: new URLSearchParams(query) };
}

function decoded(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

export const hrefTo = (...parts: readonly string[]): string => `#/${parts.map(encodeURIComponent).join('/')}`;

export class Router {
  readonly place = signal<Place>(placeOf(''));
  /** How far each place was scrolled when it was left, by its number in the state of the browser's history. */
  private readonly tops = new Map<number, number>();
  private here = 0;

  /** @param onToken gets the token of an address that signs in, which then disappears from it */
  constructor(onToken: (token: string) => void) {
    const follow = () => {
      const [, token, rest = ''] = /^#token=([^&]+)&?(.*)/.exec(location.hash) ?? [];
      if (token !== undefined) {
        onToken(decoded(token));
        history.replaceState(null, '', `#${rest === '' ? '/' : rest}`);
      }
      this.tops.set(this.here, scrollY);
      const known = history.state as number | null;
      this.here = known ?? Math.max(0, ...this.tops.keys()) + 1;
      if (known === null) history.replaceState(this.here, '');
      this.place.value = placeOf(location.hash);
    };
    history.scrollRestoration = 'manual';
    addEventListener('hashchange', follow);
    follow();
  }

  /** Where the place was when it was left; a new one begins at its top. */
  get top(): number {
    return this.tops.get(this.here) ?? 0;
  }

  go(href: string): void {
    location.hash = href;
  }

  /** Changes the query of the place without a step back to it. */
  set(name: string, value: string | undefined): void {
    const { parts, query } = this.place.value;
    const next = new URLSearchParams(query);
    if (value === undefined || value === '') next.delete(name);
    else next.set(name, value);
    const text = next.toString();
    history.replaceState(this.here, '', hrefTo(...parts) + (text === '' ? '' : `?${text}`));
    this.place.value = { parts, query: next };
  }
}
