/**
 * Which mounts of a container are staged, and the snapshots that keep the layers of its image volumes for as long as it
 * exists.
 */
import { dirname } from 'node:path';
import type { Clock } from '../../../base/clock.js';
import type { Mount } from '../runtime.js';
import { METHODS, type FileSystemMount } from './api.js';
import { isNotFound, unlessGone, type ContainerdClient } from './client.js';
import type { ContainerdImages } from './images.js';
import { layersOf } from './rootfs.js';
import type { StagedMount, StagedMounts } from '../staged-mounts.js';
import { SNAPSHOTTER } from './unpacking.js';
import { mappedRoot } from './user-namespaces.js';

const keyOf = (id: string, number: number) => ({ snapshotter: SNAPSHOTTER, key: `${id}-volume-${number}` });

export class MountPlans {
  constructor(
    private readonly deps: {
      readonly client: ContainerdClient;
      readonly clock: Clock;
      readonly images: ContainerdImages;
      readonly staging: StagedMounts;
    },
  ) {}

  /** One for each mount; none when the container needs no staging. */
  async make(id: string, mounts: readonly Mount[], inUserNamespace: boolean): Promise<StagedMount[]> {
    if (!inUserNamespace && !mounts.some(({ image }) => image)) return [];
    const staged: StagedMount[] = [];
    let images = 0;
    for (const { hostPath, containerPath, readOnly, recursive = false, image } of mounts) {
      const view = image && { layers: await this.view(keyOf(id, images++), image.id), subPath: image.subPath };
      staged.push({ hostPath, containerPath, readOnly, recursive, ...(view ? { image: view } : {}) });
    }
    return staged;
  }

  /**
   * Resolves with the root file system as the task mounts it. `users` is the pod's user namespace, by one of its
   * processes.
   */
  async stage(
    id: string,
    mounts: readonly StagedMount[],
    rootfs: readonly FileSystemMount[],
    users: { readonly pid: number; readonly firstId: number } | undefined,
  ): Promise<readonly FileSystemMount[]> {
    // The snapshotter keeps each layer at <snapshots>/<number>/fs.
    const snapshots = dirname(dirname(layersOf(rootfs)[0] ?? '/'));
    const layers = await this.deps.staging.stage(id, mounts, snapshots, users?.pid);
    return users ? Promise.all(rootfs.map((mount) => mappedRoot(mount, snapshots, layers, users.firstId))) : rootfs;
  }

  async remove(id: string, imageVolumes: number): Promise<void> {
    for (let number = 0; number < imageVolumes; number++) {
      await this.deps.client.call(METHODS.removeSnapshot, keyOf(id, number)).catch(unlessGone);
    }
  }

  private async view(key: object, imageId: string): Promise<string[]> {
    const { client, clock, images } = this.deps;
    const labels = { 'containerd.io/gc.root': new Date(clock.nowMs()).toISOString() };
    const request = { ...key, parent: (await images.use(imageId)).snapshot, labels };
    const view = () => client.call<{ mounts: readonly FileSystemMount[] }>(METHODS.viewSnapshot, request);
    const { mounts } = await view().catch(async (error: unknown) => {
      if (!isNotFound(error)) throw error;
      await images.unpackAgain(imageId);
      return view();
    });
    return layersOf(mounts);
  }
}
