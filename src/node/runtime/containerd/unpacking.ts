/** Makes the file systems of an image's layers, each on top of the one below; those that are there are used again. */
import { randomUUID } from 'node:crypto';
import { METHODS, type Descriptor, type FileSystemMount } from './api.js';
import { alreadyExists, isNotFound, type ContainerdClient } from './client.js';
import type { Content } from './content.js';
import { chainIds, type ImageConfig, type Manifest } from './manifests.js';

export const SNAPSHOTTER = 'overlayfs';
/** Large layers on slow disks. */
const APPLY_MS = 30 * 60_000;

/** Resolves with the name of the whole file system. */
export async function unpack(
  client: ContainerdClient,
  content: Content,
  manifest: Manifest,
  config: ImageConfig,
  lease: string | undefined,
): Promise<string> {
  const diffIds = config.rootfs?.diff_ids ?? [];
  if (diffIds.length !== manifest.layers.length)
    throw new Error('the manifest and the configuration of the image list different numbers of layers');
  const chain = chainIds(diffIds);
  let parent = '';
  for (const [at, name] of chain.entries()) {
    const layer = manifest.layers[at];
    if (layer) await unpackLayer(client, { name, parent, layer, diffId: diffIds[at] ?? '' }, lease);
    parent = name;
  }
  // Kept for as long as the configuration is.
  if (parent !== '')
    await content.label(manifest.config.digest, { [`containerd.io/gc.ref.snapshot.${SNAPSHOTTER}`]: parent });
  return parent;
}

interface Layer {
  readonly name: string;
  readonly parent: string;
  readonly layer: Descriptor;
  readonly diffId: string;
}

async function unpackLayer(
  client: ContainerdClient,
  { name, parent, layer, diffId }: Layer,
  lease: string | undefined,
): Promise<void> {
  const snapshotter = SNAPSHOTTER;
  const isThere = await client.call(METHODS.statSnapshot, { snapshotter, key: name }, { lease }).then(
    () => true,
    (error: unknown) => {
      if (isNotFound(error)) return false;
      throw error;
    },
  );
  if (isThere) return;
  const key = `skein-${randomUUID()} ${name}`;
  const { mounts } = await client.call<{ mounts: readonly FileSystemMount[] }>(
    METHODS.prepareSnapshot,
    { snapshotter, key, parent },
    { lease },
  );
  try {
    const { applied } = await client.call<{ applied: Descriptor }>(
      METHODS.applyDiff,
      { diff: layer, mounts },
      { lease, timeoutMs: APPLY_MS },
    );
    if (applied.digest !== diffId)
      throw new Error(`layer ${layer.digest} unpacks to ${applied.digest}, not to ${diffId}`);
    await client.call(METHODS.commitSnapshot, { snapshotter, name, key }, { lease });
  } catch (error) {
    await client.call(METHODS.removeSnapshot, { snapshotter, key }).catch(() => undefined);
    // Somebody else was faster.
    if (!alreadyExists(error)) throw error;
  }
}
