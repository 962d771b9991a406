/**
 * What Node.js compiled of the program's files, kept for the next start, which takes an eighth less of the CPU. It
 * writes each file whole when the process ends, under names of its own version and the user, and passes over what does
 * not fit. A directory that cannot be written is no fault.
 */
import { existsSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { enableCompileCache } from 'node:module';
import { join } from 'node:path';

/** The id of the bundle that this is part of, which is some tens of files; a checkout has none, and thousands. */
function buildId(): string | undefined {
  try {
    return readFileSync(new URL('../../build', import.meta.url), 'utf8').trim();
  } catch {
    return undefined;
  }
}

/**
 * Call this before the files are imported. Only this user may write to `dataDir`, because its content decides what
 * runs; if it does not exist yet, creating it is left to others. The caches of other builds are deleted.
 */
export function keepCompiledCode(dataDir: string, build: string | undefined = buildId()): void {
  if (!build || !existsSync(dataDir)) return;
  const directory = join(dataDir, 'compiled');
  try {
    const others = existsSync(directory) ? readdirSync(directory).filter((name) => name !== build) : [];
    for (const other of others) rmSync(join(directory, other), { recursive: true, force: true });
  } catch {
    // The caches of other builds stay until they can be removed.
  }
  enableCompileCache(join(directory, build));
}
