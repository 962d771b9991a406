/** `skein top`: what services and volumes use now, and what they have used. */
import { Option, type Command } from 'commander';
import { KEPT_MS, peakOf, sumOf, totalOf, USAGE_PATH, type Series, type UsageReport } from '../../api/skein/usage.js';
import { bytesText } from '../../base/bytes-text.js';
import type { CliContext } from '../context.js';
import { shortDuration } from '../duration.js';
import { localText, momentOf } from '../moment.js';
import { columns } from '../printers/columns.js';
import { jsonText } from '../printers/documents.js';
import { printable } from '../printers/printable.js';
import { addScopeOptions, readInScope, type ScopeFlags } from '../project-scope.js';
import { objectName } from '../../api/skein/compose-names.js';

interface Flags extends ScopeFlags {
  readonly since: string;
  readonly output?: 'json';
}

const STEPS = 200;
const BARS = '▁▂▃▄▅▆▇█';
const BAR_COUNT = 24;

const cpuText = (cores: number) => `${(cores * 100).toFixed(1)}%`;

/** An idle service stays flat: the highest bar is at least `floor`. */
export function sparkline(values: readonly (number | null)[], floor: number): string {
  const [width, top] = [Math.ceil(values.length / BAR_COUNT), Math.max(peakOf(values), floor)];
  return Array.from({ length: Math.ceil(values.length / width) }, (_, at) => {
    const part = values.slice(at * width, (at + 1) * width);
    return part.every((one) => one === null) ? ' ' : BARS[Math.round((peakOf(part) / top) * (BARS.length - 1))];
  }).join('');
}

function overview(series: readonly Series[]): string {
  const groups = Map.groupBy(
    series.filter(({ kind }) => kind === 'service'),
    ({ namespace }) => namespace,
  );
  const rows = [...groups].flatMap(([namespace, own]) =>
    own.map(({ name, now, cpu, memory, requests, errors }) => [
      namespace,
      name,
      now ? cpuText(now.cpu) : '-',
      cpuText(peakOf([...cpu, now?.cpu ?? 0])),
      now ? bytesText(now.memory) : '-',
      bytesText(peakOf([...memory, now?.memory ?? 0])),
      String(sumOf(requests)),
      String(sumOf(errors)),
      sparkline(cpu, 0.05),
    ]),
  );
  const volumes = series
    .filter(({ kind }) => kind === 'volume')
    .map(({ namespace, name, now, disk }) => {
      const known = disk.filter((one) => one !== null);
      const used = now?.disk ?? known.at(-1) ?? 0;
      const growth = used - (known[0] ?? used);
      return [
        namespace,
        name,
        bytesText(used),
        `${growth < 0 ? '-' : '+'}${bytesText(Math.abs(growth))}`,
        sparkline(disk, 1),
      ];
    });
  const services = columns([
    ['NAMESPACE', 'SERVICE', 'CPU', 'PEAK', 'MEMORY', 'PEAK', 'REQUESTS', '5XX', 'CPU OVER TIME'],
    ...rows,
  ]);
  return volumes.length === 0
    ? services
    : `${services}\n${columns([['NAMESPACE', 'VOLUME', 'USED', 'GROWTH', 'OVER TIME'], ...volumes])}`;
}

/** One row for each step in which something was measured. */
function timeline({ fromMs, stepMs }: UsageReport, series: readonly Series[]): string {
  const [cpu, memory, disk, requests, errors] = (['cpu', 'memory', 'disk', 'requests', 'errors'] as const).map(
    (figure) => totalOf(series, figure),
  );
  const rows = (cpu ?? []).flatMap((cores, step) =>
    cores === null
      ? []
      : [
          [
            localText(fromMs + step * stepMs),
            cpuText(cores),
            bytesText(memory?.[step] ?? 0),
            bytesText(disk?.[step] ?? 0),
            String(requests?.[step]),
            String(errors?.[step]),
          ],
        ],
  );
  return columns([['TIME', 'CPU', 'MEMORY', 'DISK', 'REQUESTS', '5XX'], ...rows]);
}

async function top(names: readonly string[], flags: Flags, context: CliContext): Promise<void> {
  const nowMs = context.clock.nowMs();
  const sinceMs = Math.round(Math.max(momentOf('--since', flags.since, nowMs), nowMs - KEPT_MS));
  const report = await readInScope<UsageReport>(USAGE_PATH, { sinceMs, steps: STEPS }, flags, context);
  const series = report.series.filter(({ name }) => names.length === 0 || names.map(objectName).includes(name));
  for (const node of report.missing)
    context.stderr.write(`Warning: the figures of node ${printable(node)} are missing\n`);
  if (flags.output) context.stdout.write(jsonText({ ...report, series }));
  else if (series.length === 0) context.stderr.write('Nothing has run in that time.\n');
  else {
    const head = `Since ${localText(report.fromMs)}, in steps of ${shortDuration(report.stepMs)}. CPU: 100% is one core, and the peak is the average of the busiest step.\n`;
    context.stdout.write(head + (names.length > 0 ? timeline(report, series) : overview(series)));
  }
}

export function configure(command: Command, context: CliContext): void {
  addScopeOptions(command)
    .description(
      'Show the CPU, memory and requests of services, and the size of volumes: now, and at their peak. Requests are ' +
        'those under a host name. The nodes keep a week.',
    )
    .argument('[names...]', 'Show the sum of these services and volumes over time')
    .option('--since <time>', 'From when: 2h, 7d, yesterday or "2027-01-31 03:00"', '24h')
    .addOption(new Option('-o, --output <format>', 'Print all figures').choices(['json']))
    .action((names: string[], flags: Flags) => top(names, flags, context));
}
