/** What is known of a container, in the words of the runtime's interface. */
import os from 'node:os';
import { RuntimeError, type Container } from '../runtime.js';
import { failureCode } from './commands.js';
import { hasEnded, isRunning, type TrackedContainer } from './containers.js';
import type { RunRecord } from './records.js';

/** Signal numbers by name; the other signals are real-time ones, which are given by number. */
const SIGNALS: Readonly<Record<string, number>> = os.constants.signals;

export const signalNumber = (name = 'SIGTERM'): number =>
  SIGNALS[name.startsWith('SIG') ? name : `SIG${name}`] ?? (Number(name) || (SIGNALS['SIGTERM'] ?? 15));

/** Undefined for a sandbox. */
export function containerOf(known: TrackedContainer): Container | undefined {
  const { id, facts, createdAtMs, course, pid } = known;
  const { container } = facts;
  if (!container) return undefined;
  const ended = hasEnded(known);
  const running = isRunning(known);
  const failed = course.failure !== undefined;
  return {
    id,
    pod: facts.pod,
    sandboxId: container.sandboxId,
    name: container.name,
    attempt: facts.attempt,
    state: ended ? 'exited' : running ? 'running' : 'created',
    image: container.image,
    imageId: container.imageId,
    createdAtMs,
    startedAtMs: failed ? createdAtMs : (course.startedAtMs ?? 0),
    finishedAtMs: failed ? createdAtMs : (course.finishedAtMs ?? 0),
    exitCode: failed
      ? (failureCode(new RuntimeError('ERR_RUN_CONTAINER', course.failure ?? '')) ?? 128)
      : (course.exitCode ?? 0),
    reason: ended ? reasonOf(course) : '',
    message: course.failure ?? '',
    pid: running ? pid : 0,
    user: container.user,
    annotations: facts.annotations,
  };
}

function reasonOf({ failure, outOfMemory, exitCode }: RunRecord): string {
  if (failure !== undefined) return 'ContainerCannotRun';
  if (outOfMemory) return 'OOMKilled';
  return exitCode === 0 ? 'Completed' : 'Error';
}
