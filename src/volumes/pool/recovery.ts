/**
 * Makes the pool writable again after the disk was full below a file that is sparse. btrfs turns read-only at the first
 * failed write of its own structures, and refuses `remount,rw`. So once there is room, the containers that use its
 * volumes are killed, and the pool is unmounted and mounted again. They then restart as after a power failure: what was
 * synced is there.
 */
import { backoffMs } from '../../base/backoff.js';
import type { Cancel, Clock } from '../../base/clock.js';
import type { Service } from '../../base/lifecycle.js';
import { errorText, type Logger } from '../../base/log.js';
import type { Gauge, Metrics } from '../../base/metrics.js';
import type { EventRecorder, EventType } from '../../client/event-recorder.js';
import type { MachinePool, PoolUsers } from './machine-pool.js';

export interface PoolRecoveryDeps {
  readonly clock: Clock;
  readonly log: Logger;
  readonly metrics: Metrics;
  readonly events: EventRecorder;
  readonly pool: Pick<MachinePool, 'isFileReadOnly' | 'freeBytesBelow' | 'remount'>;
  readonly users: PoolUsers;
  /** The pool has become read-only, or writable again. */
  readonly onChange: () => void;
}

const CHECK_MS = 5_000;
/** With less free space, the replay of btrfs's log or the first writes would fail again. */
export const ROOM_BYTES = 128 * 2 ** 20;
/** The pause between attempts doubles up to this, so that a broken disk does not restart pods all the time. */
const MAX_PAUSE_MS = 300_000;

export class PoolRecovery implements Service {
  readonly name = 'volumes/pool-recovery';
  private readonly gauge: Gauge;
  private cancel: Cancel | undefined;
  private running: Promise<void> | undefined;
  /** Also true while the pool is not mounted because the last attempt failed halfway. */
  private isFailed = false;
  private triedAtMs = -Infinity;
  /** Attempts since the pool last stayed writable for a long time. */
  private attempts = 0;

  constructor(
    private readonly deps: PoolRecoveryDeps,
    private readonly node: string,
  ) {
    this.gauge = deps.metrics.gauge('skein_volume_pool_read_only', '1 while the volume pool file refuses writes');
  }

  start(): Promise<void> {
    this.gauge.set(0);
    this.cancel = this.deps.clock.interval(CHECK_MS, () => {
      this.running ??= this.check().finally(() => (this.running = undefined));
    });
    return Promise.resolve();
  }

  async stop(): Promise<void> {
    this.cancel?.();
    await this.running;
  }

  /** Never rejects. */
  async check(): Promise<void> {
    const { pool, clock, users } = this.deps;
    try {
      if (!this.isFailed && !(await pool.isFileReadOnly())) return;
      const free = await pool.freeBytesBelow();
      if (!this.isFailed) {
        this.setFailed(true);
        const text = `The volume pool is read-only after a failed write, and the disk below it has ${mib(free)} free.`;
        this.say('Warning', 'VolumePoolReadOnly', `${text} It is mounted again once ${mib(ROOM_BYTES)} are free.`);
      }
      const sinceMs = clock.monotonicMs() - this.triedAtMs;
      if (free < ROOM_BYTES || sinceMs < backoffMs(this.attempts, { baseMs: CHECK_MS, maxMs: MAX_PAUSE_MS })) return;
      this.attempts = sinceMs > 2 * MAX_PAUSE_MS ? 1 : this.attempts + 1;
      this.triedAtMs = clock.monotonicMs();
      await pool.remount(users);
      this.setFailed(false);
      const text = 'The volume pool was read-only after a failed write, and is writable again.';
      this.say('Normal', 'VolumePoolRecovered', `${text} The containers that used its volumes were restarted.`);
    } catch (error) {
      this.say('Warning', 'VolumePoolRecoveryFailed', `The volume pool cannot be mounted again: ${errorText(error)}`);
    }
  }

  private setFailed(isFailed: boolean): void {
    this.isFailed = isFailed;
    this.gauge.set(isFailed ? 1 : 0);
    this.deps.onChange();
  }

  /** The message is logged too: a peer with a full disk may be unable to store an Event. */
  private say(type: EventType, reason: string, message: string): void {
    const { node } = this;
    this.deps.log[type === 'Normal' ? 'info' : 'warn']('volume pool recovery', { reason, message });
    const object = { apiVersion: 'v1', kind: 'Node', metadata: { name: node, uid: node } };
    this.deps.events.event(object, type, reason, message);
  }
}

const mib = (bytes: number) => `${Math.floor(bytes / 2 ** 20)} MiB`;
