/**
 * A table of any length: only the rows in sight are in the page. Rows are links; arrow keys go from one to the next.
 */

import type { ComponentChildren, JSX } from 'preact';
import { useLayoutEffect, useMemo, useRef, useState } from 'preact/hooks';
import { small } from './screen.js';

export interface Column<T> {
  readonly title: string;
  /** A track of a CSS grid. */
  readonly width: string;
  readonly cell: (item: T) => ComponentChildren;
  /** What the column sorts by. */
  readonly by?: (item: T) => string | number;
  readonly end?: boolean;
  /** On small screens: beside the first cell, in the line below, or not at all. */
  readonly small?: 'side' | 'line' | 'hide';
}

interface TableProps<T> {
  readonly label: string;
  readonly items: readonly T[];
  readonly columns: readonly Column<T>[];
  readonly keyOf: (item: T) => string;
  readonly hrefOf?: (item: T) => string | undefined;
  readonly empty: ComponentChildren;
}

/** Rows beyond the edges of the screen. */
const MARGIN = 12;
const ROW_PX = 34;
const SMALL_ROW_PX = 58;
type Order = { readonly column: number; readonly down: boolean } | undefined;

function sorted<T>(items: readonly T[], columns: readonly Column<T>[], order: Order): readonly T[] {
  const by = order && columns[order.column]?.by;
  if (!by) return items;
  const keyed = items.map((item) => ({ item, key: by(item) }));
  const sign = order.down ? -1 : 1;
  keyed.sort((a, b) => sign * compare(a.key, b.key));
  return keyed.map(({ item }) => item);
}

const natural = new Intl.Collator('en', { numeric: true });
const compare = (a: string | number, b: string | number): number =>
  typeof a === 'number' && typeof b === 'number' ? a - b : natural.compare(String(a), String(b));

/** The rows in sight of an element that scrolls with the page. */
function useWindow(count: number, rowPx: number) {
  const body = useRef<HTMLDivElement>(null);
  const [range, setRange] = useState({ from: 0, to: 60 });
  useLayoutEffect(() => {
    const look = () => {
      const top = body.current?.getBoundingClientRect().top ?? 0;
      const from = Math.max(0, Math.floor(-top / rowPx) - MARGIN);
      const to = Math.max(0, Math.ceil((innerHeight - top) / rowPx)) + MARGIN;
      setRange((now) => (now.from === from && now.to === to ? now : { from, to }));
    };
    look();
    addEventListener('scroll', look, { passive: true });
    addEventListener('resize', look);
    // What is above the table may grow or shrink.
    const page = new ResizeObserver(look);
    page.observe(document.body);
    return () => {
      page.disconnect();
      removeEventListener('scroll', look);
      removeEventListener('resize', look);
    };
  }, [count, rowPx]);
  return { body, from: Math.min(range.from, count), to: Math.min(range.to, count) };
}

export function Table<T>({ label, items, columns, keyOf, hrefOf, empty }: TableProps<T>): JSX.Element {
  const [order, setOrder] = useState<Order>({ column: 0, down: false });
  const rows = useMemo(() => sorted(items, columns, order), [items, columns, order]);
  const rowPx = small.value ? SMALL_ROW_PX : ROW_PX;
  const { body, from, to } = useWindow(rows.length, rowPx);
  const wanted = useRef<number | undefined>(undefined);
  useLayoutEffect(() => {
    if (wanted.current === undefined) return;
    const link = body.current?.querySelector<HTMLElement>(`[aria-rowindex="${wanted.current + 2}"] a`);
    if (!link) return;
    wanted.current = undefined;
    link.focus();
  });

  const step = (event: KeyboardEvent) => {
    const by = { ArrowDown: 1, j: 1, ArrowUp: -1, k: -1 }[event.key];
    const row = (event.target as HTMLElement).closest('[aria-rowindex]');
    if (by === undefined || !row || event.ctrlKey || event.metaKey || event.altKey) return;
    const next = Number(row.getAttribute('aria-rowindex')) - 2 + by;
    if (next < 0 || next >= rows.length) return;
    event.preventDefault();
    wanted.current = next;
    const link = body.current?.querySelector<HTMLElement>(`[aria-rowindex="${next + 2}"] a`);
    link?.focus();
    if (link) wanted.current = undefined;
    else scrollBy(0, by * rowPx * 4);
  };

  if (rows.length === 0) return <div class="empty">{empty}</div>;
  const tracks = columns.map(({ width }) => width).join(' ');
  return (
    <div class="table" role="table" aria-label={label} aria-rowcount={rows.length + 1} style={{ '--tracks': tracks }}>
      <div role="rowgroup" class="head">
        <div role="row" class="row" aria-rowindex={1}>
          {columns.map((column, i) => (
            <Heading
              key={column.title}
              column={column}
              order={order?.column === i ? order : undefined}
              onOrder={(down) => setOrder({ column: i, down })}
            />
          ))}
        </div>
      </div>
      <div role="rowgroup" ref={body} onKeyDown={step} style={{ height: `${rows.length * rowPx}px` }}>
        <div style={{ transform: `translateY(${from * rowPx}px)` }}>
          {rows.slice(from, to).map((item, i) => (
            <Row key={keyOf(item)} item={item} index={from + i} columns={columns} href={hrefOf?.(item)} />
          ))}
        </div>
      </div>
    </div>
  );
}

function Heading<T>({
  column: { title, by, end },
  order,
  onOrder,
}: {
  readonly column: Column<T>;
  readonly order: Order;
  readonly onOrder: (down: boolean) => void;
}): JSX.Element {
  const sort = order ? (order.down ? 'descending' : 'ascending') : 'none';
  return (
    <div role="columnheader" class={end ? 'cell end' : 'cell'} aria-sort={by ? sort : undefined}>
      {by ? (
        <button type="button" onClick={() => onOrder(order ? !order.down : false)}>
          {title}
          <span aria-hidden="true">{order ? (order.down ? ' ↓' : ' ↑') : ''}</span>
        </button>
      ) : (
        title
      )}
    </div>
  );
}

function Row<T>({
  item,
  index,
  columns,
  href,
}: {
  readonly item: T;
  readonly index: number;
  readonly columns: readonly Column<T>[];
  readonly href: string | undefined;
}): JSX.Element {
  const cells = columns.map(({ title, cell, end }, i) => (
    <div key={title} role="cell" class={`cell${i === 0 ? ' lead' : ''}${end ? ' end' : ''}`}>
      {i === 0 && href !== undefined ? <a href={href}>{cell(item)}</a> : cell(item)}
    </div>
  ));
  const placed = (where: Column<T>['small']) =>
    cells.filter((_, i) => i > 0 && (columns[i]?.small ?? 'line') === where);
  return (
    <div role="row" class="row" aria-rowindex={index + 2}>
      {small.value ? (
        <>
          {cells[0]}
          {placed('side')}
          <div role="none" class="below">
            {placed('line')}
          </div>
        </>
      ) : (
        cells
      )}
    </div>
  );
}
