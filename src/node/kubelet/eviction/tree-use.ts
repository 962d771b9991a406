/** Counts the bytes or inodes of a directory tree, also when no process can be started. It follows no links. */
import { lstat, opendir } from 'node:fs/promises';
import { join } from 'node:path';
import type { Clock } from '../../../base/clock.js';
import type { Command } from '../../../platform/host/command.js';

export type Unit = 'bytes' | 'inodes';

/** A tree that takes longer has millions of files. */
const DU_TIMEOUT_MS = 60_000;
/** The agent is many times slower at this than du(1), so it stops early. */
const WALK_MS = 5_000;

/** Infinity for a tree that is too large for du(1). Without du(1), the figure of a large tree is too low. */
export async function treeUse(
  { command, clock }: { readonly command: Command; readonly clock: Clock },
  path: string,
  unit: Unit,
): Promise<number> {
  const beganMs = clock.monotonicMs();
  const args = ['-sx', unit === 'bytes' ? '-B1' : '--inodes', '--', path];
  const result = await command.run('du', args, { timeoutMs: DU_TIMEOUT_MS }).catch(() => undefined);
  // Files that vanish meanwhile make du complain; what it counted holds all the same.
  const counted = Number.parseInt(result?.stdout ?? '', 10);
  if (counted >= 0) return counted;
  if (result && clock.monotonicMs() - beganMs >= DU_TIMEOUT_MS) return Infinity;
  return walk(clock, path, unit);
}

async function walk(clock: Clock, root: string, unit: Unit): Promise<number> {
  const untilMs = clock.monotonicMs() + WALK_MS;
  const look = (path: string) => lstat(path).catch(() => undefined);
  const device = (await look(root))?.dev;
  const linked = new Set<number>();
  const folders = [root];
  let total = 0;
  for (let folder = folders.pop(); folder !== undefined; folder = folders.pop()) {
    const found = await look(folder);
    if (!found?.isDirectory() || found.dev !== device) continue;
    total += unit === 'bytes' ? found.blocks * 512 : 1;
    for await (const entry of await opendir(folder, { bufferSize: 256 }).catch(() => [])) {
      if (clock.monotonicMs() > untilMs) return total;
      const path = join(folder, entry.name);
      if (entry.isDirectory()) folders.push(path);
      else if (unit === 'inodes') total++;
      else {
        const file = await look(path);
        if (!file || linked.has(file.ino)) continue;
        if (file.nlink > 1) linked.add(file.ino);
        total += file.blocks * 512;
      }
    }
  }
  return total;
}
