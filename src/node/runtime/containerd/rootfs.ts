/**
 * Finds files in an image's root file system from the host. Symbolic links are resolved as in the container, so none
 * leads out of it.
 */
import type { Stats } from 'node:fs';
import { lstat, readlink } from 'node:fs/promises';
import type { FileSystemMount } from './api.js';

/** The same limit as the kernel's. */
const MAX_LINKS = 40;
/** Path components that one lookup may visit: each costs a system call per layer. */
const MAX_STEPS = 256;

export interface Found {
  /** The path on the host, in the topmost layer that has it. No component inside the layer is a symbolic link. */
  readonly path: string;
  readonly stats: Stats;
}

/** The directories that a snapshot's mounts stack, the topmost first. */
export function layersOf(mounts: readonly FileSystemMount[]): string[] {
  return mounts.flatMap(({ type, source, options }) => {
    if (type !== 'overlay') return [source];
    const named = (name: string) => options.find((option) => option.startsWith(`${name}=`))?.slice(name.length + 1);
    return [named('upperdir') ?? [], named('lowerdir')?.split(':') ?? []].flat();
  });
}

/**
 * Nothing may write to the layers meanwhile. Opaque directories are not recognized: what they hide in lower layers is
 * found.
 */
export async function findInRootfs(layers: readonly string[], path: string): Promise<Found | undefined> {
  const todo = path.split('/');
  /** For each directory from the root down to the current one: the layers' directories that make it up. */
  const stack: (readonly string[])[] = [layers];
  let links = 0;
  for (let steps = 0; steps < MAX_STEPS; steps++) {
    const name = todo.shift();
    const current = stack.at(-1) ?? [];
    if (name === undefined) return (await entriesOf(current, '.'))[0];
    if (name === '..' && stack.length > 1) stack.pop();
    if (name === '' || name === '.' || name === '..') continue;
    const entries = await entriesOf(current, name);
    const [top] = entries;
    if (top?.stats.isSymbolicLink()) {
      if (++links > MAX_LINKS) return undefined;
      const target = await readlink(top.path);
      if (target.startsWith('/')) stack.length = 1;
      todo.unshift(...target.split('/'));
    } else if (top?.stats.isDirectory()) stack.push(entries.map((entry) => entry.path));
    else return todo.length === 0 ? top : undefined;
  }
  return undefined;
}

/** What overlayfs shows of a name: directories merge down to the first layer that has something else there. */
async function entriesOf(directories: readonly string[], name: string): Promise<Found[]> {
  const entries: Found[] = [];
  for (const directory of directories) {
    const path = `${directory}/${name}`;
    const stats = await lstat(path).catch(() => undefined);
    if (!stats) continue;
    if (!stats.isDirectory()) return entries.length > 0 ? entries : [{ path, stats }];
    entries.push({ path, stats });
  }
  return entries;
}
