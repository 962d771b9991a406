/** This machine's side of `skein cp`. An archive comes from a container, so none of its names or links is trusted. */
import { createReadStream, createWriteStream, lstatSync, readdirSync, readlinkSync } from 'node:fs';
import { chmod, link, lstat, mkdir, rename, rm, symlink, utimes } from 'node:fs/promises';
import { dirname, join, posix } from 'node:path';
import { PassThrough, type Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { extract, type Header } from 'tar-stream';
import type { TarEntry } from '../../../base/tar.js';
import { CliError } from '../../failure.js';
import { printable } from '../../printers/printable.js';

/** `path` under the name `name`; with an empty name, only what is in it. Sockets, pipes and devices are left out. */
export function* entriesAt(path: string, name: string, keepsOwners: boolean): Generator<TarEntry> {
  const stats = lstatSync(path);
  const mode = process.platform === 'win32' ? 0o755 : stats.mode & 0o7777;
  const header = { name, mode, mtime: stats.mtime, ...(keepsOwners && { uid: stats.uid, gid: stats.gid }) };
  if (stats.isDirectory()) {
    if (name) yield { ...header, type: 'directory' };
    for (const base of readdirSync(path).sort())
      yield* entriesAt(join(path, base), posix.join(name, base), keepsOwners);
  } else if (stats.isSymbolicLink()) yield { ...header, type: 'symlink', linkname: readlinkSync(path) };
  else if (stats.isFile()) yield { ...header, content: { size: stats.size, open: () => createReadStream(path) } };
}

const statsOf = (path: string) =>
  lstat(path).catch((error: NodeJS.ErrnoException) => (error.code === 'ENOENT' ? undefined : Promise.reject(error)));

/** The place of an entry. It is refused unless it lies below `top` in the archive, and behind no link on the disk. */
async function placeOf(name: string, top: string, target: string): Promise<string> {
  const parts = name.split('/').filter((part) => part !== '' && part !== '.');
  const refusal = new CliError(`the container sent ${printable(name)}, which lies outside what was asked for`);
  if (top !== '.' && parts.shift() !== top) throw refusal;
  let path = target;
  for (const part of parts) {
    const isPlain = part !== '..' && (process.platform !== 'win32' || !/[\\:]/.test(part));
    if (!isPlain || !(await statsOf(path))?.isDirectory()) throw refusal;
    path = join(path, part);
  }
  return path;
}

async function write(header: Header, content: Readable, path: string, linked: () => Promise<string>) {
  const { type, mode, mtime, linkname } = header;
  const present = await statsOf(path);
  if (present && present.isDirectory() !== (type === 'directory'))
    throw new CliError(`${printable(path)} exists, and is ${present.isDirectory() ? 'a' : 'no'} directory`);
  if (type === 'directory') return present ? undefined : mkdir(path, { mode: (mode & 0o777) | 0o700 });
  // A file is replaced only by a whole one.
  const next = join(dirname(path), `.skein-cp-${process.pid}`);
  try {
    if (type === 'symlink') await symlink(linkname ?? '', next);
    else if (type === 'link') await link(await linked(), next);
    else {
      await pipeline(content, createWriteStream(next, { flags: 'wx', mode: 0o600 }));
      await chmod(next, mode & 0o777);
      await utimes(next, mtime, mtime);
    }
    await rename(next, path);
  } finally {
    await rm(next, { force: true });
  }
}

/** Writes the archive's entry `top`, with all below it, as `target`. Devices and pipes are left out. */
export async function unpack(archive: Readable, top: string, target: string): Promise<void> {
  const entries = extract();
  const feeding = pipeline(archive, entries);
  // An entry that is being read does not notice that its archive has broken off.
  let current: PassThrough | undefined;
  feeding.catch((error: unknown) => current?.destroy(error as Error));
  for await (const entry of entries) {
    const { header } = entry;
    current = new PassThrough().on('error', () => undefined);
    entry.on('error', () => undefined).pipe(current);
    const linked = async () => {
      const path = await placeOf(header.linkname ?? '', top, target);
      if ((await statsOf(path))?.isFile()) return path;
      throw new CliError(`the container sent ${printable(header.name)} as a hard link to no file`);
    };
    if (['file', 'directory', 'symlink', 'link'].includes(header.type ?? ''))
      await write(header, current, await placeOf(header.name, top, target), linked);
    current.resume();
  }
  await feeding;
}
