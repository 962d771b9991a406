/** Follows the pod of `skein run` from its creation to its exit code. */
import type { Stored } from '../../../api/object.js';
import { PODS } from '../../../api/resource.js';
import type { Pod } from '../../../api/types/core-v1.js';
import { pathOf } from '../../../client/http-client.js';
import type { ClaimPlan } from '../../../compose/translate/claims.js';
import type { ConnectionFlags } from '../../connection.js';
import type { CliContext } from '../../context.js';
import { CliError } from '../../failure.js';
import { printPaced } from '../../merged-logs.js';
import { printable } from '../../printers/printable.js';
import { RefusedCommand, runRemote } from '../../remote-command.js';
import { ClaimWatch } from '../../../compose/deploy/operation/claim-watch.js';
import { rejectionText, statusOf, STUCK, STUCK_MS, waitingText } from '../../../compose/deploy/operation/progress.js';
import { EAGERLY } from '../../../base/poll.js';
import { isClaim } from '../../../compose/deploy/project-client.js';
import type { DeployedProject } from './deployed.js';

/** A start that takes less than this is not reported. */
const QUIET_MS = 3_000;

export interface SessionOptions {
  /** The claims that were created for the pod. */
  readonly claims: readonly ClaimPlan[];
  /** How long the container may take to start. */
  readonly timeoutMs: number;
  /** Ends every wait with an error. */
  readonly signal: AbortSignal;
}

const hasStarted = (pod: Pod) => (statusOf(pod)?.state?.running ?? statusOf(pod)?.state?.terminated) !== undefined;

export class OneOffSession {
  private readonly claims: ClaimWatch;
  private readonly beganMs: number;
  private stuckSinceMs: number | undefined;
  private said = '';

  constructor(
    private readonly project: DeployedProject,
    private readonly pod: Stored<Pod>,
    private readonly options: SessionOptions,
    private readonly context: CliContext,
  ) {
    this.beganMs = context.clock.monotonicMs();
    this.claims = new ClaimWatch(project.client, context.clock, options.timeoutMs, (name, text) =>
      this.say(name, text),
    );
  }

  async untilStarted(): Promise<void> {
    while (!hasStarted(await this.look())) await this.pause();
  }

  /** Connects this terminal to the container, and resolves with its exit code. */
  async attach(connection: ConnectionFlags): Promise<number> {
    for (; !(await this.tryAttach(await this.look(), connection)); await this.pause());
    for (; ; await this.pause()) {
      const { exitCode, message } = statusOf(await this.look())?.state?.terminated ?? {};
      if (exitCode && message) this.say(this.pod.metadata.name, message);
      if (exitCode !== undefined) return exitCode;
    }
  }

  /** False while the machine does not have the container yet. */
  private async tryAttach(pod: Pod, connection: ConnectionFlags): Promise<boolean> {
    const { name: container, stdin = false, tty = false } = pod.spec?.containers[0] ?? { name: '' };
    const { signal } = this.options;
    if (!pod.spec?.nodeName) return false;
    try {
      await runRemote({ pod, container, stdin, tty, signal }, connection, this.context);
    } catch (error) {
      if (signal.aborted || !(error instanceof CliError)) throw error;
      if (!(error instanceof RefusedCommand)) {
        // The command may be a migration, which a broken connection must not end.
        this.context.stderr.write(
          `Warning: ${printable(error.message)}; output may be missing. Waiting for the command.\n`,
        );
      } else if (error.code === 401 || error.code === 403) throw error;
      // An upstream kubelet attaches only to a running container.
      else if (statusOf(pod)?.state?.terminated) await this.printLog();
      else if (hasStarted(pod) && this.isLate()) throw error;
      else return false;
    }
    return true;
  }

  private async printLog(): Promise<void> {
    const { namespace, name } = this.pod.metadata;
    const log = await this.project.http.connection.stream({
      path: pathOf(PODS, namespace, name, 'log'),
      accept: '*/*',
    });
    for await (const text of log.setEncoding('utf8') as AsyncIterable<string>) await printPaced(text, this.context);
  }

  /** The pod as it is now. Throws if its container will not start, or has been lost. */
  private async look(): Promise<Pod> {
    const { name, uid } = this.pod.metadata;
    const pod = (await this.project.client.find(this.pod)) as Pod | undefined;
    this.options.signal.throwIfAborted();
    if (!pod || pod.metadata.uid !== uid) throw new CliError(`the pod ${name} was deleted by somebody else`);
    if (statusOf(pod)?.state?.terminated) return pod;
    if (pod.status?.phase === 'Failed') throw new CliError(printable(`${name}: ${rejectionText(pod)}`));
    if (hasStarted(pod)) return pod;
    const [text, nowMs] = [waitingText(pod), this.context.clock.monotonicMs()];
    this.stuckSinceMs = STUCK.test(text) ? (this.stuckSinceMs ?? nowMs) : undefined;
    if (nowMs - (this.stuckSinceMs ?? nowMs) >= STUCK_MS) throw new CliError(printable(`${name}: ${text}`));
    if (this.isLate()) throw new CliError(printable(`${name}: timed out (${text})`));
    if (nowMs - this.beganMs > QUIET_MS) this.say(name, text);
    if (this.options.claims.length > 0)
      await this.claims.check(this.options.claims, (await this.project.client.running()).filter(isClaim));
    return pod;
  }

  private isLate(): boolean {
    return this.context.clock.monotonicMs() - this.beganMs > this.options.timeoutMs;
  }

  private pause(): Promise<void> {
    const { clock } = this.context;
    return clock.sleep(EAGERLY(clock.monotonicMs() - this.beganMs), this.options.signal);
  }

  private say(name: string, text: string): void {
    if (text !== this.said) this.context.stderr.write(`${printable(`${name}: ${text}`)}\n`);
    this.said = text;
  }
}
