/**
 * Hides the short freezes in which a group's snapshots are taken. A runtime refuses to start a command in a frozen
 * container, which would fail `kubectl exec` and exec probes at random, so the two take turns.
 */
import { waitAtMost } from '../../base/at-most.js';
import type { Clock } from '../../base/clock.js';

/** A command that still runs after this long has been started. */
const START_MS = 1_000;
/** The same on an overloaded machine. */
const SLOW_START_MS = 5_000;
/** A probe that meets a longer freeze does not count. */
const NOTICEABLE_MS = 250;
const MAX_GROUPS = 256;

interface Freeze {
  readonly volumes: readonly string[];
  readonly sinceMs: number;
  readonly affects: (container: string) => boolean;
  readonly ended: Promise<unknown>;
}

export class Freezes {
  private readonly active = new Set<Freeze>();
  private readonly commands = new Set<{ container: string; sinceMs: number; ended: Promise<unknown> }>();
  /** By group, the paths of the cgroups that were frozen last. They contain the ids of the containers. */
  private readonly cgroups = new Map<string, string>();

  constructor(private readonly clock: Clock) {}

  /** @param work freezes and thaws the writers of the volumes, and resolves with the paths of their cgroups. */
  async freeze(volumes: readonly string[], work: () => Promise<string>): Promise<void> {
    const key = volumes.toSorted().join();
    const [known, sinceMs] = [this.cgroups.get(key), this.clock.monotonicMs()];
    const affects = (container: string) => known?.includes(container) ?? true;
    const starting = [...this.commands]
      .filter((one) => affects(one.container) && sinceMs - one.sinceMs < START_MS)
      .map((one) => waitAtMost(this.clock, one.sinceMs + START_MS - sinceMs, one.ended));
    // The end of one freeze would thaw the writers in the middle of another.
    const earlier = [...this.active].filter((one) => one.volumes.some((volume) => volumes.includes(volume)));
    const done = Promise.all([...starting, ...earlier.map(({ ended }) => ended)]).then(work);
    const freeze = { volumes, sinceMs, affects, ended: Promise.allSettled([done]) };
    this.active.add(freeze);
    if (this.cgroups.size >= MAX_GROUPS) this.cgroups.clear();
    this.cgroups.set(key, await done.finally(() => this.active.delete(freeze)));
  }

  /** Notes a freeze that may last for seconds. No command waits for it, because its containers are not known. */
  async excuse(volume: string, work: () => Promise<void>): Promise<void> {
    const [sinceMs, done] = [this.clock.monotonicMs(), work()];
    const freeze = { volumes: [volume], sinceMs, affects: () => false, ended: Promise.allSettled([done]) };
    this.active.add(freeze);
    await done.finally(() => this.active.delete(freeze));
  }

  async exec<T>(container: string, run: () => Promise<T>): Promise<T> {
    const waits = [...this.active].filter(({ affects }) => affects(container));
    if (waits.length > 0) await Promise.all(waits.map(({ ended }) => ended));
    const done = run();
    const command = { container, sinceMs: this.clock.monotonicMs(), ended: Promise.allSettled([done]) };
    this.commands.add(command);
    return done.finally(() => this.commands.delete(command));
  }

  /** Resolves when no command is starting. One that a long freeze catches at its start blocks Docker until the thaw. */
  async commandsStarted(): Promise<void> {
    const nowMs = this.clock.monotonicMs();
    const starting = [...this.commands].filter(({ sinceMs }) => nowMs - sinceMs < SLOW_START_MS);
    await waitAtMost(this.clock, SLOW_START_MS, Promise.all(starting.map(({ ended }) => ended)));
  }

  /** The volumes whose freeze has lasted long enough to fail a probe. */
  noticeable(): string[] {
    const nowMs = this.clock.monotonicMs();
    return [...this.active].flatMap(({ volumes, sinceMs }) => (nowMs - sinceMs >= NOTICEABLE_MS ? volumes : []));
  }
}
