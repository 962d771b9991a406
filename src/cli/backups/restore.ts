/** `skein backup restore`: a claim or a namespace, into the running cluster. */
import type { Command } from 'commander';
import { restoringText } from '../../api/backups/catalog.js';
import { BACKUPRESTORES, isFinished } from '../../api/backups/resources.js';
import { restoreRequest } from '../../api/backups/restore-request.js';
import { dns1123Label, dns1123Subdomain } from '../../api/names.js';
import { addConnectionOptions, connect, type ConnectionFlags } from '../connection.js';
import type { CliContext } from '../context.js';
import { CliError, UsageError } from '../failure.js';
import { printable } from '../printers/printable.js';
import { follow, scheduleNamed } from './schedules.js';

interface Flags extends ConnectionFlags {
  readonly as?: string;
  readonly replace?: boolean;
  readonly allowDataLoss?: boolean;
  readonly backup?: string;
  readonly schedule?: string;
  readonly wait: boolean;
}

export function configureRestore(command: Command, context: CliContext): void {
  command
    .summary('Restore a namespace or a claim from an off-site backup')
    .description(
      'Restore a namespace or one claim into the running cluster. Objects that exist are left as they are, and so is their data without --replace. `skein restore` restores a whole cluster.',
    )
    .argument('<namespace[/claim]>', 'What to restore')
    .option('--as <namespace[/claim]>', 'Restore it under this name')
    .option(
      '--replace',
      "Replace only the data: unpack it beside today's, stop the workloads, put today's data in the trash, and start them again",
    )
    .option(
      '--allow-data-loss',
      "With --replace: if there is no room for both, erase today's data once the backup has been verified",
    )
    .option('--backup <id>', 'Backup to restore from (default: the newest that has all of it)')
    .option('--schedule <name>', 'Schedule whose target is read (default: the only one)')
    .option('--no-wait', 'Do not wait for the data');
  addConnectionOptions(command).action((what: string, flags: Flags) => restore(what, flags, context));
}

function placeOf(text: string): { readonly namespace: string; readonly claim: string | undefined } {
  const [namespace = '', claim, ...more] = text.split('/');
  const errors = [...dns1123Label(namespace), ...(claim === undefined ? [] : dns1123Subdomain(claim))];
  if (errors.length + more.length > 0) throw new UsageError(`expected NAMESPACE or NAMESPACE/CLAIM, not ${text}`);
  return { namespace, claim };
}

async function restore(what: string, flags: Flags, context: CliContext): Promise<void> {
  if (flags.replace && flags.as !== undefined) throw new UsageError('give --replace or --as, not both');
  if (flags.allowDataLoss && !flags.replace) throw new UsageError('--allow-data-loss needs --replace');
  const from = placeOf(what);
  const to = placeOf(flags.as ?? what);
  if ((from.claim === undefined) !== (to.claim === undefined))
    throw new UsageError(`--as takes ${from.claim === undefined ? 'a NAMESPACE' : 'NAMESPACE/CLAIM'} here`);
  const { client } = await connect(flags, context);
  const { spec } = await scheduleNamed(client, flags.schedule);
  const wanted = {
    target: spec.target,
    namespace: from.namespace,
    toNamespace: to.namespace,
    ...(from.claim && to.claim ? { claim: from.claim, toClaim: to.claim } : {}),
    ...(flags.backup === undefined ? {} : { backup: flags.backup }),
  };
  const created = await client.create(
    BACKUPRESTORES,
    restoreRequest(wanted, flags.replace === true, flags.allowDataLoss),
  );
  context.stdout.write(`restore "${created.metadata.name}" created\n`);
  if (!flags.wait) return;
  const said = new Set<string>();
  const sayOnce = (stream: CliContext['stdout'], text: string) => {
    if (!said.has(text)) stream.write(`${printable(text)}\n`);
    said.add(text);
  };
  const status = await follow(client, context, BACKUPRESTORES, created, (current) => {
    const { phase, backup, message, warnings = [] } = current.status ?? {};
    if (backup !== undefined) sayOnce(context.stdout, restoringText(backup));
    for (const warning of warnings) sayOnce(context.stderr, `Warning: ${warning}`);
    if (phase !== 'Failed' && message !== undefined) sayOnce(context.stdout, message);
    return isFinished(current) ? current.status : undefined;
  });
  if (status.objectsSince !== undefined && status.replaced?.claims.length && !flags.allowDataLoss)
    context.stdout.write(`\`skein volume trash list\` shows the data that the claims had before\n`);
  if (status.phase === 'Failed') throw new CliError(printable(status.message ?? 'the restore failed'));
}
