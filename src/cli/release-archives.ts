/** Finds the archive of a release: a file, or a download that is checked against its SHA256SUMS. */
import { existsSync } from 'node:fs';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { sumOf } from '../installation/program.js';
import type { CliContext } from './context.js';
import { CliError, UsageError } from './failure.js';
import { progress } from './service.js';

export interface Archive {
  readonly file: string;
  readonly hash: string;
}

export const OWN_ARCH: string = process.arch === 'arm64' ? 'arm64' : 'amd64';

/** A file as it is; a version from the folder of releases that SKEIN_URL names. */
export async function openRelease(
  release: string,
  folder: string,
  context: CliContext,
  arch = OWN_ARCH,
): Promise<Archive> {
  if (existsSync(release)) return { file: release, hash: await sumOf(release) };
  if (!/^v?\d+\.\d+\.\d[-.\w]*$/.test(release))
    throw new UsageError(`there is no file ${release}, and it is no version such as 1.2.3`);
  const base = context.env['SKEIN_URL'];
  if (!base)
    throw new UsageError(`set SKEIN_URL to the folder that has the releases, or name the archive of ${release}`);
  const name = `skein-${release.replace(/^v/, '')}-linux-${arch}.tar.gz`;
  progress(context)(`fetching ${name}`);
  const sums = (await download(`${base.replace(/\/$/, '')}/SHA256SUMS`)).toString();
  const hash = sums
    .split('\n')
    .find((line) => line.endsWith(`  ${name}`))
    ?.split(' ')[0];
  if (hash === undefined) throw new CliError(`${base} has no ${name}`);
  const file = join(folder, name);
  await writeFile(file, await download(`${base.replace(/\/$/, '')}/${name}`));
  if ((await sumOf(file)) !== hash) throw new CliError(`${name} did not arrive whole: try again`);
  return { file, hash };
}

async function download(url: string): Promise<Buffer> {
  if (url.startsWith('file://')) return readFile(new URL(url));
  const answer = await fetch(url).catch((cause: Error) => {
    throw new CliError(
      `cannot fetch ${url}: ${cause.cause instanceof Error ? cause.cause.message : cause.message}`,
      1,
      { cause },
    );
  });
  if (!answer.ok) throw new CliError(`cannot fetch ${url}: ${answer.status} ${answer.statusText}`);
  return Buffer.from(await answer.arrayBuffer());
}
