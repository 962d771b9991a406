/** `skein rewind`: returns the data of a project's volumes to a point, and keeps the version that is deployed. */
import { Option, type Command } from 'commander';
import { parseDuration } from '../../api/duration.js';
import { dns1123Label } from '../../api/names.js';
import { rewindCopy } from '../../compose/deploy/commands/rewind-copy.js';
import { rewind, type Wish } from '../../compose/deploy/commands/rewind.js';
import { addProjectOptions } from '../compose/project-flags.js';
import type { SessionFlags } from '../compose/session.js';
import { addConnectionOptions } from '../connection.js';
import type { CliContext } from '../context.js';
import { UsageError } from '../failure.js';
import { confirm } from '../service.js';
import { openData } from '../volume-points.js';

interface Flags extends SessionFlags {
  readonly to?: string;
  readonly undo?: true;
  readonly as?: string;
  readonly yes?: boolean;
  readonly dryRun?: true;
}

/** A time without fractions includes the points of that second. One without a zone is local. */
export function wishOf(text: string): Wish {
  const agoMs = parseDuration(text);
  if (agoMs !== undefined) return { agoMs };
  const [whole, fraction] = /^\d{4}-\d\d-\d\d[T ]\d\d:\d\d(?::\d\d(\.\d{1,3})?)?(?:Z|[+-]\d\d:\d\d)?$/.exec(text) ?? [];
  const atMs = Date.parse(whole?.replace(' ', 'T') ?? '');
  if (!Number.isNaN(atMs)) return { atMs: fraction === undefined ? atMs + 999 : atMs };
  throw new UsageError(`--to: "${text}" is neither a duration such as 20m nor a time such as 2027-01-31T12:00Z`);
}

export function configure(command: Command, context: CliContext): void {
  addProjectOptions(command)
    .description(
      "Return the data of a project's volumes to a point, and keep the version that is deployed. It says which writes it " +
        "discards, and asks. Today's data goes to the trash. With -n alone, it takes all claims of that namespace.",
    )
    .argument('[volume...]', 'Only these volumes; only what uses them is stopped')
    .option(
      '--to <time>',
      'The last point until then: a duration such as 20m, or a time as skein volume points lists it',
    )
    .addOption(new Option('--undo', 'Get back the data that the last rewind replaced').conflicts('to'))
    .option('--as <namespace>', 'Change nothing, and start a copy of the project with that data in this namespace')
    .option('--dry-run', 'Show what would be discarded, and change nothing')
    .option('--timeout <duration>', 'How long services may take to stop, and to become healthy', '5m')
    .option('-y, --yes', 'Do not ask for confirmation');
  addConnectionOptions(command).action(async (volumes: string[], flags: Flags) => {
    const to = flags.undo ? 'undo' : flags.to === undefined ? undefined : wishOf(flags.to);
    const { as, dryRun } = flags;
    if (to === undefined) throw new UsageError('name the time with --to, such as --to 20m; see skein volume points');
    if (as !== undefined && (dns1123Label(as).length > 0 || as.startsWith('kube-')))
      throw new UsageError('--as takes the name of a namespace');
    const { session, isNamespace } = await openData(flags, context);
    const request = { volumes, isNamespace, dryRun };
    if (as !== undefined) await rewindCopy(session, { ...request, to, namespace: as });
    else await rewind(session, { ...request, to, approve: (question) => confirm(question, flags, context) });
  });
}
