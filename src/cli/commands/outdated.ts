/** `skein outdated`: the services whose tags name another image than the one that they run. */
import { Option, type Command } from 'commander';
import { isAlreadyExists } from '../../api/errors.js';
import { CONFIGMAPS } from '../../api/resource.js';
import { objectName } from '../../api/skein/compose-names.js';
import { ALERTS_KEY, hasMoved, NEWS, OUTDATED_PATH, shortDigest, type TagState } from '../../api/skein/image-news.js';
import { counted } from '../../api/problems/text.js';
import { connect } from '../connection.js';
import type { CliContext } from '../context.js';
import { SilentExit, UsageError } from '../failure.js';
import { columns } from '../printers/columns.js';
import { jsonText } from '../printers/documents.js';
import { printable } from '../printers/printable.js';
import { addScopeOptions, readInScope, type ScopeFlags } from '../project-scope.js';

interface Flags extends ScopeFlags {
  readonly alerts?: 'on' | 'off';
  readonly output?: 'json';
}

async function setAlerts(flags: Flags, context: CliContext): Promise<void> {
  if (flags.namespace ?? flags.projectName)
    throw new UsageError('--alerts is for the whole cluster; for one service, write x-skein: {update: notify}');
  const { client } = await connect(flags, context);
  await client.create(CONFIGMAPS, { metadata: NEWS }).catch((error: unknown) => {
    if (!isAlreadyExists(error)) throw error;
  });
  await client.patch(CONFIGMAPS, NEWS.namespace, NEWS.name, 'merge', { data: { [ALERTS_KEY]: flags.alerts } });
  context.stdout.write(
    flags.alerts === 'on'
      ? 'The tags of all projects are checked every day. One that has moved is a problem, with an alert.\n'
      : 'Only the tags of services with x-skein.update are checked.\n',
  );
}

async function list(flags: Flags, context: CliContext): Promise<void> {
  const { items } = await readInScope<{ items: TagState[] }>(OUTDATED_PATH, {}, flags, context);
  const [moved, unknown] = [items.filter(hasMoved), items.filter(({ failure }) => failure !== undefined)];
  const nameOf = ({ namespace, project }: TagState) =>
    namespace === objectName(project) ? project : `${project} (${namespace})`;
  const rows = moved.map((one) => [
    nameOf(one),
    one.service,
    one.reference,
    shortDigest(one.deployed),
    shortDigest(one.latest ?? ''),
    one.update ?? '-',
  ]);
  if (flags.output) context.stdout.write(jsonText({ items }));
  else if (rows.length === 0)
    context.stdout.write(`No tag has moved (${counted(items.length - unknown.length, 'service')} checked).\n`);
  else
    context.stdout.write(
      `${columns([['PROJECT', 'SERVICE', 'IMAGE', 'DEPLOYED', 'LATEST', 'UPDATE'], ...rows])}Deploy them with skein update -p PROJECT.\n`,
    );
  for (const one of unknown)
    context.stderr.write(`${printable(`Warning: ${nameOf(one)}/${one.service} was not checked: ${one.failure}`)}\n`);
  if (unknown.length > 0) throw new SilentExit(1);
}

export function configure(command: Command, context: CliContext): void {
  addScopeOptions(command)
    .description(
      'Ask the registries which tags name another image than the one that is deployed, for all Compose projects. ' +
        'Nothing is pulled. It exits with 1 if a registry did not answer.',
    )
    .addOption(
      new Option('--alerts <state>', 'Check every day, and report a moved tag as a problem').choices(['on', 'off']),
    )
    .addOption(
      new Option('-o, --output <format>', 'Print every service, also those that are current').choices(['json']),
    )
    .action((flags: Flags) => (flags.alerts ? setAlerts(flags, context) : list(flags, context)));
}
