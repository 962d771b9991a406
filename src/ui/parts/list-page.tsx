/** A view that is a list: its title with a count, a field to filter it, and why it may be empty. */
import type { ComponentChildren, JSX } from 'preact';
import { useApp } from '../app.js';
import { Failure } from './failure.js';

/** What is typed into the filter of the page; kept in its address. */
export const useFilter = (): string => useApp().router.place.value.query.get('q') ?? '';

interface ListPageProps {
  readonly title: string;
  readonly count: number;
  readonly loading: boolean;
  readonly failure?: Error | undefined;
  readonly hint: string;
  readonly actions?: ComponentChildren;
  readonly children: ComponentChildren;
}

export function ListPage({ title, count, loading, failure, hint, actions, children }: ListPageProps): JSX.Element {
  const { router } = useApp();
  const empty = (loading || failure !== undefined) && count === 0;
  return (
    <>
      <header class="page">
        <h1>{title}</h1>
        <span class="count" role="status">
          {empty ? '' : count}
        </span>
        <input
          type="search"
          class="filter"
          data-filter
          aria-label={`Filter ${title.toLowerCase()}`}
          placeholder={hint}
          value={useFilter()}
          onInput={({ currentTarget }) => router.set('q', currentTarget.value)}
        />
        {actions}
      </header>
      {failure ? <Failure failure={failure} /> : undefined}
      {empty ? failure ? undefined : <div class="empty quiet">Loading …</div> : children}
    </>
  );
}
