/** Tells systemd how the start or stop of a `Type=notify` service is going (sd_notify(3)). */
import type { Clock } from '../../base/clock.js';
import type { Command } from './command.js';

/** How long each step of a start may take, in seconds: the unit's TimeoutStartSec. */
export const START_STEP_TIMEOUT_S = 180;
/** Each message costs a process, so steps that follow each other quickly share one. */
const MESSAGE_INTERVAL_MS = 10_000;

export class SystemdNotifier {
  private extendedAtMs = -Infinity;

  /** @param socket `NOTIFY_SOCKET`. Without it there is no systemd to notify. */
  constructor(
    private readonly deps: { readonly clock: Clock; readonly command: Command },
    private readonly socket: string | undefined,
  ) {}

  /**
   * A step of the start has finished: the start timeout begins again. A start that hangs finishes no step, and still
   * times out.
   */
  progress(): void {
    const nowMs = this.deps.clock.monotonicMs();
    if (nowMs - this.extendedAtMs < MESSAGE_INTERVAL_MS) return;
    this.extendedAtMs = nowMs;
    this.send(`EXTEND_TIMEOUT_USEC=${START_STEP_TIMEOUT_S * 1_000_000}`);
  }

  /** The stop may take this long from now, whatever the unit's TimeoutStopSec. */
  extendStop(seconds: number): void {
    this.send(`EXTEND_TIMEOUT_USEC=${seconds * 1_000_000}`);
  }

  ready(): void {
    this.send('--ready');
  }

  /** Node.js cannot send datagrams over Unix sockets. If the program fails, systemd's timeout reports that. */
  private send(message: string): void {
    if (!this.socket) return;
    this.deps.command
      .run('systemd-notify', [message], { timeoutMs: START_STEP_TIMEOUT_S * 1000 })
      .catch(() => undefined);
  }
}
