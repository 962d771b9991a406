/** Lets the packets of a waking pod through, each as soon as the pod can answer it. */
import { wakeTimeoutMs } from '../../api/skein/sleep.js';
import type { Clock } from '../../base/clock.js';
import { stillStopping } from '../../node/kubelet/sleep-record.js';
import type { Entry } from './entry.js';
import type { Kernel } from './kernel.js';
import { isFixedPort } from './plan.js';
import type { Sockets } from './sockets.js';

/** Packets are released only at these intervals. Queues are limited, so that also limits what a flood costs. */
export const POLL = { minMs: 10, maxMs: 100 };
/** How long the other ports of a pod are waited for once one is open, unless a client waits for one. */
const OTHER_PORTS_MS = 10_000;

interface WakeWatch {
  readonly clock: Clock;
  readonly kernel: Kernel | undefined;
  /** The pod's sockets, once it is ready. */
  readonly look: () => Promise<Sockets | undefined>;
  readonly goesOn: () => boolean;
  readonly done: (hasWoken: boolean) => void;
}

/** A packet waits until the pod is ready and, if its port was open before the sleep, until that is open again. */
export async function releaseWhenListening(entry: Entry, watch: WakeWatch): Promise<void> {
  const { clock, kernel, look, goesOn, done } = watch;
  const ports = entry.synced.sleep?.ports ?? [];
  const timeoutMs = wakeTimeoutMs(entry.synced.pod);
  let beganMs = clock.monotonicMs();
  const isStopping = () => stillStopping(entry.synced.sleep, entry.synced.observed).length > 0;
  let upAfterMs: number | undefined;
  for (let waitedMs = 0; waitedMs < timeoutMs; waitedMs = clock.monotonicMs() - beganMs) {
    await clock.sleep(isStopping() ? POLL.maxMs : Math.min(Math.max(POLL.minMs, waitedMs / 30), POLL.maxMs));
    const sockets = goesOn() ? await look() : undefined;
    if (!goesOn()) return;
    // The time is for the start. Released now, a packet would reach the container that is about to end.
    if (isStopping()) beganMs = clock.monotonicMs();
    if (!sockets?.listening.size) continue;
    const closed = new Set(ports.filter((port) => !sockets.listening.has(port)));
    kernel?.release(entry.held.filter(({ port = '' }) => !closed.has(port)));
    entry.held = entry.held.filter(({ port = '' }) => closed.has(port));
    if (entry.held.length > 0) continue;
    if (upAfterMs === undefined) done(true);
    upAfterMs ??= waitedMs;
    if (![...closed].some(isFixedPort) || waitedMs - upAfterMs >= OTHER_PORTS_MS) return;
  }
  if (upAfterMs === undefined) done(false);
}
