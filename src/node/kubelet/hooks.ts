/** postStart and preStop hooks. */
import type { Clock } from '../../base/clock.js';
import { Pace } from '../../base/pace.js';
import { LINE_OVERHEAD, OUTPUT_BURST, OUTPUT_RATES } from '../runtime/output-rate.js';
import { errorText } from '../../base/log.js';
import type { Container as ContainerSpec, LifecycleHandler, Pod } from '../../api/types/core-v1.js';
import { PROJECT_LABEL } from '../../api/skein/compose-labels.js';
import type { ProbeAnswer } from '../probes/checks.js';
import { getHttp, httpTarget } from '../probes/http-check.js';
import type { Runtime } from '../runtime/runtime.js';
import { commandIn, type Notes } from './hidden-words.js';

/** Output of a command kept for messages, in bytes. */
const MAX_OUTPUT = 10 * 1024;

export interface CommandResult {
  /** Undefined when it did not end in time. */
  readonly exitCode: number | undefined;
  readonly output: string;
}

/** A probe runs again and again, so fewer bytes of its output are read at full speed. */
const PROBE_BURST = 2 * 2 ** 20;
const LATE = 'timed out';
/** How long an engine on a busy machine may take to begin the command of a probe, in milliseconds. */
const BEGIN_LIMIT_MS = 20_000;

/**
 * Runs a command in a container and collects its output. Throws what the runtime throws. With `sinceBegun` the timeout
 * counts from when the command runs: the time an engine takes to start it says nothing about the container.
 */
export async function runCommand(
  runtime: Pick<Runtime, 'exec'>,
  clock: Clock,
  containerId: string,
  command: readonly string[],
  timeoutMs: number | undefined,
  { sinceBegun = false } = {},
): Promise<CommandResult> {
  const abort = new AbortController();
  const parts: Uint8Array[] = [];
  let size = 0;
  const pace = new Pace(clock, sinceBegun ? PROBE_BURST : OUTPUT_BURST);
  const collect = (data: Uint8Array) => {
    if (size < MAX_OUTPUT) parts.push(data);
    size += data.length;
    const waitMs = pace.charge(data.length + LINE_OVERHEAD, OUTPUT_RATES.least);
    return waitMs > 0 ? clock.sleep(waitMs, abort.signal).catch(() => undefined) : undefined;
  };
  const output = () => Buffer.concat(parts).subarray(0, MAX_OUTPUT).toString('utf8');
  let late = false;
  let ended = false;
  let hasBegun: (() => Promise<boolean>) | undefined;
  let cancel: () => void = () => undefined;
  const expire = (why: string): void => {
    late = why === LATE;
    abort.abort(new Error(why));
  };
  if (timeoutMs !== undefined && !sinceBegun) cancel = clock.timer(timeoutMs, () => expire(LATE));
  if (timeoutMs !== undefined && sinceBegun) {
    const lastMs = clock.monotonicMs() + BEGIN_LIMIT_MS;
    /** The timeout counts from the last poll that did not find the command running. */
    const look = async (sinceMs: number): Promise<void> => {
      const nowMs = clock.monotonicMs();
      // An engine that does not answer either has not begun anything.
      const begun = (await hasBegun?.().catch(() => false)) ?? true;
      if (ended) return;
      if (begun) cancel = clock.timer(Math.max(0, sinceMs + timeoutMs - clock.monotonicMs()), () => expire(LATE));
      else if (nowMs >= lastMs) expire(`the command did not begin within ${BEGIN_LIMIT_MS / 1000} s`);
      else cancel = clock.timer(timeoutMs / 2, () => void look(nowMs));
    };
    const beganMs = clock.monotonicMs();
    cancel = clock.timer(timeoutMs / 2, () => void look(beganMs));
  }
  try {
    const exit = runtime.exec(containerId, {
      command,
      tty: false,
      stdin: undefined,
      onStdout: collect,
      onStderr: collect,
      signal: abort.signal,
      killOnAbort: true,
      abortsAfterMs: timeoutMs,
      ...(sinceBegun ? { observe: (ask) => (hasBegun = ask) } : {}),
    });
    // A runtime that is slow to notice the abort must not hold up the caller.
    const expired = new Promise<undefined>((resolve, reject) =>
      abort.signal.addEventListener('abort', () => (late ? resolve(undefined) : reject(abort.signal.reason as Error)), {
        once: true,
      }),
    );
    exit.catch(() => undefined);
    return { exitCode: await Promise.race([exit, expired]), output: output() };
  } catch (error) {
    if (late) return { exitCode: undefined, output: output() };
    throw error;
  } finally {
    ended = true;
    cancel();
  }
}

/** The exec probe's answer from a command's result. */
export async function execAnswer(run: Promise<CommandResult>, command: readonly string[]): Promise<ProbeAnswer> {
  try {
    const { exitCode, output } = await run;
    if (exitCode === undefined) {
      return { outcome: 'failure', output: `command "${command.join(' ')}" timed out` };
    }
    return exitCode === 0 ? { outcome: 'success', output } : { outcome: 'failure', output };
  } catch (error) {
    return { outcome: 'unknown', output: `rpc error: code = Unknown desc = ${errorText(error)}` };
  }
}

export interface HookContext {
  readonly runtime: Pick<Runtime, 'exec'>;
  readonly clock: Clock;
  readonly pod: Pod;
  readonly spec: ContainerSpec;
  readonly containerId: string;
  /** The container's annotations. */
  readonly notes?: Notes;
  readonly podIp: string;
  /** The local address of connections to the pod. */
  readonly source?: string | undefined;
  /** Milliseconds; absent for as long as it takes. */
  readonly timeoutMs: number | undefined;
}

const MAX_EVENT_OUTPUT = 512;

/**
 * Kubernetes keeps a hook's output out of its event. Docker Compose prints it, so a project's event has its end, as
 * that of a health check has. The words of its command are hidden anyway, and are left out.
 */
export function hookFailureText(hook: string, { metadata }: Pod, failure: string): string {
  if (metadata.labels?.[PROJECT_LABEL] === undefined) return `${hook} failed`;
  const at = failure.indexOf("' exited with ");
  const [head = '', ...output] = (at < 0 ? failure : `it ${failure.slice(at + 2)}`).split(': ');
  return [`${hook} failed`, head, output.join(': ').trim().slice(-MAX_EVENT_OUTPUT)].filter(Boolean).join(': ');
}

/** HTTP hooks without a limit of their own. */
const HTTP_HOOK_TIMEOUT_MS = 30_000;

/** Undefined when it worked, else why not. */
export async function runHook(handler: LifecycleHandler, context: HookContext): Promise<string | undefined> {
  const { runtime, clock, containerId, timeoutMs, spec, pod, podIp } = context;
  try {
    if (handler.exec) {
      const command = handler.exec.command ?? [];
      const words = commandIn(context.notes, command);
      const { exitCode, output } = await runCommand(runtime, clock, containerId, words, timeoutMs);
      if (exitCode === 0) return undefined;
      const shown = command.join(' ');
      return exitCode === undefined
        ? `command '${shown}' timed out`
        : `command '${shown}' exited with ${exitCode}: ${output}`;
    }
    if (handler.httpGet) {
      const target = httpTarget(handler.httpGet, spec, pod, podIp, context.source);
      if (!target) return `unknown port ${handler.httpGet.port}`;
      // An answer is enough, whatever its status: so it is upstream.
      const answer = await getHttp(target, 'kube-lifecycle', timeoutMs ?? HTTP_HOOK_TIMEOUT_MS, clock);
      return 'error' in answer ? answer.error : undefined;
    }
    if (handler.sleep) await clock.sleep(Math.min(Number(handler.sleep.seconds) * 1000, timeoutMs ?? Infinity));
    return undefined;
  } catch (error) {
    return errorText(error);
  }
}
