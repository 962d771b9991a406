/** `skein ps`: the containers of a Compose project. */
import { Option, type Command } from 'commander';
import { lostWriters, recentFailovers } from '../../api/storage/failovers.js';
import type { PersistentVolumeClaim } from '../../api/types/core-v1.js';
import { objectName } from '../../compose/translate/names.js';
import { containerRows, STATES, type ContainerRow } from '../compose/operations/containers.js';
import { openProject } from '../compose/operations/deployed.js';
import { addProjectOptions, repeated, type ProjectFlags } from '../compose/project-flags.js';
import { addConnectionOptions } from '../connection.js';
import type { CliContext } from '../context.js';
import { UsageError } from '../failure.js';
import { columns } from '../printers/columns.js';
import { printable } from '../printers/printable.js';

interface Flags extends ProjectFlags {
  readonly all?: true;
  readonly quiet?: true;
  readonly services?: true;
  readonly status?: string[];
  readonly format: 'table' | 'json';
}

export function configure(command: Command, context: CliContext): void {
  addProjectOptions(command)
    .description('List the containers of a Compose project. With -p, no file is needed.')
    .argument('[services...]', 'Only these services')
    .option('-a, --all', 'Also list containers that have exited')
    .option('--status <state>', `Only containers in this state; repeatable: ${STATES.join(', ')}`, repeated)
    .option('-q, --quiet', 'Print only the names of the pods')
    .option('--services', 'Print only the names of the services')
    .addOption(
      new Option('--format <format>', 'A table, or one JSON object in each line')
        .choices(['table', 'json'])
        .default('table'),
    );
  addConnectionOptions(command).action((services: string[], flags: Flags) => ps(services, flags, context));
}

function textOf(rows: readonly ContainerRow[], { quiet, services, format }: Flags): string {
  const lines = (texts: string[]) => Array.from(new Set(texts), (text) => `${printable(text)}\n`).join('');
  if (services) return lines(rows.map(({ Service }) => Service));
  if (quiet) return lines(rows.map(({ Name }) => Name).filter(Boolean));
  if (format === 'json') return rows.map((row) => `${JSON.stringify(row)}\n`).join('');
  const cells = rows.map(({ Name, Service, Image, Status, Node, Ports }) =>
    [Name, Service, Image.replace(/@.*/, ''), Status, Node, Ports].map((cell) => cell || '-'),
  );
  return columns([['NAME', 'SERVICE', 'IMAGE', 'STATUS', 'NODE', 'PORTS'], ...cells]);
}

async function ps(services: readonly string[], flags: Flags, context: CliContext): Promise<void> {
  const unknown = flags.status?.find((one) => !STATES.some((state) => state === one));
  if (unknown !== undefined) throw new UsageError(`--status: "${printable(unknown)}" is none of ${STATES.join(', ')}`);
  const project = await openProject(flags, context);
  const [objects, pods] = await Promise.all([project.client.running(), project.client.pods()]);
  const all = containerRows(objects, pods, context.clock.nowMs());
  const isOf = (name: string) => (row: ContainerRow) => objectName(row.Service) === objectName(name);
  await Promise.all(services.filter((name) => !all.some(isOf(name))).map((name) => project.workloads([name])));
  const rows = all
    .filter((row) => services.length === 0 || services.some((name) => isOf(name)(row)))
    .filter(({ State }) => flags.status?.includes(State) ?? (flags.all || State !== 'exited'));
  context.stdout.write(textOf(rows, flags));
  const claims = objects.filter(({ kind }) => kind === 'PersistentVolumeClaim') as PersistentVolumeClaim[];
  for (const text of [...lostWriters(claims), ...recentFailovers(claims, context.clock.nowMs())])
    context.stderr.write(`Warning: ${printable(text)}\n`);
}
