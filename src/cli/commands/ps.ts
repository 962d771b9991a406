/** `skein ps`: the containers of a Compose project. */
import type { Command } from 'commander';
import { lostWriters, recentFailovers } from '../../api/storage/failovers.js';
import type { PersistentVolumeClaim } from '../../api/types/core-v1.js';
import { objectName } from '../../compose/translate/names.js';
import { containerRows, STATES, type ContainerRow } from '../compose/operations/containers.js';
import { rowPrinter } from '../compose/operations/row-template.js';
import { openProject } from '../compose/operations/deployed.js';
import { addProjectOptions, ignoreFlags, repeated, type ProjectFlags } from '../compose/project-flags.js';
import { addConnectionOptions } from '../connection.js';
import type { CliContext } from '../context.js';
import { UsageError } from '../failure.js';
import { columns } from '../printers/columns.js';
import { printable } from '../printers/printable.js';
import { scheduleTable } from '../compose/operations/scheduled-runs.js';

interface Flags extends ProjectFlags {
  readonly all?: true;
  readonly quiet?: true;
  readonly services?: true;
  readonly status?: string[];
  readonly filter?: string[];
  readonly format: string;
}

export function configure(command: Command, context: CliContext): void {
  addProjectOptions(command)
    .description('List the containers of a Compose project. With -p, no file is needed.')
    .argument('[services...]', 'Only these services')
    .option('-a, --all', 'Also list containers that have exited')
    .option('--status <state>', `Only containers in this state; repeatable: ${STATES.join(', ')}`, repeated)
    .option('-q, --quiet', 'Print only the names of the pods')
    .option('--services', 'Print only the names of the services')
    .option('--filter <status=state>', 'The same as --status', repeated)
    .option(
      '--format <format>',
      "table, json for one object in each line, or a template such as '{{.Name}} {{.State}}'",
      'table',
    );
  ignoreFlags(command, '--no-trunc', '--orphans');
  addConnectionOptions(command).action((services: string[], flags: Flags) => ps(services, flags, context));
}

function textOf(rows: readonly ContainerRow[], { quiet, services, format }: Flags): string {
  const lines = (texts: string[]) => Array.from(new Set(texts), (text) => `${printable(text)}\n`).join('');
  if (services) return lines(rows.map(({ Service }) => Service));
  if (quiet) return lines(rows.map(({ Name }) => Name).filter(Boolean));
  if (format === 'json') return rows.map((row) => `${JSON.stringify(row)}\n`).join('');
  if (format !== 'table') return rowPrinter(format)(rows);
  const cells = rows.map(({ Name, Service, Image, Status, Node, Ports }) =>
    [Name, Service, Image.replace(/@.*/, ''), Status, Node, Ports].map((cell) => cell || '-'),
  );
  return columns([['NAME', 'SERVICE', 'IMAGE', 'STATUS', 'NODE', 'PORTS'], ...cells]);
}

async function ps(services: readonly string[], flags: Flags, context: CliContext): Promise<void> {
  const other = flags.filter?.find((one) => !one.startsWith('status='));
  if (other !== undefined) throw new UsageError(`--filter: "${printable(other)}" is not status=STATE`);
  const states = [...(flags.status ?? []), ...(flags.filter ?? []).map((one) => one.slice('status='.length))];
  const unknown = states.find((one) => !STATES.some((state) => state === one));
  if (unknown !== undefined) throw new UsageError(`--status: "${printable(unknown)}" is none of ${STATES.join(', ')}`);
  const project = await openProject(flags, context);
  const [objects, pods] = await Promise.all([project.client.running(), project.client.pods()]);
  const all = containerRows(objects, pods, context.clock.nowMs(), project.client.project);
  const isOf = (name: string) => (row: ContainerRow) => objectName(row.Service) === objectName(name);
  await Promise.all(services.filter((name) => !all.some(isOf(name))).map((name) => project.workloads([name])));
  const rows = all
    .filter((row) => services.length === 0 || services.some((name) => isOf(name)(row)))
    .filter(({ State }) => (states.length > 0 ? states.includes(State) : flags.all || State !== 'exited'));
  context.stdout.write(textOf(rows, flags));
  if (flags.format === 'table' && !flags.quiet && !flags.services && !flags.status)
    context.stdout.write(await scheduleTable(project, objects, services, context.clock.nowMs()));
  const claims = objects.filter(({ kind }) => kind === 'PersistentVolumeClaim') as PersistentVolumeClaim[];
  for (const text of [...lostWriters(claims), ...recentFailovers(claims, context.clock.nowMs())])
    context.stderr.write(`Warning: ${printable(text)}\n`);
}
