/**
 * Attach to a container that may exit at any moment, as that of `kubectl run -i -- echo hello` does. When the attach
 * came too late for all of its output, it fails: kubectl then shows the container's log, where a success would show
 * nothing.
 */
import type { Clock } from '../../../base/clock.js';
import {
  RuntimeError,
  type Container,
  type ExecOptions,
  type Runtime,
  type TakeOutput,
} from '../../runtime/runtime.js';
import type { HeldStart } from '../pod-state.js';

/** A container that exits within this time after the request has raced with it. */
const RACE_MS = 1_000;

export async function attachToContainer(
  { runtime, clock }: { readonly runtime: Runtime; readonly clock: Clock },
  { id, pod }: Container,
  options: Omit<ExecOptions, 'command'>,
): Promise<void> {
  const requestedMs = clock.nowMs();
  const output = { isSeen: false };
  const noting =
    (take: TakeOutput): TakeOutput =>
    (data) => {
      output.isSeen = true;
      return take(data);
    };
  await runtime.attach(id, { ...options, onStdout: noting(options.onStdout), onStderr: noting(options.onStderr) });
  if (output.isSeen || options.signal.aborted) return;
  const finishedAtMs = (await runtime.listPod(pod.uid)).containers.find((one) => one.id === id)?.finishedAtMs;
  if ((finishedAtMs || clock.nowMs()) > requestedMs + RACE_MS) return;
  const lastLine = { follow: false, tailLines: 1, sinceMs: undefined, timestamps: false, signal: options.signal };
  for await (const _ of runtime.logs(id, lastLine)) {
    throw new RuntimeError('ERR_EXEC', 'container is in CONTAINER_EXITED state');
  }
}

/** Attaches to a container whose start waits for that, and lets it start. */
export async function attachToHeld(
  runtime: Runtime,
  { id, release, failed }: HeldStart,
  options: Omit<ExecOptions, 'command'>,
): Promise<void> {
  await runtime.attachBeforeStart?.(id, { ...options, signal: AbortSignal.any([options.signal, failed]) }, release);
}

/** Sends the whole output from the log, and uses the runtime's attach for the input and the terminal's size alone. */
export async function attachFromLog(
  runtime: Runtime,
  id: string,
  options: Omit<ExecOptions, 'command'>,
): Promise<void> {
  const done = new AbortController();
  const signal = AbortSignal.any([options.signal, done.signal]);
  const discard = () => undefined;
  // A container that has exited refuses the attach, and needs no input.
  const input = runtime.attach(id, { ...options, onStdout: discard, onStderr: discard, signal }).catch(discard);
  const whole = { follow: true, tailLines: undefined, sinceMs: undefined, timestamps: false, signal };
  try {
    for await (const { stream, data } of runtime.logs(id, whole))
      await (stream === 'stderr' && !options.tty ? options.onStderr : options.onStdout)(data);
  } finally {
    done.abort();
    await input;
  }
}
