/** A week of figures in memory, in one ring of fixed size for each series. */
import { BUCKET_MS, FIGURES, isPeak, KEPT_MS, type Figures, type SeriesKey } from '../../api/skein/usage.js';

/** A series takes 16 KB. Further ones replace those that have ended longest ago, or are not kept. */
export const MAX_SERIES = 500;
export const MAX_SERIES_PER_NAMESPACE = 200;

const SLOTS = KEPT_MS / BUCKET_MS + 1;
const WIDTH = 1 + FIGURES.length;

/** A Float32 holds the number of a bucket exactly until the year 2448. */
interface Ring {
  readonly values: Float32Array;
  last: number;
}

const namespaceOf = (key: SeriesKey): string => key.slice(0, key.indexOf('/'));

export class History {
  private readonly rings = new Map<SeriesKey, Ring>();

  add(key: SeriesKey, bucket: number, figures: Figures): void {
    this.change(key, bucket, (row) =>
      FIGURES.map((figure, at) =>
        isPeak(figure) ? Math.max(row[at] ?? 0, figures[figure] ?? 0) : (row[at] ?? 0) + (figures[figure] ?? 0),
      ),
    );
  }

  /** Puts back a row that {@link rows} gave. */
  restore(key: SeriesKey, [bucket = 0, ...values]: readonly number[]): void {
    this.change(key, bucket, () => values.slice(0, FIGURES.length));
  }

  /** An empty namespace is all. */
  rows(namespace: string, from: number): Map<SeriesKey, number[][]> {
    const found = new Map<SeriesKey, number[][]>();
    for (const [key, { values, last }] of this.rings) {
      if (last < from || (namespace !== '' && namespaceOf(key) !== namespace)) continue;
      const rows: number[][] = [];
      for (let at = 0; at < values.length; at += WIDTH)
        if ((values[at] ?? 0) >= Math.max(from, 1))
          rows.push(Array.from(values.subarray(at, at + WIDTH), (value) => Math.round(value * 100) / 100));
      found.set(key, rows);
    }
    return found;
  }

  forgetBefore(bucket: number): void {
    for (const [key, { last }] of this.rings) if (last < bucket) this.rings.delete(key);
  }

  private change(key: SeriesKey, bucket: number, next: (row: ArrayLike<number>) => number[]): void {
    const ring = this.rings.get(key) ?? this.open(key, bucket);
    if (!ring) return;
    const at = (bucket % SLOTS) * WIDTH;
    ring.values.set([bucket, ...next(ring.values[at] === bucket ? ring.values.subarray(at + 1, at + WIDTH) : [])], at);
    ring.last = bucket;
  }

  private open(key: SeriesKey, bucket: number): Ring | undefined {
    const own = [...this.rings].filter(([other]) => namespaceOf(other) === namespaceOf(key));
    const rivals =
      own.length >= MAX_SERIES_PER_NAMESPACE ? own : this.rings.size >= MAX_SERIES ? [...this.rings] : undefined;
    const oldest = rivals?.reduce((a, b) => (b[1].last < a[1].last ? b : a));
    if (oldest && oldest[1].last >= bucket - 1) return undefined;
    if (oldest) this.rings.delete(oldest[0]);
    const ring = { values: new Float32Array(SLOTS * WIDTH), last: bucket };
    this.rings.set(key, ring);
    return ring;
  }
}
