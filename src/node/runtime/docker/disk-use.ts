/** What a container has written: its own layer and its log files. */
import { readdir, stat } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { RuntimeError } from '../runtime.js';
import type { DockerEngine } from './engine.js';

/** What is used of `GET /containers/{id}/json?size=1`. */
interface SizedContainer {
  readonly SizeRw?: number;
  readonly LogPath?: string;
}

/** Counting a layer of many files takes the engine a while. */
const EXTRA_TIME_MS = 60_000;

const WITH_SIZE = { size: true };

export async function readDiskUse(
  engine: DockerEngine,
  id: string,
): Promise<{ readonly writtenBytes: number; readonly logBytes: number } | undefined> {
  try {
    const seen = await engine.call<SizedContainer>(
      (docker, cancellable) => docker.getContainer(id).inspect({ ...WITH_SIZE, ...cancellable }),
      { extraTimeMs: EXTRA_TIME_MS },
    );
    return { writtenBytes: seen.SizeRw ?? 0, logBytes: await logBytes(seen.LogPath ?? '') };
  } catch (error) {
    if (error instanceof RuntimeError && error.code === 'ERR_NOT_FOUND') return undefined;
    throw error;
  }
}

/** The log and those put aside beside it; 0 where the engine keeps none or is on another machine. */
async function logBytes(path: string): Promise<number> {
  if (path === '') return 0;
  const directory = dirname(path);
  const names = await readdir(directory).catch(() => []);
  const own = names.filter((name) => name.startsWith(basename(path)));
  const sizes = await Promise.all(
    own.map((name) =>
      stat(join(directory, name)).then(
        ({ size }) => size,
        () => 0,
      ),
    ),
  );
  return sizes.reduce((sum, size) => sum + size, 0);
}
