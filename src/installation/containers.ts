/** What skein made in the machine's container engine. What others made, and the engine itself, stay. */
import { createReadStream, existsSync } from 'node:fs';
import type { ContainerInfo } from 'dockerode';
import type { Clock } from '../base/clock.js';
import { loadIntoContainerd } from './containerd.js';
import { isInRegistry, ManagedImages } from '../node/images/managed-images.js';
import { DockerEngine } from '../node/runtime/docker/engine.js';
import { readFeatures } from '../node/runtime/docker/features.js';
import { DockerImages } from '../node/runtime/docker/images.js';
import { LABEL } from '../node/runtime/docker/labels.js';
import { PAUSE_IMAGE } from '../node/runtime/docker/pause-image.js';

/** The engine an agent uses, and where its own files are. */
export interface EnginePlace {
  readonly runtime: string;
  readonly dockerHost: string;
  readonly containerdAddress: string;
  readonly criEndpoint: string;
  readonly cniBinDir: string;
  readonly cniConfDir: string;
  readonly dataDir: string;
}

type Listed = Pick<ContainerInfo, 'Labels'>;

const SANDBOXES_LAST = (a: Listed, b: Listed) =>
  Number(a.Labels[LABEL.kind] === 'sandbox') - Number(b.Labels[LABEL.kind] === 'sandbox');

/**
 * Lists the images that may remain after skein is uninstalled; none if the runtime stores skein's images separately.
 */
export async function listImages(clock: Clock, { runtime, dockerHost: host }: EnginePlace): Promise<string[]> {
  if (runtime !== 'docker') return [];
  const images = await new DockerEngine(clock, { host }).call((docker) => docker.listImages());
  return images.map(({ Id }) => Id);
}

/** Archives of `docker save`; there need not be a `docker` command. */
export async function loadImages(clock: Clock, place: EnginePlace, files: readonly string[]): Promise<void> {
  const missing = files.find((file) => !existsSync(file));
  if (missing !== undefined) throw new Error(`there is no image archive ${missing}`);
  const images = new DockerImages(new DockerEngine(clock, { host: place.dockerHost }), clock);
  const load = async (file: string) => {
    if (place.runtime === 'cri') return (await import('./cri.js')).loadForCri(clock, place, file);
    return place.runtime === 'containerd'
      ? loadIntoContainerd(clock, place, file)
      : images.load(createReadStream(file));
  };
  for (const file of files) {
    const names = await load(file);
    if (names.length === 0)
      throw new Error(`${file} contains no image with a name: is it an archive of \`docker save\`?`);
  }
}

/**
 * Removes this node's containers, and the images they had from registries unless they were there before or others use
 * them. Without a node's name all that agents made here.
 */
export async function removeContainers(
  clock: Clock,
  {
    host,
    dataDir,
    node,
    imagesBefore,
  }: {
    readonly host: string;
    readonly dataDir: string;
    readonly node?: string;
    readonly imagesBefore?: readonly string[];
  },
): Promise<{ readonly containers: number; readonly images: number }> {
  const engine = new DockerEngine(clock, { host, callTimeoutMs: 60_000 });
  const label = node === undefined ? LABEL.kind : `${LABEL.scope}=${node}`;
  const found = await engine.call((docker) => docker.listContainers({ all: true, filters: { label: [label] } }));
  for (const { Id } of found.toSorted(SANDBOXES_LAST)) {
    await ignoreMissing(engine.call((docker) => docker.getContainer(Id).remove({ force: true, v: true })));
  }
  if (!imagesBefore) return { containers: found.length, images: 0 };
  const used = new Set(found.map(({ ImageID }) => ImageID));
  const hasLocalDigests = (await readFeatures(engine)).imageStore !== undefined;
  const managed = new ManagedImages(dataDir);
  let images = 0;
  for (const { Id, RepoTags, RepoDigests } of await engine.call((docker) => docker.listImages())) {
    // An image that no registry has may exist nowhere else.
    const origin = (await managed.originOf(Id)) ?? 'unknown';
    const wasPulled = used.has(Id) && isInRegistry(origin, { digests: RepoDigests ?? [], hasLocalDigests });
    if (imagesBefore.includes(Id) || !(wasPulled || RepoTags?.includes(PAUSE_IMAGE))) continue;
    // The image is removed by name, so the engine refuses if another user's container uses it.
    for (const name of RepoTags?.length ? RepoTags : [Id]) {
      const gone = await engine
        .call((docker) => docker.getImage(name).remove())
        .then(
          () => true,
          () => false,
        );
      if (gone) images++;
    }
  }
  return { containers: found.length, images };
}

async function ignoreMissing(call: Promise<unknown>): Promise<void> {
  try {
    await call;
  } catch (error) {
    if ((error as { code?: string }).code !== 'ERR_NOT_FOUND') throw error;
  }
}
