/** `skein kubeconfig`: prints what kubectl needs, made by the agent on this machine. */
import { existsSync, lchownSync, statSync, writeFileSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import type { Command } from 'commander';
import { parseDocument, visit } from 'yaml';
import { readTextFile } from '../../base/text.js';
import { ADMIN_KUBECONFIG, dataDirOf, DEFAULT_DATA_DIR, forbiddenText } from '../connection.js';
import type { CliContext } from '../context.js';
import { CliError, systemText, UsageError } from '../failure.js';
import { changeKubeconfig, kubeconfigText, type Content } from '../kubeconfig-file.js';
import { withAdministrator } from '../kubeconfig-merge.js';

interface Flags {
  readonly server?: string;
  readonly dataDir?: string;
  readonly output?: string;
  readonly name?: string;
}

export function configure(command: Command, context: CliContext): void {
  command
    .description('Print the kubeconfig of the administrator, with certificates inline.')
    .option('--server <url>', 'Server URL to write into it, such as https://10.0.0.1:6443, for use on another machine')
    .option(
      '--data-dir <dir>',
      `Data directory of the agent on this machine (default: ${DEFAULT_DATA_DIR}; SKEIN_DATA_DIR)`,
    )
    .option('--name <name>', "Name of the context, such as staging (default: the cluster's name)")
    .option(
      '-o, --output <file>',
      'Merge it into this file, readable by its owner only, and make it the current context',
    )
    .action(async (flags: Flags) => {
      const file = join(dataDirOf(flags, context), ADMIN_KUBECONFIG);
      let text: string;
      try {
        text = readTextFile(file);
      } catch (cause) {
        const { code } = cause as NodeJS.ErrnoException;
        const why = code === 'EACCES' ? forbiddenText(file) : `cannot read the kubeconfig: ${systemText(cause)}`;
        const hasNoAgent = code === 'ENOENT' && flags.dataDir === undefined;
        const remedy = hasNoAgent ? '\nRun this on a peer. From here, `skein access grant` makes a kubeconfig.' : '';
        throw new CliError(why + remedy, 1, { cause });
      }
      if (flags.name?.trim() === '') throw new UsageError('--name must not be empty');
      await deliver(flags.server === undefined ? text : withServer(text, flags.server), flags, context);
    });
}

async function deliver(text: string, { output, name }: Flags, context: CliContext): Promise<void> {
  const admin = parseDocument(text).toJS() as Content;
  const alone = () => (name === undefined ? text : kubeconfigText(withAdministrator({}, admin, name)));
  if (output === undefined) return void context.stdout.write(alone());
  if (isStream(output)) return writeFileSync(output, alone());
  await mergeInto(output, (content) => withAdministrator(content, admin, name), context);
  context.stdout.write(`The current context of ${output} is now "${name ?? String(admin['current-context'])}".\n`);
}

/** Such as /dev/stdout, which has nothing to merge with. */
function isStream(file: string): boolean {
  const stats = existsSync(file) ? statSync(file) : undefined;
  return resolve(file) === '/dev/stdout' || (stats !== undefined && (stats.isCharacterDevice() || stats.isFIFO()));
}

/**
 * Anyone who can read the kubeconfig is the cluster's administrator. What sudo creates in a directory of the user who
 * ran it belongs to that user, whose kubectl could not read it otherwise.
 */
async function mergeInto(file: string, change: (content: Content) => Content, { env }: CliContext): Promise<void> {
  const created: string[] = [];
  let existing = resolve(file);
  for (; !existsSync(existing); existing = dirname(existing)) created.push(existing);
  await changeKubeconfig(file, change);
  const { uid, gid } = statSync(existing);
  if (process.geteuid?.() === 0 && env['SUDO_UID'] === String(uid))
    for (const path of created) lchownSync(path, uid, gid);
}

/** The same file with every cluster at another address; everything else stays as it is. */
export function withServer(text: string, server: string): string {
  if (!URL.canParse(server) || !/^https?:$/.test(new URL(server).protocol)) {
    throw new UsageError(`--server: "${server}" is not a URL such as https://10.0.0.1:6443`);
  }
  const document = parseDocument(text);
  const clusters = document.get('clusters');
  visit(clusters as Parameters<typeof visit>[0], {
    Pair(_, pair) {
      if ((pair.key as { value?: unknown } | null)?.value === 'server') pair.value = document.createNode(server);
    },
  });
  return document.toString({ lineWidth: 0 });
}
