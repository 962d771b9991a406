/** Starts the container runtime, also when a frozen container keeps it from answering. */
import type { Clock } from '../../base/clock.js';
import type { Service } from '../../base/lifecycle.js';
import { errorText, type Logger } from '../../base/log.js';
import type { Runtime } from './runtime.js';

/** A runtime that is merely not running fails sooner than this. */
const HUNG_MS = 10_000;

/**
 * If a container is fenced while a command starts in it, Docker answers no request about that container until it is
 * thawed. Only a running agent can renew the Lease and thaw it, so each would wait for the other. `killFenced` ends
 * such containers, and resolves with the names of their volumes.
 */
export function runtimeService(
  { clock, log }: { readonly clock: Clock; readonly log: Logger },
  runtime: Pick<Runtime, 'start' | 'stop'>,
  killFenced: () => Promise<readonly string[]>,
): Service {
  const start = async () => {
    const beganMs = clock.monotonicMs();
    try {
      await runtime.start();
    } catch (error) {
      const volumes = clock.monotonicMs() - beganMs < HUNG_MS ? [] : await killFenced();
      if (volumes.length === 0) throw error;
      log.warn('killed frozen containers, because the runtime hangs', { volumes, error: errorText(error) });
      await runtime.start();
    }
  };
  return { name: 'runtime', start, stop: () => runtime.stop() };
}
