/** What a node or a pod has used since the page was opened. */
import type { JSX } from 'preact';
import { useEffect, useRef } from 'preact/hooks';
import { useApp } from '../app.js';
import { bytesText } from '../../base/bytes-text.js';
import { cpuText } from '../model/quantities.js';
import type { Points } from './chart.js';

export function UseCharts({ of }: { readonly of: string }): JSX.Element | null {
  const { usage } = useApp();
  const past = usage.past(of);
  const last = past.at(-1)?.use;
  if (!last) return null;
  const times = past.map(({ atMs }) => atMs / 1000);
  return (
    <div class="charts">
      <Chart
        title="CPU"
        now={cpuText(last.cpu)}
        colour="--accent"
        text={cpuText}
        base={10}
        points={[times, past.map(({ use }) => use.cpu)]}
      />
      <Chart
        title="Memory"
        now={bytesText(last.bytes)}
        colour="--busy"
        text={bytesText}
        base={2}
        points={[times, past.map(({ use }) => use.bytes)]}
      />
    </div>
  );
}

interface ChartProps {
  readonly title: string;
  readonly now: string;
  readonly colour: string;
  readonly text: (value: number) => string;
  readonly base: 2 | 10;
  readonly points: Points;
}

export function Chart({ title, now, colour, text, base, points }: ChartProps): JSX.Element {
  const place = useRef<HTMLDivElement>(null);
  const chart = useRef<{ set(points: Points): void; close(): void } | undefined>(undefined);
  const newest = useRef(points);
  newest.current = points;
  useEffect(() => {
    let gone = false;
    void import('./chart.js').then(({ openChart }) => {
      if (!gone && place.current)
        chart.current = openChart(place.current, { label: title, colour, text, base }, newest.current);
    });
    return () => {
      gone = true;
      chart.current?.close();
      chart.current = undefined;
    };
  }, []);
  useEffect(() => chart.current?.set(points), [points[0].length, points[0].at(-1), points[1]?.at(-1)]);
  return (
    <figure>
      <figcaption>
        {title} <strong>{now}</strong>
      </figcaption>
      <div ref={place} aria-hidden="true" />
    </figure>
  );
}
