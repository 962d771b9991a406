/** What a project has used in the last day or week. */
import type { JSX } from 'preact';
import { useMemo, useState } from 'preact/hooks';
import {
  peakOf,
  sumOf,
  totalOf,
  USAGE_PATH,
  type Figure,
  type Series,
  type UsageReport,
} from '../../../api/skein/usage.js';
import { bytesText } from '../../../base/bytes-text.js';
import { useApp } from '../../app.js';
import { cpuText } from '../../model/quantities.js';
import { Absence } from '../../parts/absence.js';
import { Table, type Column } from '../../parts/table.js';
import { Chart } from '../../parts/use-chart.js';
import { usePolled } from '../../parts/use-polled.js';

const DAYS = { 'Last day': 1, 'Last week': 7 } as const;

const countText = (count: number) => (Number.isInteger(count) ? count.toLocaleString() : '');
const figure = (
  title: string,
  of: (one: Series) => number | undefined,
  text: (value: number) => string,
): Column<Series> => ({
  title,
  width: 'minmax(6rem, 1fr)',
  end: true,
  cell: (one) => (of(one) === undefined ? '-' : text(of(one) ?? 0)),
  by: (one) => of(one) ?? -1,
});

const COLUMNS: readonly Column<Series>[] = [
  { title: 'Service', width: 'minmax(8rem, 1.5fr)', cell: ({ name }) => name, by: ({ name }) => name },
  figure('CPU now', ({ now }) => now?.cpu, cpuText),
  { ...figure('CPU at most', ({ cpu, now }) => peakOf([...cpu, now?.cpu ?? 0]), cpuText), small: 'hide' },
  figure('Memory now', ({ now }) => now?.memory, bytesText),
  { ...figure('Memory at most', ({ memory, now }) => peakOf([...memory, now?.memory ?? 0]), bytesText), small: 'hide' },
  { ...figure('Requests', ({ requests }) => sumOf(requests), countText), small: 'hide' },
  { ...figure('5xx', ({ errors }) => sumOf(errors), countText), small: 'hide' },
];

function Charts({ report, shown }: { readonly report: UsageReport; readonly shown: readonly Series[] }): JSX.Element {
  const times = totalOf(report.series, 'cpu').map((_, step) => (report.fromMs + step * report.stepMs) / 1000);
  const volumes = report.series.filter(({ kind }) => kind === 'volume');
  const chart = (title: string, of: Figure, text: (value: number) => string, series = shown) => {
    const values = series.length > 0 ? totalOf(series, of) : times.map(() => null);
    const now = of === 'requests' ? `${countText(sumOf(values))} in all` : `${text(peakOf(values))} at most`;
    const isBytes = text === bytesText;
    const style = { colour: isBytes ? '--busy' : '--accent', base: isBytes ? 2 : 10 } as const;
    return <Chart title={title} now={now} text={text} points={[times, values]} {...style} />;
  };
  return (
    <div class="charts">
      {chart('CPU', 'cpu', cpuText)}
      {chart('Memory', 'memory', bytesText)}
      {chart(`Requests in ${report.stepMs / 60_000} minutes`, 'requests', countText)}
      {chart('All volumes', 'disk', bytesText, volumes)}
    </div>
  );
}

export function ProjectUsage({ namespace }: { readonly namespace: string }): JSX.Element {
  const { clock } = useApp();
  const [days, setDays] = useState(1);
  const [chosen, setChosen] = useState('');
  const sinceMs = useMemo(() => Math.round(clock.nowMs()) - days * 86_400_000, [days]);
  const query = new URLSearchParams({ namespace, sinceMs: String(sinceMs) }).toString();
  const { value: report, failure } = usePolled<UsageReport>(`${USAGE_PATH}?${query}`, 30_000);
  const services = report?.series.filter(({ kind }) => kind === 'service') ?? [];
  return (
    <>
      <div class="bar">
        <select aria-label="Time" onChange={({ currentTarget }) => setDays(Number(currentTarget.value))}>
          {Object.entries(DAYS).map(([title, count]) => (
            <option key={title} value={count}>
              {title}
            </option>
          ))}
        </select>
        <select aria-label="Service" value={chosen} onChange={({ currentTarget }) => setChosen(currentTarget.value)}>
          <option value="">All services</option>
          {services.map(({ name }) => (
            <option key={name}>{name}</option>
          ))}
        </select>
      </div>

      {report?.missing.length ? (
        <p class="notice">The figures of {report.missing.join(', ')} are missing.</p>
      ) : undefined}
      {report && services.length > 0 ? (
        <Charts key={chosen} report={report} shown={services.filter(({ name }) => name === (chosen || name))} />
      ) : undefined}
      <Table
        label="Usage"
        items={services}
        columns={COLUMNS}
        keyOf={({ name }) => name}
        empty={<Absence of={{ complete: report !== undefined, failure }}>Nothing was measured in that time.</Absence>}
      />
    </>
  );
}
