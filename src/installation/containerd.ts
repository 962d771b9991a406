/** What skein has in containerd, where its agent uses it without Docker Engine: a namespace of its own. */
import { createReadStream } from 'node:fs';
import { join } from 'node:path';
import type { Clock } from '../base/clock.js';
import { silentLogger } from '../base/log.js';
import { ContainerdRuntime } from '../node/runtime/containerd/containerd-runtime.js';

interface Place {
  readonly containerdAddress: string;
  readonly dataDir: string;
}

const runtimeAt = (clock: Clock, { containerdAddress, dataDir }: Place, scope: string): ContainerdRuntime =>
  new ContainerdRuntime(
    { clock, log: silentLogger },
    { address: containerdAddress, stateDirectory: join(dataDir, 'runtime'), scope },
  );

/** Resolves with the names it brought. */
export async function loadIntoContainerd(clock: Clock, place: Place, file: string): Promise<readonly string[]> {
  const runtime = runtimeAt(clock, place, '');
  try {
    return await runtime.loadImage(createReadStream(file));
  } finally {
    await runtime.stop();
  }
}

/** Removes this node's containers and all images: no other client has images there. */
export async function removeFromContainerd(
  clock: Clock,
  place: Place,
  node: string | undefined,
): Promise<{ readonly containers: number; readonly images: number }> {
  const runtime = runtimeAt(clock, place, node ?? '');
  try {
    const { sandboxes, containers } = await runtime.list();
    for (const { id } of containers) await runtime.removeContainer(id);
    for (const { id } of sandboxes) await runtime.removeSandbox(id);
    const images = await runtime.listImages();
    for (const { id } of images) await runtime.removeImage(id);
    return { containers: containers.length + sandboxes.length, images: images.length };
  } finally {
    await runtime.stop();
  }
}
