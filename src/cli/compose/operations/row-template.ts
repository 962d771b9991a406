/** `ps --format`: the part of Docker's templates that prints fields. Pure. */
import { UsageError } from '../../failure.js';
import { columns } from '../../printers/columns.js';
import { printable } from '../../printers/printable.js';
import type { ContainerRow } from './containers.js';

const FIELDS = [
  'ID',
  'Name',
  'Project',
  'Service',
  'Image',
  'State',
  'Status',
  'Health',
  'ExitCode',
  'Node',
  'Ports',
  'Publishers',
] as const;

type Part = string | { readonly field: keyof ContainerRow | undefined; readonly isJson: boolean };

function partOf(action: string): Part {
  const words = action.trim().split(/\s+/);
  const isJson = words[0] === 'json';
  const [path, ...rest] = words.slice(isJson ? 1 : 0);
  const field = FIELDS.find((one) => `.${one}` === (path === '.Names' ? '.Name' : path));
  if (rest.length === 0 && (field !== undefined || (isJson && path === '.'))) return { field, isJson };
  throw new UsageError(`--format: {{${printable(action)}}} is not {{json .}} or a field: .${FIELDS.join(', .')}`);
}

/** Throws for a template that it cannot print, whether or not there are rows. */
export function rowPrinter(format: string): (rows: readonly ContainerRow[]) => string {
  const isTable = format.startsWith('table ');
  const written = (isTable ? format.slice('table '.length).trim() : format)
    .replaceAll('\\t', '\t')
    .replaceAll('\\n', '\n');
  const [first = '', ...others] = written.split('{{');
  if (others.length === 0) throw new UsageError("--format takes table, json, or a template such as '{{.Name}}'");
  const parts: Part[] = [
    first,
    ...others.flatMap((text) => {
      const end = text.indexOf('}}');
      if (end < 0) throw new UsageError('--format: a {{ is not closed');
      return [partOf(text.slice(0, end)), text.slice(end + 2)];
    }),
  ];
  const lineOf = (textOf: (part: Exclude<Part, string>) => string) =>
    parts.map((part) => (typeof part === 'string' ? part : textOf(part))).join('');
  return (rows) => {
    const lines = rows.map((row) =>
      lineOf(({ field, isJson }) => {
        const value = field ? row[field] : row;
        return isJson || typeof value !== 'string' ? JSON.stringify(value) : printable(value);
      }),
    );
    if (!isTable) return lines.map((line) => `${line}\n`).join('');
    return columns([lineOf(({ field }) => field?.toUpperCase() ?? ''), ...lines].map((line) => line.split('\t')));
  };
}
