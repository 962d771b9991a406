/**
 * Gets an image's files for an empty volume: the engine copies them into an anonymous volume of a container that never
 * starts.
 */
import { posix } from 'node:path';
import { fillVolume, mountPointsIn, needsFilling } from '../volume-filler.js';
import type { ContainerConfig } from '../runtime.js';
import { statusOf, type DockerEngine } from './engine.js';

const COPY = { code: 'ERR_CREATE_CONTAINER', extraTimeMs: 10 * 60_000 } as const;

export async function fillVolumes(engine: DockerEngine, config: ContainerConfig): Promise<void> {
  const name = `skein-fill-${config.pod.uid}-${config.name}`;
  const remove = () =>
    engine
      .call((docker) => docker.getContainer(name).remove({ v: true }), COPY)
      .catch((error: unknown) => {
        if (statusOf(error) !== 404) throw error;
      });
  for (const { fromImage, hostPath, containerPath } of config.mounts) {
    if (!fromImage) continue;
    const mountPoints = mountPointsIn(containerPath, config.mounts);
    if (!(await needsFilling(hostPath, mountPoints))) continue;
    // A killed agent may have left such a container behind.
    await remove();
    const body = {
      Image: config.imageId || config.image,
      Entrypoint: ['/never-started'],
      HostConfig: { NetworkMode: 'none', Mounts: [{ Type: 'volume', Target: containerPath }] },
    };
    await engine.dial({ method: 'POST', path: '/containers/create', query: { name }, body, answer: 'json' }, COPY);
    try {
      const { Mounts } = await engine.call<{ Mounts: readonly { Source: string; Destination: string }[] }>((docker) =>
        docker.getContainer(name).inspect(),
      );
      const copy = Mounts.find(({ Destination }) => Destination === posix.resolve(containerPath));
      if (copy) await fillVolume(copy.Source, hostPath, mountPoints);
    } finally {
      await remove();
    }
  }
}
