/** What services and volumes have used in the last week. Each node keeps its own figures (ADR 92). Pure. */

/** `GET USAGE_PATH?namespace=…&sinceMs=…&steps=…` answers with a {@link UsageReport}. Without a namespace: of all. */
export const USAGE_PATH = '/skein/v1/usage';

export const BUCKET_MS = 15 * 60_000;
export const KEPT_MS = 7 * 86_400_000;

/** CPU is in core-seconds. Memory and disk are the most bytes that were seen. `errors` are responses with 5xx. */
export const FIGURES = ['cpu', 'memory', 'disk', 'requests', 'errors'] as const;
export type Figure = (typeof FIGURES)[number];
export type Figures = Partial<Record<Figure, number>>;

export const isPeak = (figure: Figure): boolean => figure === 'memory' || figure === 'disk';

/** `NAMESPACE/service/NAME` or `NAMESPACE/volume/NAME` */
export type SeriesKey = string;

/** What one node has. A row is the number of a bucket since 1970, and then the {@link FIGURES}. */
export interface NodeSeries {
  readonly key: SeriesKey;
  readonly rows: readonly (readonly number[])[];
  /** Cores and bytes at this moment. Absent if it does not run there. */
  readonly now?: { readonly cpu: number; readonly memory: number; readonly disk: number } | undefined;
}

/** Each figure has a value for each step, or null where nothing was measured. `cpu` is in cores, on average. */
export interface Series extends Record<Figure, readonly (number | null)[]> {
  readonly namespace: string;
  readonly kind: 'service' | 'volume';
  readonly name: string;
  readonly now?: NodeSeries['now'];
}

export interface UsageReport {
  readonly fromMs: number;
  readonly stepMs: number;
  readonly series: readonly Series[];
  /** The nodes whose figures are missing. */
  readonly missing: readonly string[];
}

export interface Window {
  readonly sinceMs: number;
  readonly nowMs: number;
  readonly steps: number;
}

/** The buckets of one series on all nodes. A volume is on one at a time, so its sizes are not added. */
function bucketsOf(all: readonly NodeSeries[]): Map<number, number[]> {
  const buckets = new Map<number, number[]>();
  for (const [bucket = 0, ...values] of all.flatMap(({ rows }) => rows)) {
    const sums = buckets.get(bucket) ?? [];
    buckets.set(
      bucket,
      FIGURES.map((figure, at) =>
        figure === 'disk' ? Math.max(sums[at] ?? 0, values[at] ?? 0) : (sums[at] ?? 0) + (values[at] ?? 0),
      ),
    );
  }
  return buckets;
}

export function reportOf(all: readonly NodeSeries[], { sinceMs, nowMs, steps }: Window): Omit<UsageReport, 'missing'> {
  const last = Math.floor(nowMs / BUCKET_MS);
  const span = last + 1 - Math.floor(Math.min(Math.max(sinceMs, nowMs - KEPT_MS), nowMs) / BUCKET_MS);
  const [first, width] = [last + 1 - span, Math.ceil(span / steps)];
  const [fromMs, stepMs, count] = [first * BUCKET_MS, width * BUCKET_MS, Math.ceil(span / width)];
  const series = Array.from(
    Map.groupBy(all, ({ key }) => key),
    ([key, own]): Series => {
      const [namespace = '', kind, name = ''] = key.split('/');
      const byStep = Map.groupBy(bucketsOf(own), ([bucket]) =>
        bucket > last ? -1 : Math.floor((bucket - first) / width),
      );
      const line = (figure: Figure) =>
        Array.from({ length: count }, (_, step) => {
          const values = byStep.get(step)?.map(([, row]) => row[FIGURES.indexOf(figure)] ?? 0);
          if (!values) return null;
          if (isPeak(figure)) return Math.max(...values);
          const sum = values.reduce((a, b) => a + b);
          const seconds = Math.max(60_000, Math.min(stepMs, nowMs - fromMs - step * stepMs)) / 1000;
          return figure === 'cpu' ? Math.round((sum / seconds) * 1e4) / 1e4 : sum;
        });
      const present = own.flatMap(({ now }) => now ?? []);
      const now =
        present.length === 0
          ? undefined
          : present.reduce((a, b) => ({
              cpu: a.cpu + b.cpu,
              memory: a.memory + b.memory,
              disk: Math.max(a.disk, b.disk),
            }));
      const lines = {
        cpu: line('cpu'),
        memory: line('memory'),
        disk: line('disk'),
        requests: line('requests'),
        errors: line('errors'),
      };
      return { namespace, kind: kind === 'volume' ? 'volume' : 'service', name, now, ...lines };
    },
  );
  const order = ({ namespace, name }: Series) => `${namespace} ${name}`;
  return { fromMs, stepMs, series: series.toSorted((a, b) => (order(a) < order(b) ? -1 : 1)) };
}

export const sumOf = (values: readonly (number | null)[]): number =>
  values.reduce<number>((sum, one) => sum + (one ?? 0), 0);
export const peakOf = (values: readonly (number | null)[]): number => Math.max(0, ...values.map((one) => one ?? 0));

/** The sum of one figure over several series, step by step. */
export const totalOf = (series: readonly Series[], figure: Figure): (number | null)[] =>
  (series[0]?.[figure] ?? []).map((_, step) => {
    const values = series.map((one) => one[figure][step] ?? null);
    return values.every((one) => one === null) ? null : sumOf(values);
  });
