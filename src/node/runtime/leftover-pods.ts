/** Stops every pod on a machine that is no longer a node, regardless of the state in the API. */
import type { Runtime } from './runtime.js';

const GRACE_SECONDS = 10;

export async function endPods(runtime: Runtime): Promise<void> {
  await runtime.start();
  try {
    const { sandboxes, containers } = await runtime.list();
    await Promise.all(
      containers.map(async ({ id, state }) => {
        if (state === 'running') await runtime.stopContainer(id, GRACE_SECONDS);
        await runtime.removeContainer(id);
      }),
    );
    for (const { id, state } of sandboxes) {
      if (state === 'ready') await runtime.stopSandbox(id);
      await runtime.removeSandbox(id);
    }
    await runtime.vacate?.();
  } finally {
    await runtime.stop();
  }
}
