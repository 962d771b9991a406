/** What skein has in a CRI runtime. Others may use the runtime too, so only what the agent brought is removed. */
import { createReadStream } from 'node:fs';
import { join } from 'node:path';
import type { Clock } from '../base/clock.js';
import { errorText, silentLogger } from '../base/log.js';
import { ManagedImages } from '../node/images/managed-images.js';
import { CriClient, isUnanswered } from '../node/runtime/cri/client.js';
import { CriRuntime } from '../node/runtime/cri/cri-runtime.js';
import { isPauseImage } from '../node/runtime/cri/images.js';
import { readProfile } from '../node/runtime/cri/profile.js';
import type { EngineFacts } from './checks.js';
import type { EnginePlace } from './containers.js';

const PING_TIMEOUT_MS = 10_000;

const runtimeAt = (clock: Clock, place: EnginePlace, scope: string): CriRuntime =>
  new CriRuntime(
    { clock, log: silentLogger },
    { ...place, endpoint: place.criEndpoint, stateDirectory: join(place.dataDir, 'runtime'), scope, imagePort: 0 },
  );

export async function examineCri(clock: Clock, endpoint: string): Promise<EngineFacts> {
  const client = new CriClient(clock, endpoint);
  try {
    const { name, version } = await readProfile(client, PING_TIMEOUT_MS);
    return { name: `${name} ${version} (CRI)`, problem: undefined };
  } catch (error) {
    const problem = isUnanswered(error) ? `nothing listens at ${endpoint}` : `${endpoint}: ${errorText(error)}`;
    return { name: 'CRI runtime', problem };
  } finally {
    client.close();
  }
}

/** Resolves with the names it brought. The runtime gets the images from the agent when a pod first needs them. */
export const loadForCri = (clock: Clock, place: EnginePlace, file: string): Promise<readonly string[]> =>
  runtimeAt(clock, place, '').loadImage(createReadStream(file));

/** Removes this node's containers, its CNI plugin, and the images that it pulled or imported. */
export async function removeFromCri(
  clock: Clock,
  place: EnginePlace,
  node: string | undefined,
  keepsImported: boolean,
): Promise<{ readonly containers: number; readonly images: number }> {
  const runtime = runtimeAt(clock, place, node ?? '');
  try {
    await runtime.start();
    const { sandboxes, containers } = await runtime.list();
    await runtime.vacate();
    const managed = new ManagedImages(place.dataDir);
    let images = 0;
    for (const image of await runtime.listImages()) {
      const isImported = image.cannotBeSaved !== true;
      const isOurs = isPauseImage(image) || (await managed.originOf(image.id)) !== undefined;
      if (isImported ? keepsImported : !isOurs) continue;
      // CRI-O refuses to remove an image that another user's container uses.
      images += await runtime.removeImage(image.id).then(
        () => 1,
        () => 0,
      );
    }
    return { containers: containers.length + sandboxes.length, images };
  } finally {
    await runtime.stop();
  }
}
