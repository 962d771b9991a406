/** Ends a container's program: by its stop signal first, and by SIGKILL after the grace period. */
import { waitAtMost } from '../../../base/at-most.js';
import type { Clock } from '../../../base/clock.js';
import { METHODS, timestampMs, type Timestamp } from './api.js';
import { unlessGone, type ContainerdClient } from './client.js';
import { hasEnded, type Containers } from './containers.js';
import { signalNumber } from './observation.js';
import { KILL_MS } from './tasks.js';

const SIGKILL = 9;

export class Stopper {
  constructor(
    private readonly client: ContainerdClient,
    private readonly clock: Clock,
    private readonly containers: Containers,
  ) {}

  /** Resolves with whether the container has ended. */
  async end(id: string, graceSeconds: number, mayKill: boolean): Promise<boolean> {
    const known = this.containers.get(id);
    if (!known || hasEnded(known) || known.pid === 0) return true;
    const end = this.client.call<{ exitStatus: number; exitedAt: Timestamp | null }>(
      METHODS.wait,
      { containerId: id },
      { timeoutMs: graceSeconds * 1000 + KILL_MS },
    );
    const over = end.then(
      () => true,
      () => true,
    );
    let isOver = false;
    if (graceSeconds > 0) {
      await this.signal(id, signalNumber(known.facts.container?.stopSignal));
      isOver = (await waitAtMost(this.clock, graceSeconds * 1000, over)) ?? false;
    }
    if (!isOver && !mayKill) return false;
    if (!isOver) await this.signal(id, SIGKILL);
    try {
      const { exitStatus, exitedAt } = await end;
      await this.containers.ended(known, exitStatus, timestampMs(exitedAt));
    } catch (error) {
      // The task was released meanwhile, by the caller that first saw it exit.
      unlessGone(error);
      await this.containers.all();
    }
    return true;
  }

  async signal(containerId: string, signal: number): Promise<void> {
    const known = this.containers.get(containerId);
    if (known && signal === SIGKILL) known.killed = true;
    // The process may have exited, which some versions report as not found and others as a failure.
    await this.client.call(METHODS.kill, { containerId, signal }).catch(() => undefined);
  }
}
