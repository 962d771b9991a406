/** `skein restore`: a backup becomes the data directory of a new cluster's first agent. */
import type { Command } from 'commander';
import { restoreWarning } from '../../api/backups/catalog.js';
import { unsavedText } from '../../api/backups/summary.js';
import { dns1123Subdomain } from '../../api/names.js';
import { someOf } from '../../api/problems/text.js';
import type { Restored } from '../../admin/offline/restore.js';
import { systemRandom } from '../../base/random.js';
import { launchedCommand } from '../../platform/host/launcher.js';
import { earlierPassphrase } from '../backups/passphrase.js';
import { addTargetOptions, targetOf, URL_FORMS, wholeNumber, type TargetFlags } from '../backups/target-flags.js';
import { dataDirOf, DEFAULT_DATA_DIR } from '../connection.js';
import type { CliContext } from '../context.js';
import { CliError, systemText, UsageError } from '../failure.js';
import { movesOf } from '../moved-volumes.js';
import { printable } from '../printers/printable.js';

interface Flags extends TargetFlags {
  readonly dataDir?: string;
  readonly replace?: boolean;
  readonly from?: string;
  readonly backup?: string;
  readonly nodes?: number;
  readonly move?: readonly string[];
}

/** Failures that say all there is to say. */
const PLAIN = ['ERR_BACKUP_UNREADABLE', 'ERR_NOT_EMPTY', 'ERR_DISK_UNAVAILABLE'];

export function configure(command: Command, context: CliContext): void {
  command
    .description(
      'Restore a backup into a data directory. The next agent started on it creates a new cluster with what the backup ' +
        'holds; the other machines join it with empty data directories.',
    )
    .argument('[file]', 'What `skein backup -o` saved')
    .option('--data-dir <dir>', `Data directory to create (default: ${DEFAULT_DATA_DIR}; SKEIN_DATA_DIR)`)
    .option('--passphrase-file <file>', 'File with the passphrase of an encrypted backup')
    .option('--replace', 'Move the existing cluster data to a subdirectory first')
    .option('--from <url>', `Restore an off-site backup, with its volumes and images: ${URL_FORMS}`)
    .option('--backup <id>', 'With --from: the backup (default: the newest complete one)')
    .option(
      '--nodes <n>',
      'With --from: place no volume before this many nodes are ready (default: 1)',
      wholeNumber('--nodes'),
    )
    .option(
      '--move <old=new>',
      'With --from: a machine of another name gets the paths and workloads that were tied to this one; repeatable',
      (text: string, texts: readonly string[] | undefined) => [...(texts ?? []), text],
    );
  addTargetOptions(command).action(async (file: string | undefined, flags: Flags) => {
    try {
      if (flags.from !== undefined && file === undefined) await restoreTarget(flags.from, flags, context);
      else if (flags.from === undefined && file !== undefined) await restoreFile(file, flags, context);
      else throw new UsageError('name either a file or, with --from, a target');
    } catch (cause) {
      if (cause instanceof CliError) throw cause;
      const { code = '', message } = cause as NodeJS.ErrnoException;
      throw new CliError(PLAIN.includes(code) ? message : `cannot restore: ${systemText(cause)}`, 1, { cause });
    }
  });
}

async function restoreFile(file: string, flags: Flags, context: CliContext): Promise<void> {
  if (flags.backup !== undefined || flags.nodes !== undefined) throw new UsageError('--backup and --nodes need --from');
  if (flags.move) throw new UsageError('--move needs --from');
  const dataDir = dataDirOf(flags, context);
  const { isEncrypted, membersOf } = await import('../../admin/offline/backup-bundle.js');
  const passphrase = (await isEncrypted(file)) ? await earlierPassphrase(flags.passphraseFile, context) : undefined;
  const { restore } = await import('../../admin/offline/restore.js');
  const options = { replace: flags.replace ?? false, ...(passphrase === undefined ? {} : { passphrase }) };
  tell(await restore(file, dataDir, options), dataDir, context);
  if (((await membersOf(file, passphrase)) ?? []).length > 1)
    context.stdout.write(
      `when its machines have joined, \`skein volume load ${file}\` fills the volumes that are lost\n`,
    );
}

async function restoreTarget(url: string, flags: Flags, context: CliContext): Promise<void> {
  const dataDir = dataDirOf(flags, context);
  const moves = movesOf(flags.move ?? []);
  const invalid = [...moves].flat().find((name) => dns1123Subdomain(name).length > 0);
  if (invalid !== undefined) throw new UsageError(`--move: ${printable(invalid)} is not the name of a node`);
  const access = targetOf(url, flags, context);
  const { restoreFromTarget } = await import('../../features/backups/restore-from-target.js');
  const { replace = false, backup, nodes: minNodes = 1 } = flags;
  const deps = { command: launchedCommand, clock: context.clock, random: systemRandom };
  const restored = await restoreFromTarget(deps, access, { dataDir, replace, backup, minNodes, moves });
  const { manifest, objects, passedOver } = restored;
  const say = (text: string) => context.stdout.write(`${printable(text)}\n`);
  const warn = (text: string) => context.stderr.write(`Warning: ${printable(text)}\n`);
  say(`backup ${manifest.id} of cluster ${manifest.cluster}`);
  tell(restored, dataDir, context);
  const when = minNodes > 1 ? `when ${minNodes} nodes are ready` : 'when it runs';
  if (objects.claims.length > 0)
    say(`volumes to restore ${when}: ${objects.claims.length}; \`skein status\` shows the progress`);
  for (const { namespace, path, node } of objects.workloads.paths)
    say(`path ${path} of ${namespace} is restored when a machine named ${node} is ready; its workloads wait for that`);
  if (objects.workloads.paths.length > 0 && moves.size === 0)
    say('if such a machine will have another name, restore again with --replace --move OLD=NEW');
  for (const name of objects.schedules)
    say(`backups are suspended until you run \`skein backup schedule ${name} --resume\``);
  const machines = new Set(objects.claims.map(({ node }) => node)).size;
  if (flags.nodes === undefined && machines > 1)
    warn(
      `the volumes were on ${machines} machines and may all go to the first; to spread them, restore again with --replace --nodes ${machines}`,
    );
  for (const { id, affected } of passedOver) {
    const where = affected.length > 0 ? `, with problems in ${someOf(affected, 5)}` : '';
    warn(`the newer backup ${id} was passed over: it is incomplete${where}`);
  }
  for (const problem of manifest.problems) warn(restoreWarning(problem));
  for (const one of manifest.unsaved ?? []) warn(`the backup does not hold ${unsavedText(one)}`);
  for (const text of objects.workloads.warnings) warn(text);
  for (const claim of objects.missing) warn(`claim ${claim} stays Pending: the backup does not have its data`);
}

function tell({ header, records, aside }: Restored, dataDir: string, { stdout }: CliContext): void {
  if (aside !== undefined) stdout.write(`what was there is in ${aside} now\n`);
  stdout.write(`${records} objects as of revision ${header.revision} restored to ${dataDir}\n`);
  const keys = header.keys
    ? 'certificates and tokens of the old cluster stay valid'
    : 'the cluster gets a new CA: kubeconfigs, tokens and certificates of the old one are no longer valid';
  stdout.write(`start an agent on it; ${keys}\n`);
}
