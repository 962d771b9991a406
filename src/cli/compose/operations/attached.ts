/**
 * `up --abort-on-container-exit` and its relatives: starts the services, prints their logs until a container exits,
 * and stops them. A service whose completion another one waits for, such as a migration, does not end the wait.
 */
import { createInterface } from 'node:readline';
import type { Stored } from '../../../api/object.js';
import { PODS } from '../../../api/resource.js';
import type { ContainerStatus, Pod } from '../../../api/types/core-v1.js';
import { waitAtMost } from '../../../base/at-most.js';
import { rfc3339 } from '../../../base/clock.js';
import { compareText } from '../../../base/text-order.js';
import { pathOf } from '../../../client/http-client.js';
import { stop } from '../../../compose/deploy/commands/lifecycle.js';
import { neededIn, up, type UpRequest } from '../../../compose/deploy/commands/up.js';
import type { Source } from '../../../compose/deploy/images/resolve.js';
import { statusesOf } from '../../../compose/deploy/operation/progress.js';
import { containersOf, serviceOf } from '../../../compose/deploy/plans/changes.js';
import type { Session } from '../../../compose/deploy/session.js';
import { objectName, ONE_OFF_LABEL, PROJECT_LABEL } from '../../../compose/translate/names.js';
import { observe } from '../../../compose/deploy/observation/observe.js';
import type { CliContext } from '../../context.js';
import { CliError, SilentExit, systemText } from '../../failure.js';
import { printPaced } from '../../merged-logs.js';
import { printable } from '../../printers/printable.js';
import type { DeployedProject } from './deployed.js';

/** How long the last lines and the last status of a container may take to arrive. */
const DRAIN_MS = 5_000;

export interface AttachFlags {
  readonly abortOnContainerExit?: true;
  readonly abortOnContainerFailure?: true;
  readonly exitCodeFrom?: string;
  readonly logPrefix?: boolean;
  readonly detach?: true;
}

export interface Exit {
  readonly service: string;
  readonly code: number;
}

/** The exits of containers since `before`, from successive states of their pods. Pure. */
export class Exits {
  readonly all: Exit[] = [];
  private readonly seen = new Set<string>();

  constructor(before: readonly Pod[]) {
    for (const pod of before) this.note(pod);
    this.all.length = 0;
  }

  /** Returns those that are new. */
  note(pod: Pod): Exit[] {
    const found = statusesOf(pod).flatMap(({ name, state, lastState }) =>
      [lastState?.terminated, state?.terminated].flatMap((end) => {
        const key = `${pod.metadata.uid} ${name} ${end?.containerID} ${end?.startedAt}`;
        if (!end || this.seen.has(key)) return [];
        this.seen.add(key);
        return { service: name, code: end.exitCode };
      }),
    );
    this.all.push(...found);
    return found;
  }
}

const endOf = (pod: Pod) => statusesOf(pod).find(({ state }) => state?.terminated)?.state?.terminated?.finishedAt ?? '';

class Output {
  /** By pod, container and run. */
  private readonly streams = new Map<string, Promise<void>>();
  private readonly closed = new AbortController();

  constructor(
    private readonly deployed: DeployedProject,
    private readonly prefixOf: (service: string) => string,
    private readonly context: CliContext,
  ) {}

  /** `sinceTime` leaves out what a container has printed before this command. */
  follow(pod: Stored<Pod>, { name, state, restartCount }: ContainerStatus, sinceTime?: string): Promise<void> {
    if (!state?.running && !state?.terminated) return Promise.resolve();
    const key = `${pod.metadata.uid} ${name} ${restartCount}`;
    const stream =
      this.streams.get(key) ??
      this.print(pod, name, sinceTime).catch((error: unknown) => {
        if (!this.closed.signal.aborted)
          this.context.stderr.write(`Warning: output of ${name} may be missing: ${printable(systemText(error))}\n`);
      });
    this.streams.set(key, stream);
    return stream;
  }

  async close(): Promise<void> {
    await waitAtMost(this.context.clock, DRAIN_MS, Promise.all(this.streams.values()));
    this.closed.abort();
  }

  private async print({ metadata }: Stored<Pod>, container: string, sinceTime: string | undefined): Promise<void> {
    const input = await this.deployed.http.connection.stream({
      path: pathOf(PODS, metadata.namespace, metadata.name, 'log'),
      query: { container, follow: true, sinceTime },
      accept: '*/*',
      signal: this.closed.signal,
    });
    for await (const line of createInterface({ input, crlfDelay: Infinity }))
      await printPaced(`${this.prefixOf(container)}${line}\n`, this.context);
  }
}

interface Deployment {
  readonly session: Session;
  readonly source: Source;
  readonly request: UpRequest;
  readonly deployed: DeployedProject;
}

export async function upUntilExit(deployment: Deployment, flags: AttachFlags, context: CliContext): Promise<void> {
  const { session, source, request, deployed } = deployment;
  const { client, clock } = session;
  const observed = await observe(client);
  const all = neededIn(source.translate(observed), request);
  const plans = all.filter(
    ({ workload }) => workload.kind !== 'CronJob' && (workload.spec as { replicas?: number }).replicas !== 0,
  );
  const names = plans.flatMap(({ workload }) => containersOf(workload).map(({ name }) => name));
  const wanted = flags.exitCodeFrom === undefined ? undefined : objectName(flags.exitCodeFrom);
  if (wanted !== undefined && !names.includes(wanted))
    throw new CliError(printable(`--exit-code-from: ${flags.exitCodeFrom} is not among the services that are started`));
  const steps = plans
    .flatMap(({ dependencies }) => dependencies)
    .flatMap(({ service, condition }) => (condition === 'service_completed_successfully' ? objectName(service) : []));
  const ends = ({ service, code }: Exit) =>
    code !== 0 || (!flags.abortOnContainerFailure && (service === wanted || !steps.includes(service)));
  const [before, began] = [observed.machines.pods, rfc3339(clock.nowMs())];
  await up(session, source, request);

  const width = Math.max(...names.map(({ length }) => length));
  const output = new Output(deployed, (name) => (flags.logPrefix === false ? '' : `${name.padEnd(width)} | `), context);
  const exits = new Exits(before);
  const [aborted, hasCode] = [Promise.withResolvers<number>(), Promise.withResolvers<void>()];
  const pods = new Map<string, Stored<Pod>>();
  let isStopping = false;
  function look(pod: Stored<Pod>): void {
    // The pods that this `up` has replaced are no part of it.
    if (!names.includes(serviceOf(pod)) || (pod.metadata.deletionTimestamp && !pods.has(pod.metadata.uid))) return;
    pods.set(pod.metadata.uid, pod);
    const isOld = before.some(({ metadata }) => metadata.uid === pod.metadata.uid);
    const printed = Promise.all(statusesOf(pod).map((one) => output.follow(pod, one, isOld ? began : undefined)));
    for (const exit of exits.note(pod)) {
      if (exit.service === wanted) hasCode.resolve();
      const isAbort = !isStopping && ends(exit);
      isStopping ||= isAbort;
      void waitAtMost(clock, DRAIN_MS, printed).then(() => {
        context.stdout.write(`${exit.service} exited with code ${exit.code}\n`);
        const isOver = [...pods.values()].flatMap(statusesOf).every(({ state }) => state?.terminated);
        if (isAbort || (isOver && !isStopping)) aborted.resolve(exit.code);
      });
    }
  }
  const watching = new AbortController();
  const labelSelector = `${PROJECT_LABEL}=${objectName(client.project)},!${ONE_OFF_LABEL}`;
  const stopListening = context.onInterrupt?.((code) => aborted.reject(new SilentExit(code)));
  const watch = async ({ signal }: AbortController) => {
    const options = { namespace: client.namespace, labelSelector };
    const { items, resourceVersion } = await deployed.http.list(PODS, options);
    // Several may have exited while the others started, and the first decides.
    for (const pod of items.toSorted((a, b) => compareText(endOf(a), endOf(b)))) look(pod);
    for await (const event of deployed.http.watch(PODS, { ...options, resourceVersion, signal }))
      if (event.type !== 'BOOKMARK') look(event.object);
  };
  watch(watching).catch(aborted.reject);
  try {
    await aborted.promise.finally(() => {
      isStopping = true;
      stopListening?.();
      context.stdout.write('Stopping the services.\n');
      return stop(session, { ...request, services: all.map(({ name }) => name), source, isByName: false });
    });
    if (wanted !== undefined) await waitAtMost(clock, DRAIN_MS, hasCode.promise);
  } finally {
    await output.close();
    watching.abort();
  }
  const own = exits.all.filter(({ service }) => service === wanted);
  const code = wanted === undefined ? await aborted.promise : (own.find((one) => one.code !== 0) ?? own[0])?.code;
  if (code === undefined) throw new CliError(`${wanted} has ended without an exit code`);
  if (code !== 0) throw new SilentExit(code);
}
