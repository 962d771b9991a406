/** The runtime writes a container's log to the given file, and leaves its rotation to the agent. */
import { readdir, rename, stat } from 'node:fs/promises';
import { join } from 'node:path';
import type { LogLimits } from '../containerd/launcher.js';
import { LOG_FILE } from './requests.js';

const sizeOf = (path: string): Promise<number | undefined> =>
  stat(path).then(
    ({ size }) => size,
    () => undefined,
  );

/** Renames a full log to `log.1`, the older ones to `log.2` and so on. `reopen` has the runtime begin a new one. */
export async function rotateLog(folder: string, limits: LogLimits, reopen: () => Promise<unknown>): Promise<void> {
  const path = join(folder, LOG_FILE);
  const size = await sizeOf(path);
  // If the file is missing, an agent exited between renaming and reopening it.
  if (size === undefined) {
    await reopen();
    return;
  }
  if (size < limits.maxBytes) return;
  let free = 1;
  while (free < limits.maxFiles - 1 && (await sizeOf(`${path}.${free}`)) !== undefined) free++;
  for (; free > 1; free--) await rename(`${path}.${free - 1}`, `${path}.${free}`);
  await rename(path, `${path}.1`);
  await reopen();
}

export async function logUse(folder: string): Promise<{ readonly logBytes: number; readonly logInodes: number }> {
  const names = (await readdir(folder).catch(() => [])).filter((name) => name.startsWith(LOG_FILE));
  const sizes = await Promise.all(names.map((name) => sizeOf(join(folder, name))));
  return { logBytes: sizes.reduce((sum: number, size = 0) => sum + size, 0), logInodes: names.length };
}
