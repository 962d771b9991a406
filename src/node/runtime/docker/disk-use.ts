/** What a container has written: its own layer and its log files. */
import { readdir, readFile, stat } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import type { Command } from '../../../platform/host/command.js';
import { RuntimeError, type ContainerDiskUse } from '../runtime.js';
import type { DockerEngine } from './engine.js';

/** What is used of `GET /containers/{id}/json?size=1`. */
interface SizedContainer {
  readonly SizeRw?: number;
  readonly LogPath?: string;
  readonly State?: { readonly Pid?: number };
}

/** Counting a layer of many files takes the engine a while. */
const EXTRA_TIME_MS = 60_000;

const WITH_SIZE = { size: true };

/** With `command`, inodes are counted too. */
export async function readDiskUse(
  engine: DockerEngine,
  id: string,
  command?: Command,
): Promise<ContainerDiskUse | undefined> {
  try {
    const seen = await engine.call<SizedContainer>(
      (docker, cancellable) => docker.getContainer(id).inspect({ ...WITH_SIZE, ...cancellable }),
      { extraTimeMs: EXTRA_TIME_MS },
    );
    const logs = await logSizes(seen.LogPath ?? '');
    const bytes = { writtenBytes: seen.SizeRw ?? 0, logBytes: logs.reduce((sum, size) => sum + size, 0) };
    if (!command) return bytes;
    return { ...bytes, writtenInodes: await writtenInodes(command, seen.State?.Pid ?? 0), logInodes: logs.length };
  } catch (error) {
    if (error instanceof RuntimeError && error.code === 'ERR_NOT_FOUND') return undefined;
    throw error;
  }
}

/** The engine does not count them. Undefined unless the container runs on overlayfs. */
async function writtenInodes(command: Command, pid: number): Promise<number | undefined> {
  const mounts = await readFile(`/proc/${pid}/mounts`, 'utf8').catch(() => '');
  const root = mounts.split('\n').find((line) => line.includes(' / overlay '));
  const upper = /,upperdir=([^, ]+)/.exec(root ?? '')?.[1];
  if (upper === undefined) return undefined;
  const { stdout } = await command.run('du', ['-sx', '--inodes', '--', upper], { timeoutMs: EXTRA_TIME_MS });
  return Number.parseInt(stdout, 10) || undefined;
}

/** The sizes of the log and its rotated files; none where the engine keeps none or is on another machine. */
async function logSizes(path: string): Promise<number[]> {
  if (path === '') return [];
  const directory = dirname(path);
  const names = await readdir(directory).catch(() => []);
  const own = names.filter((name) => name.startsWith(basename(path)));
  return Promise.all(
    own.map((name) =>
      stat(join(directory, name)).then(
        ({ size }) => size,
        () => 0,
      ),
    ),
  );
}
