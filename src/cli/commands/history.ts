/** `skein history`: a project's versions, or who changed an object, as far as the queried peer's history goes. */
import { Option, type Command } from 'commander';
import { addConnectionOptions } from '../connection.js';
import type { CliContext } from '../context.js';
import { columns } from '../printers/columns.js';
import { fieldLine, type ShownField } from '../../base/field-changes.js';
import { jsonText } from '../printers/documents.js';
import { pastOf } from '../object-history.js';
import { addProjectOptions, type ProjectFlags } from '../compose/project-flags.js';

/** What `GET /skein/v1/history/…` answers. */
interface History {
  readonly reachesBackTo: { readonly revision: number; readonly time: string };
  readonly changes: readonly {
    readonly revision: number;
    readonly time: string;
    readonly kind: 'created' | 'changed' | 'deleted';
    readonly by: string;
    readonly fields: readonly ShownField[];
  }[];
}

type Flags = ProjectFlags & { readonly output?: 'json' };

export function configure(command: Command, context: CliContext): void {
  addConnectionOptions(addProjectOptions(command))
    .description(
      'Show the versions of a Compose project. With an object, show who changed which of its fields, and when: `skein history deploy/web`.',
    )
    .argument('[type-and-name...]', 'One object: deploy/web, or deploy web')
    .addOption(new Option('-o, --output <format>', 'Output format').choices(['json']))
    .action(async (args: string[], flags: Flags) => {
      if (args.length === 0) return (await import('../compose/versions.js')).showVersions(flags, context);
      const history = await pastOf<History>(args, flags, context, {});
      context.stdout.write(flags.output === 'json' ? jsonText(history) : text(history));
    });
}

function text({ reachesBackTo, changes }: History): string {
  const rows = changes.flatMap(({ revision, time, kind, by, fields }) => {
    const lines = kind === 'changed' ? fields.map(fieldLine) : [kind];
    const [first = 'bookkeeping fields only', ...more] = lines;
    return [[String(revision), time, by || '-', first], ...more.map((line) => ['', '', '', line])];
  });
  const { revision, time } = reachesBackTo;
  const since = changes[0]?.kind === 'created' ? '' : `Nothing is known from before revision ${revision} (${time}).\n`;
  return (rows.length > 0 ? columns([['REVISION', 'TIME', 'BY', 'CHANGE'], ...rows]) : '') + since;
}
