/** Builds of skein on this machine: copied whole beside each other, so that one can be gone back to. */
import { createHash } from 'node:crypto';
import { createReadStream, existsSync, lstatSync } from 'node:fs';
import { chmod, cp, lstat, mkdir, readdir, readFile, realpath, rename, rm, symlink } from 'node:fs/promises';
import { basename, dirname, join, resolve } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { fileURLToPath } from 'node:url';
import { runOrThrow, type Command } from '../platform/host/command.js';
import { BUILDS, CURRENT, HOME } from './layout.js';

/** Where this program's package.json is. */
export const OWN_ROOT = fileURLToPath(new URL('../../', import.meta.url));

export class InvalidReleaseError extends Error {
  readonly code = 'ERR_NO_PROGRAM';
}

/** Returns a name such as `1.2.3-1a2b3c4d`: the version, and a suffix that distinguishes builds of one version. */
export async function buildOf(root: string): Promise<string> {
  const id = await readFile(join(root, 'bundle/build'), 'utf8').catch(() => undefined);
  const about = await readFile(join(root, 'package.json'), 'utf8').catch(() => undefined);
  if (id === undefined || about === undefined) {
    throw new InvalidReleaseError(
      `${root} is not an installable build of skein: use a release, or the output of \`npm pack\``,
    );
  }
  return `${(JSON.parse(about) as { version: string }).version}-${id.trim()}`;
}

const PARTS = ['bundle', 'config', 'packaging', 'package.json', 'LICENSE', 'NOTICE'];

/**
 * Copies a program into its place; returns its folder. One without a Node.js of its own uses that of `fallbackNode`.
 */
export async function placeBuild(root: string, fallbackNode: string): Promise<string> {
  const build = await buildOf(root);
  const place = join(BUILDS, build);
  if (existsSync(place)) return place;
  const part = `${place}.part`;
  await rm(part, { recursive: true, force: true });
  await mkdir(join(part, 'bin'), { recursive: true });
  await chmod(part, 0o700);
  for (const name of PARTS) {
    if (existsSync(join(root, name))) await cp(join(root, name), join(part, name), { recursive: true });
  }
  await cp(join(root, 'packaging/skein'), join(part, 'bin/skein'));
  await chmod(join(part, 'bin/skein'), 0o755);
  const node = join(root, 'bin/node');
  if (existsSync(node)) await cp(await realpath(node), join(part, 'bin/node'));
  else {
    const own = await realpath(fallbackNode);
    // Another build's Node.js is copied, because it is removed with that build.
    await (own.startsWith(`${HOME}/`) ? cp : symlink)(own, join(part, 'bin/node'));
  }
  await protect(part);
  await rename(part, place);
  return place;
}

/** Lets everybody read a tree, and only its owner change it. In an archive from Windows, everybody may write. */
export async function protect(root: string): Promise<void> {
  for (const name of [...(await readdir(root, { recursive: true })), '']) {
    const stats = await lstat(join(root, name));
    if (!stats.isSymbolicLink()) await chmod(join(root, name), stats.mode & 0o100 ? 0o755 : 0o644);
  }
}

/** Whether the program has a Node.js of its own, and no link to that of its machine. */
export const shipsNode = (root: string): boolean =>
  lstatSync(join(root, 'bin/node'), { throwIfNoEntry: false })?.isFile() === true;

/** What an archive of a program holds. */
export async function partsOf(root: string, withNode: boolean): Promise<string[]> {
  await buildOf(root);
  return [...PARTS, ...(withNode ? ['bin/node'] : [])].filter((part) => existsSync(join(root, part)));
}

/** Writes an archive of a program that {@link unpack} reads. */
export async function pack(command: Command, root: string, withNode: boolean, archive: string): Promise<void> {
  const top = resolve(root);
  const members = (await partsOf(top, withNode)).map((part) => `${basename(top)}/${part}`);
  await runOrThrow(command, 'tar', ['-czhf', archive, '-C', dirname(top), ...members], { timeoutMs: 600_000 });
}

/** The header in which a peer states the SHA-256 of its program's archive. */
export const HASH_HEADER = 'skein-sha256';

export async function sumOf(archive: string): Promise<string> {
  const sum = createHash('sha256');
  await pipeline(createReadStream(archive), sum);
  return sum.digest('hex');
}

/** Unpacks an archive of a release or of `npm pack` into a folder that must not exist. */
export async function unpack(command: Command, archive: string, into: string): Promise<void> {
  await mkdir(into, { recursive: true });
  try {
    await runOrThrow(command, 'tar', ['-xzf', archive, '-C', into, '--strip-components=1', '--no-same-owner'], {
      timeoutMs: 300_000,
    });
  } catch (cause) {
    throw new InvalidReleaseError(`${archive} is not a release of skein, or it is damaged`, { cause });
  }
}

export const currentBuild = async (): Promise<string | undefined> =>
  existsSync(CURRENT) ? basename(await realpath(CURRENT)) : undefined;

/** Removes all builds except the running one and the previous one. */
export async function removeOldBuilds(keep: readonly string[]): Promise<void> {
  for (const name of await readdir(BUILDS)) {
    if (!keep.includes(name)) await rm(join(BUILDS, name), { recursive: true, force: true });
  }
}
