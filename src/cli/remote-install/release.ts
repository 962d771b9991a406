/** Chooses the release for another machine: a file that was named, a download, or this program itself. */
import { existsSync } from 'node:fs';
import { basename, dirname, join, resolve } from 'node:path';
import { buildOf, OWN_ROOT, PARTS } from '../../installation/program.js';
import { runOrThrow, systemCommand } from '../../platform/host/command.js';
import { packageVersion } from '../../platform/host/package-version.js';
import type { CliContext } from '../context.js';
import { CliError } from '../failure.js';
import { openRelease, OWN_ARCH } from '../release-archives.js';

const archOf = (file: string) => /-linux-(amd64|arm64)\.tar\.gz$/.exec(file)?.[1];

/** Resolves with the path of an archive. @param folder takes what is downloaded or packed. */
export async function releaseFor(
  arch: string,
  named: readonly string[],
  folder: string,
  context: CliContext,
): Promise<string> {
  if (named.length > 0) {
    const chosen = named.find((one) => archOf(one) === arch) ?? named.find((one) => archOf(one) === undefined);
    if (chosen === undefined) throw new CliError(`the machine needs a release for ${arch}, and --release names none`);
    return (await openRelease(chosen, folder, context, arch)).file;
  }
  if (context.env['SKEIN_URL']) return (await openRelease(packageVersion(), folder, context, arch)).file;
  await buildOf(OWN_ROOT).catch((cause: Error) => {
    throw new CliError(cause.message, 1, { cause });
  });
  // The rest of the program runs on any CPU, with the Node.js of the machine.
  const hasNode = process.platform === 'linux' && arch === OWN_ARCH && existsSync(join(OWN_ROOT, 'bin/node'));
  const root = resolve(OWN_ROOT);
  const parts = [...PARTS, ...(hasNode ? ['bin/node'] : [])].filter((part) => existsSync(join(root, part)));
  const file = join(folder, 'own.tar.gz');
  const members = parts.map((part) => `${basename(root)}/${part}`);
  await runOrThrow(systemCommand, 'tar', ['-czhf', file, '-C', dirname(root), ...members], { timeoutMs: 600_000 });
  return file;
}
