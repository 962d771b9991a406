/** Where the engine keeps images and containers' layers, so that the right disk is watched. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import type { Command } from '../../../platform/host/command.js';
import type { EngineFeatures } from './features.js';

const CONTAINERD_ROOT = '/var/lib/containerd';

/**
 * With the containerd image store, the default since Docker 29, images are in containerd's directory and not in
 * Docker's `data-root`.
 */
export async function findImageDirectory(
  command: Command,
  { directory, imageStore }: EngineFeatures,
): Promise<string | undefined> {
  if (!imageStore) return directory;
  if (imageStore.address !== undefined) {
    // This uses `ctr`, which ships with containerd: a gRPC client of our own would stay in the agent's memory.
    const filter = `type==io.containerd.snapshotter.v1,id==${imageStore.snapshotter}`;
    const args = ['--address', imageStore.address, 'plugins', 'list', '--detailed', filter];
    const { stdout = '' } = (await command.run('ctr', args).catch(() => undefined)) ?? {};
    const root = /^[ \t]*root[ \t]+(\/.*)$/m.exec(stdout)?.[1];
    if (root !== undefined) return root.trim();
  }
  // A containerd that Docker started itself works below the data root.
  const own = directory === undefined ? [] : [join(directory, 'containerd/daemon')];
  return [...own, CONTAINERD_ROOT].find((path) => existsSync(path)) ?? directory;
}
