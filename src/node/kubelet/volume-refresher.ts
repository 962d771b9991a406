/** Keeps the ConfigMaps, Secrets and downward API files of running pods in step with their sources. */
import type { Clock } from '../../base/clock.js';
import type { PodState } from './pod-state.js';

export interface VolumeRefresherDeps {
  readonly clock: Clock;
  readonly refresh: (state: PodState) => Promise<void>;
  readonly onFailure: (state: PodState, error: unknown) => void;
}

export class VolumeRefresher {
  private readonly refreshedMs = new Map<string, number>();

  constructor(
    private readonly deps: VolumeRefresherDeps,
    private readonly intervalMs: number,
  ) {}

  /** Makes the pod's files due at its next sync. */
  expire(uid: string): void {
    this.refreshedMs.set(uid, -Infinity);
  }

  forget(uid: string): void {
    this.refreshedMs.delete(uid);
  }

  async refreshIfDue(state: PodState): Promise<void> {
    const now = this.deps.clock.monotonicMs();
    const last = this.refreshedMs.get(state.uid);
    if (last === undefined) this.refreshedMs.set(state.uid, now);
    if (last === undefined || now - last < this.intervalMs) return;
    this.refreshedMs.set(state.uid, now);
    const running = state.observed.containers.some((container) => container.state === 'running');
    if (!running || state.ending.signal.aborted) return;
    try {
      await this.deps.refresh(state);
    } catch (error) {
      this.deps.onFailure(state, error);
    }
  }
}
