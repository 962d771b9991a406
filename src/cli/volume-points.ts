/** `skein volume points`: lists, takes and drops the points to which volumes can be rewound. */
import { Option, type Command } from 'commander';
import { CAUSE_TEXTS, pointText, type ClaimPoints, type DataOutcome } from '../api/storage/points.js';
import { bytesText } from '../base/bytes-text.js';
import { instantWarnings } from '../compose/deploy/plans/rewind-plan.js';
import { claimsIn, readPoints } from '../compose/deploy/commands/rewind.js';
import type { Session } from '../compose/deploy/session.js';
import { NoProjectError } from '../compose/problems.js';
import { addProjectOptions } from './compose/project-flags.js';
import { openSession, type SessionFlags } from './compose/session.js';
import { addConnectionOptions, connect } from './connection.js';
import type { CliContext } from './context.js';
import { shortDuration } from './duration.js';
import { CliError } from './failure.js';
import { columns } from './printers/columns.js';
import { jsonText } from './printers/documents.js';
import { printable } from './printers/printable.js';
import { confirm } from './service.js';

interface Flags extends Omit<SessionFlags, 'timeout'> {
  readonly output?: 'json';
  readonly take?: true;
  readonly drop?: true;
  readonly yes?: boolean;
}

/** Where there is no project, the namespace stands for one. */
export async function openData(flags: SessionFlags, context: CliContext) {
  try {
    return { ...(await openSession(flags, context)), isNamespace: false };
  } catch (error) {
    if (!(error instanceof CliError && error.cause instanceof NoProjectError)) throw error;
    const namespace = flags.namespace ?? (await connect(flags, context)).namespace;
    return { ...(await openSession({ ...flags, projectName: namespace, namespace }, context)), isNamespace: true };
  }
}

function table(claims: readonly ClaimPoints[], nowMs: number): string {
  const rows = claims.flatMap(({ claim, node = '', points }) =>
    points.toReversed().map(({ atMs, cause, bytes }) => {
      const size = bytes === undefined ? '<unknown>' : bytesText(bytes);
      return [claim, pointText(atMs), shortDuration(nowMs - atMs), CAUSE_TEXTS[cause], size, node];
    }),
  );
  return rows.length > 0
    ? columns([['VOLUME', 'POINT', 'AGE', 'TAKEN', 'HOLDS', 'NODE'], ...rows])
    : 'No points found.\n';
}

function fail({ failures }: Pick<DataOutcome, 'failures'>): void {
  if (failures.length > 0) throw new CliError(failures.map(printable).join('\n'));
}

async function take({ client, report }: Session, claims: readonly ClaimPoints[]): Promise<void> {
  if (claims.length === 0) throw new CliError('no volume can have a point');
  const names = claims.map(({ claim }) => claim);
  const outcome = await client.data<DataOutcome & { atMs: number }>('take', {
    claims: names,
    cause: 'manual',
    version: '',
  });
  fail(outcome);
  for (const text of instantWarnings(claims)) report.warning(`Warning: ${text}\n`);
  for (const claim of outcome.uncopied)
    report.warning(`Warning: the point of ${claim} is on one machine only so far\n`);
  report.progress(`Took the point ${pointText(outcome.atMs)} of ${names.join(', ')}.\n`);
}

export function configurePoints(command: Command, context: CliContext): void {
  addProjectOptions(command)
    .description("List the points to which a project's volumes can be rewound, with the room that only each holds")
    .argument('[volume...]', 'Only these volumes')
    .option('--take', 'Take a point now')
    .addOption(new Option('--drop', 'Erase all points, also on the copies').conflicts('take'))
    .option('-y, --yes', 'With --drop: do not ask for confirmation')
    .addOption(new Option('-o, --output <format>', 'Output format').choices(['json']));
  addConnectionOptions(command).action(async (volumes: string[], flags: Flags) => {
    const { session, isNamespace } = await openData({ ...flags, timeout: '5m' }, context);
    const { client } = session;
    const listed = await readPoints(client, !flags.take && !flags.drop);
    const claims = claimsIn(client, listed.claims, { volumes, isNamespace });
    if (flags.drop) {
      const names = claims.filter(({ node }) => node !== undefined).map(({ claim }) => claim);
      await confirm(`This erases the points of ${names.join(', ') || 'no volume'} for good.`, flags, context);
      fail(await client.data('drop', { claims: names }));
      return void context.stdout.write('The points are erased. What a rewind has replaced stays in the trash.\n');
    }
    for (const { claim, refusal } of claims)
      if (refusal !== undefined) context.stderr.write(`Warning: ${claim} gets no points: ${printable(refusal)}\n`);
    if (flags.take)
      return take(
        session,
        claims.filter(({ refusal }) => refusal === undefined),
      );
    for (const { claim, node, refusal, isUnscheduled } of claims)
      if (isUnscheduled && refusal === undefined)
        context.stderr.write(
          `${claim} gets points only before updates: node ${node} cannot pause the counting of quotas, so more could ` +
            'halt a database. To schedule them anyway, set its points to scheduled=9.\n',
        );
    context.stdout.write(flags.output === 'json' ? jsonText({ items: claims }) : table(claims, listed.nowMs));
    if (claims.some(({ isUnknown }) => isUnknown)) throw new CliError('the list is incomplete');
  });
}
