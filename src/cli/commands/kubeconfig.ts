/** `skein kubeconfig`: prints what kubectl needs, made by the agent on this machine. */
import { chmodSync, existsSync, lchownSync, statSync, writeFileSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import type { Command } from 'commander';
import { parseDocument, visit } from 'yaml';
import { makeDirectories } from '../../base/directories.js';
import { readTextFile } from '../../base/text.js';
import { ADMIN_KUBECONFIG, dataDirOf, DEFAULT_DATA_DIR, forbiddenText } from '../connection.js';
import type { CliContext } from '../context.js';
import { CliError, systemText, UsageError } from '../failure.js';

interface Flags {
  readonly server?: string;
  readonly dataDir?: string;
  readonly output?: string;
}

export function configure(command: Command, context: CliContext): void {
  command
    .description('Print the kubeconfig of the administrator, with certificates inline.')
    .option('--server <url>', 'Server URL to write into it, such as https://10.0.0.1:6443, for use on another machine')
    .option(
      '--data-dir <dir>',
      `Data directory of the agent on this machine (default: ${DEFAULT_DATA_DIR}; SKEIN_DATA_DIR)`,
    )
    .option('-o, --output <file>', 'Write it to this file, readable by its owner only')
    .action(async (flags: Flags) => {
      const file = join(dataDirOf(flags, context), ADMIN_KUBECONFIG);
      let text: string;
      try {
        text = readTextFile(file);
      } catch (cause) {
        const isClosed = (cause as NodeJS.ErrnoException).code === 'EACCES';
        const why = isClosed ? forbiddenText(file) : `cannot read the kubeconfig: ${systemText(cause)}`;
        throw new CliError(why, 1, { cause });
      }
      const kubeconfig = flags.server === undefined ? text : withServer(text, flags.server);
      if (flags.output === undefined) context.stdout.write(kubeconfig);
      else await writePrivate(flags.output, kubeconfig, context);
    });
}

/**
 * Anyone who can read the kubeconfig is the cluster's administrator. What sudo creates in a directory of the user who
 * ran it belongs to that user, whose kubectl could not read it otherwise.
 */
async function writePrivate(file: string, text: string, { env }: CliContext): Promise<void> {
  try {
    const created: string[] = [];
    let existing = resolve(file);
    for (; !existsSync(existing); existing = dirname(existing)) created.push(existing);
    await makeDirectories(dirname(file), 0o700);
    writeFileSync(file, text, { mode: 0o600 });
    // An existing file would otherwise keep its mode.
    chmodSync(file, 0o600);
    const { uid, gid } = statSync(existing);
    if (process.geteuid?.() === 0 && env['SUDO_UID'] === String(uid))
      for (const path of created) lchownSync(path, uid, gid);
  } catch (cause) {
    throw new CliError(`cannot write the kubeconfig: ${systemText(cause)}`, 1, { cause });
  }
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
