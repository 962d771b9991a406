/** What a container takes on disk: its writable layer, and the logs in its folder. */
import { readdir, stat } from 'node:fs/promises';
import { join } from 'node:path';
import type { Runtime } from '../runtime.js';
import { METHODS } from './api.js';
import { unlessGone, type ContainerdClient } from './client.js';
import { SNAPSHOTTER } from './unpacking.js';

export async function readDiskUse(
  client: ContainerdClient,
  snapshot: string,
  folder: string,
): ReturnType<Runtime['diskUse']> {
  const key = { snapshotter: SNAPSHOTTER, key: snapshot };
  const usage = await client.call<{ size: number; inodes: number }>(METHODS.snapshotUsage, key).catch(unlessGone);
  const logs = (await readdir(folder).catch(() => [])).filter((name) => name.startsWith('log'));
  const sizes = await Promise.all(
    logs.map((name) =>
      stat(join(folder, name)).then(
        ({ size }) => size,
        () => 0,
      ),
    ),
  );
  const logBytes = sizes.reduce((sum, size) => sum + size, 0);
  return usage && { writtenBytes: usage.size, logBytes, writtenInodes: usage.inodes, logInodes: logs.length };
}
