/**
 * Image volumes on an engine with the overlay2 driver: the image's layers are mounted here, and the engine is given a
 * bind mount.
 */
import { randomUUID } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { RuntimeError, type ContainerConfig, type Mount } from '../runtime.js';
import type { StagedMount, StagedMounts } from '../staged-mounts.js';
import type { DockerEngine } from './engine.js';

interface ImageLayers {
  readonly GraphDriver?: { readonly Data?: Readonly<Record<string, string>> | null };
}

export class ImageVolumes {
  /** What is staged for containers that have not started, by their ids. */
  private readonly keys = new Map<string, string>();

  constructor(
    private readonly engine: DockerEngine,
    private readonly staging: StagedMounts,
  ) {}

  /** `create` is given the container with bind mounts in place of images. `root` is the engine's data directory. */
  async create(
    config: ContainerConfig,
    root: string,
    create: (config: ContainerConfig) => Promise<string>,
  ): Promise<string> {
    const key = randomUUID();
    const layers = join(root, 'overlay2');
    const staged = await Promise.all(config.mounts.map((mount) => this.planOf(mount, layers)));
    const mounts = config.mounts.map(({ image, ...mount }, index) =>
      image ? { ...mount, hostPath: this.staging.pathOf(key, index), relabel: false } : mount,
    );
    try {
      await this.staging.stage(key, staged, layers, undefined);
      const id = await create({ ...config, mounts });
      this.keys.set(id, key);
      return id;
    } catch (error) {
      await this.staging.release(key);
      throw error;
    }
  }

  /** The container has started, or never will. */
  async release(id: string): Promise<void> {
    const key = this.keys.get(id);
    if (key !== undefined) await this.staging.release(key);
    this.keys.delete(id);
  }

  private async planOf({ image, ...mount }: Mount, directory: string): Promise<StagedMount> {
    if (!image) return mount;
    const { GraphDriver } = await this.engine.call<ImageLayers>((docker) => docker.getImage(image.id).inspect());
    const { UpperDir, LowerDir } = GraphDriver?.Data ?? {};
    if (!UpperDir)
      throw new RuntimeError(
        'ERR_CREATE_CONTAINER',
        `the image of the volume at "${mount.containerPath}" has no layers`,
      );
    // The driver's short names are used, so that all layers fit into the mount options.
    const shortName = async (layer: string) =>
      join(directory, 'l', await readFile(join(dirname(layer), 'link'), 'utf8'));
    const layers = await Promise.all([UpperDir, ...(LowerDir?.split(':') ?? [])].map(shortName));
    return { ...mount, image: { layers, subPath: image.subPath } };
  }
}
