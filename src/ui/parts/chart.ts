/** Lines over time, drawn by uPlot. */
import UPlot from 'uplot';

export interface Line {
  readonly label: string;
  /** A custom property of the page's style. */
  readonly colour: string;
  readonly text: (value: number) => string;
  /** Steps of its axis are powers of this. */
  readonly base: 2 | 10;
}

export type Points = readonly [times: readonly number[], ...values: (readonly (number | null)[])[]];

const HEIGHT = 120;
/** The shortest time span that a chart shows. */
const SHORTEST_S = 60;

const STEPS = {
  2: Array.from({ length: 50 }, (_, i) => 2 ** i),
  10: Array.from({ length: 12 }, (_, i) => [1, 2, 5].map((digit) => digit * 10 ** (i - 3))).flat(),
};

function rangeOf(times: ArrayLike<number>): [from: number, to: number] {
  const to = times[times.length - 1] ?? 0;
  return [Math.min(times[0] ?? 0, to - SHORTEST_S), to];
}

function clockText(seconds: number, spanSeconds: number): string {
  const date = new Date(seconds * 1000);
  if (spanSeconds > 2 * 86_400) return date.toLocaleDateString(undefined, { weekday: 'short', day: 'numeric' });
  return date.toTimeString().slice(0, spanSeconds > 3_600 ? 5 : 8);
}

export function openChart(
  place: HTMLElement,
  line: Line,
  points: Points,
): { set(points: Points): void; close(): void } {
  const style = getComputedStyle(place);
  const ink = style.getPropertyValue('--soft').trim();
  const grid = { stroke: style.getPropertyValue('--line').trim(), width: 1 };
  const colour = style.getPropertyValue(line.colour).trim();
  const axis = { stroke: ink, grid, ticks: { show: false }, font: '11px system-ui' };
  const chart = new UPlot(
    {
      width: place.clientWidth,
      height: HEIGHT,
      legend: { show: false },
      cursor: { y: false, points: { size: 6 }, drag: { x: false } },
      scales: {
        x: { range: ({ data: [times] }) => rangeOf(times) },
        y: { range: (_, __, max) => [0, max > 0 ? max * 1.15 : 1] },
      },
      axes: [
        {
          ...axis,
          size: 24,
          space: 90,
          values: ({ data: [times] }, splits) =>
            splits.map((one) => clockText(one, rangeOf(times)[1] - rangeOf(times)[0])),
        },
        { ...axis, size: 62, incrs: STEPS[line.base], values: (_, splits) => splits.map(line.text) },
      ],
      series: [
        {},
        {
          label: line.label,
          stroke: colour,
          width: 1.5,
          points: { show: (points[1] ?? []).filter((one) => one !== null).length < 3 },
        },
      ],
    },
    points as unknown as UPlot.AlignedData,
    place,
  );
  const seen = new ResizeObserver(() => chart.setSize({ width: place.clientWidth, height: HEIGHT }));
  seen.observe(place);
  return {
    set: (next) => chart.setData(next as unknown as UPlot.AlignedData),
    close: () => {
      seen.disconnect();
      chart.destroy();
    },
  };
}
