/**
 * Runs the probes of the containers that run here. One worker per probe, on the clock; at most one check of a probe at
 * a time. Results are level-triggered: whoever asks gets the newest, and `onChange` says when to ask again.
 *
 * Rules (Kubernetes, "Liveness, Readiness and Startup Probes"): nothing but the startup probe runs before it succeeded;
 * a container without readiness probe is ready when started; liveness and startup condemn a container once. While a pod
 * ends, only readiness probes go on: it may serve until its containers stop (KEP-1669).
 */
import type { Cancel, Clock } from '../../base/clock.js';
import type { Stored } from '../../api/object.js';
import {
  AWAIT_PORTS_SECONDS,
  AWAITED_PORTS,
  containerAnnotation,
  MAX_AWAITED_PORTS,
} from '../../api/skein/docker-annotations.js';
import { isPort } from '../../base/ip-address.js';
import type { Container as ContainerSpec, Pod, Probe } from '../../api/types/core-v1.js';
import { wakeTimeoutMs } from '../../api/skein/sleep.js';
import { checkGrpc, checkTcp, failure, portOf, type ProbeAnswer } from './checks.js';
import { checkHttp, httpTarget } from './http-check.js';

export type ProbeKind = 'startup' | 'liveness' | 'readiness';

export interface ProbedContainer {
  readonly id: string;
  readonly startedAtMs: number;
  readonly spec: ContainerSpec;
  /** The container's annotations, which are passed on to `exec`. */
  readonly notes?: Readonly<Record<string, string>>;
  /** What was reported of this very container before this process started. */
  readonly before: { readonly started: boolean; readonly ready: boolean } | undefined;
  /** Connections wait for this container, which wakes from sleep. */
  readonly isAwaited?: boolean;
}

export interface ProberDeps {
  readonly clock: Clock;
  /** Runs a command in a container; the answer after its exit code. */
  readonly exec: (
    containerId: string,
    command: readonly string[],
    timeoutMs: number,
    notes: ProbedContainer['notes'],
  ) => Promise<ProbeAnswer>;
  readonly event: (pod: Pod, container: string, type: 'Warning', reason: string, message: string) => void;
  /** Whether the node has frozen containers of the pod. Its probes then keep their results. */
  readonly isFrozen?: (pod: Pod) => Promise<boolean>;
  /** The local address of connections to a pod; by default the kernel chooses it. */
  readonly probeSource?: (uid: string) => string | undefined;
  /** A result of this pod changed. */
  readonly onChange: (podUid: string) => void;
}

/** How often a probe of a running container had one result, by the labels of `prober_probe_total`. */
export interface ProbeCount {
  readonly container: string;
  readonly namespace: string;
  readonly pod: string;
  readonly pod_uid: string;
  readonly probe_type: string;
  readonly result: string;
  readonly count: number;
}

interface Verdict {
  readonly probe: 'liveness' | 'startup';
  readonly graceSeconds: number | undefined;
}

interface Entry {
  pod: Stored<Pod>;
  podIp: string;
  readonly container: ProbedContainer;
  readonly workers: Map<ProbeKind, ProbeWorker>;
  /** The counts by kind and result. */
  readonly counts: Map<string, number>;
  started: boolean;
  ready: boolean;
  failed: Verdict | undefined;
  /** {@link Prober.poll} runs its startup and readiness probes. */
  isPolled: boolean;
}

const POLL = { minMs: 20, maxMs: 500 };
const UNKNOWN_ATTEMPTS = 3;
const SKIPPED: ProbeAnswer = { outcome: 'unknown', output: '' };
const RESULTS: Readonly<Record<string, string>> = { success: 'successful', failure: 'failed' };

export class Prober {
  private readonly entries = new Map<string, Entry>();
  /** The ids of entries by pod: a node has many pods, and each looks up its entries often. */
  private readonly byPod = new Map<string, Set<string>>();

  constructor(private readonly deps: ProberDeps) {}

  started(id: string): boolean {
    return this.entries.get(id)?.started ?? false;
  }

  ready(id: string): boolean {
    const entry = this.entries.get(id);
    return entry !== undefined && entry.started && entry.ready;
  }

  failed(id: string): Verdict | undefined {
    return this.entries.get(id)?.failed;
  }

  /**
   * The running containers of a pod: begins probing new ones and stops for those not named. With `ending`, nothing can
   * condemn them any more.
   */
  watch(pod: Stored<Pod>, podIp: string, containers: readonly ProbedContainer[], ending = false): void {
    for (const known of this.byPod.get(pod.metadata.uid) ?? []) {
      if (!containers.some(({ id }) => id === known)) this.drop(known);
    }
    for (const container of containers) {
      const entry = this.entries.get(container.id) ?? this.begin(pod, podIp, container);
      entry.pod = pod;
      entry.podIp = podIp;
      if (ending) stopCondemning(entry);
    }
  }

  counts(): ProbeCount[] {
    return [...this.entries.values()].flatMap(({ pod: { metadata }, container, counts }) =>
      [...counts].map(([key, count]) => {
        const [kind = '', outcome = ''] = key.split(' ');
        return {
          container: container.spec.name,
          namespace: metadata.namespace,
          pod: metadata.name,
          pod_uid: metadata.uid,
          probe_type: `${kind.charAt(0).toUpperCase()}${kind.slice(1)}`,
          result: RESULTS[outcome] ?? outcome,
          count,
        };
      }),
    );
  }

  /** Stops the probes of a pod: nothing of it runs any more. */
  forget(podUid: string): void {
    for (const id of this.byPod.get(podUid) ?? []) this.drop(id);
  }

  stop(): void {
    for (const id of this.entries.keys()) this.drop(id);
  }

  private begin(pod: Stored<Pod>, podIp: string, container: ProbedContainer): Entry {
    const { startupProbe, readinessProbe, livenessProbe } = container.spec;
    const { before } = container;
    const entry: Entry = {
      pod,
      podIp,
      container,
      workers: new Map(),
      counts: new Map(),
      started: startupProbe === undefined || before?.started === true,
      ready: readinessProbe === undefined || before?.ready === true,
      failed: undefined,
      isPolled: container.isAwaited === true,
    };
    this.entries.set(container.id, entry);
    const { uid } = pod.metadata;
    const ids = this.byPod.get(uid);
    if (ids) ids.add(container.id);
    else this.byPod.set(uid, new Set([container.id]));
    if (startupProbe && !entry.started) this.work(entry, 'startup', startupProbe);
    if (livenessProbe) this.work(entry, 'liveness', livenessProbe);
    if (readinessProbe) this.work(entry, 'readiness', readinessProbe);
    if (entry.isPolled) void this.poll(entry);
    return entry;
  }

  /**
   * Finds out as early as possible that a waking container is ready, whatever the delays and periods of its probes.
   * Failures are expected meanwhile, so they are neither counted nor reported.
   */
  private async poll(entry: Entry): Promise<void> {
    const { clock } = this.deps;
    const { id, spec } = entry.container;
    const beganMs = clock.monotonicMs();
    const timeoutMs = wakeTimeoutMs(entry.pod);
    for (let waitedMs = 0; waitedMs < timeoutMs; waitedMs = clock.monotonicMs() - beganMs) {
      const kind = entry.started ? 'readiness' : 'startup';
      const probe = spec[`${kind}Probe`];
      if (!probe || this.ready(id) || this.entries.get(id) !== entry) break;
      const { outcome } = await this.askAs(entry, kind, probe).catch(() => SKIPPED);
      if (outcome === 'success') this.settle(entry, kind, probe, true);
      else await clock.sleep(Math.min(Math.max(POLL.minMs, waitedMs / 10), POLL.maxMs));
    }
    entry.isPolled = false;
  }

  private work(entry: Entry, kind: ProbeKind, probe: Probe): void {
    const worker = new ProbeWorker(this.deps.clock, probe, entry.container.startedAtMs, {
      due: () => (kind === 'startup' || entry.started) && (kind === 'liveness' || !entry.isPolled),
      check: () => this.check(entry, kind, probe),
      result: (passed) => this.settle(entry, kind, probe, passed),
    });
    entry.workers.set(kind, worker);
    worker.start();
  }

  private settle(entry: Entry, kind: ProbeKind, probe: Probe, passed: boolean): void {
    if (kind === 'readiness') {
      if (entry.ready === passed) return;
      entry.ready = passed;
    } else if (!passed) {
      const grace = probe.terminationGracePeriodSeconds;
      entry.failed = { probe: kind, graceSeconds: grace === undefined ? undefined : Number(grace) };
      stopCondemning(entry);
    } else if (kind === 'startup') {
      entry.started = true;
      entry.workers.get('startup')?.stop();
      for (const [other, worker] of entry.workers) if (other !== 'startup') worker.hurry();
    } else return;
    this.deps.onChange(entry.pod.metadata.uid);
  }

  private async check(entry: Entry, kind: ProbeKind, probe: Probe): Promise<ProbeAnswer> {
    if (await this.deps.isFrozen?.(entry.pod)) return SKIPPED;
    let answer: ProbeAnswer = failure('');
    for (let attempt = 0; attempt < UNKNOWN_ATTEMPTS; attempt++) {
      answer = await this.askAs(entry, kind, probe);
      if (answer.outcome !== 'unknown') break;
    }
    if (answer.outcome !== 'success' && (await this.deps.isFrozen?.(entry.pod))) return SKIPPED;
    const count = `${kind} ${answer.outcome}`;
    entry.counts.set(count, (entry.counts.get(count) ?? 0) + 1);
    if (this.entries.get(entry.container.id) === entry) this.report(entry, kind, answer);
    return answer;
  }

  private report({ pod, container }: Entry, kind: ProbeKind, answer: ProbeAnswer): void {
    const probe = `${kind.charAt(0).toUpperCase()}${kind.slice(1)} probe`;
    const tell = (reason: string, message: string) =>
      this.deps.event(pod, container.spec.name, 'Warning', reason, message);
    if (answer.outcome !== 'success') {
      tell('Unhealthy', `${probe} ${answer.outcome === 'unknown' ? 'errored' : 'failed'}: ${answer.output}`);
    } else if (answer.warning !== undefined) tell('ProbeWarning', `${probe} warning: ${answer.warning}`);
  }

  private askAs(entry: Entry, kind: ProbeKind, probe: Probe): Promise<ProbeAnswer> {
    return kind === 'startup' && probe.tcpSocket ? this.askPorts(entry, probe) : this.ask(entry, probe);
  }

  /** Docker publishes ports that nothing listens on, so a pod may name several and need not open any. */
  private async askPorts(entry: Entry, probe: Probe): Promise<ProbeAnswer> {
    const { pod, container } = entry;
    const listed = containerAnnotation(pod.metadata, AWAITED_PORTS, container.spec.name);
    const ports = listed?.split(',', MAX_AWAITED_PORTS).map(Number).filter(isPort) ?? [];
    const answers = await Promise.all(ports.map((port) => this.ask(entry, { ...probe, tcpSocket: { port } })));
    const answer = answers.find(({ outcome }) => outcome === 'success') ?? answers[0];
    if (!answer) return this.ask(entry, probe);
    const isOverdue = this.deps.clock.nowMs() - container.startedAtMs >= AWAIT_PORTS_SECONDS * 1000;
    if (answer.outcome === 'success' || !isOverdue) return answer;
    return { outcome: 'success', output: '', warning: `nothing listens on port ${ports.join(', ')}` };
  }

  private async ask({ pod, podIp, container }: Entry, probe: Probe): Promise<ProbeAnswer> {
    const { clock } = this.deps;
    const timeoutMs = (probe.timeoutSeconds ?? 1) * 1000;
    const { exec, httpGet, tcpSocket, grpc } = probe;
    if (exec) return this.deps.exec(container.id, exec.command ?? [], timeoutMs, container.notes);
    const source = this.deps.probeSource?.(pod.metadata.uid);
    if (httpGet) {
      const target = httpTarget(httpGet, container.spec, pod, podIp, source);
      return target ? checkHttp(target, timeoutMs, clock) : unknownPort(httpGet.port);
    }
    if (tcpSocket) {
      const port = portOf(container.spec, tcpSocket.port);
      return port === undefined
        ? unknownPort(tcpSocket.port)
        : checkTcp(tcpSocket.host || podIp, port, timeoutMs, clock, tcpSocket.host ? undefined : source);
    }
    if (grpc) return checkGrpc(podIp, grpc.port, grpc.service ?? '', timeoutMs, clock, source);
    return { outcome: 'unknown', output: `missing probe handler for ${pod.metadata.name}:${container.spec.name}` };
  }

  private drop(id: string): void {
    const entry = this.entries.get(id);
    if (!entry) return;
    for (const worker of entry.workers.values()) worker.stop();
    this.entries.delete(id);
    const { uid } = entry.pod.metadata;
    const ids = this.byPod.get(uid);
    if (ids?.delete(id) && ids.size === 0) this.byPod.delete(uid);
  }
}

function stopCondemning({ workers }: Entry): void {
  workers.get('startup')?.stop();
  workers.get('liveness')?.stop();
}

const unknownPort = (port: string | number): ProbeAnswer => ({
  outcome: 'unknown',
  output: `strconv.Atoi: parsing "${port}": invalid syntax`,
});

interface WorkerTasks {
  due(): boolean;
  check(): Promise<ProbeAnswer>;
  /** A threshold was reached. */
  result(passed: boolean): void;
}

class ProbeWorker {
  private streak = 0;
  private last: boolean | undefined;
  private cancel: Cancel | undefined;
  private stopped = false;

  constructor(
    private readonly clock: Clock,
    private readonly probe: Probe,
    private readonly startedAtMs: number,
    private readonly tasks: WorkerTasks,
  ) {}

  start(): void {
    // A clock that was set back makes the start lie in the future.
    const ranMs = Math.max(0, this.clock.nowMs() - this.startedAtMs);
    this.schedule(Math.max(0, (this.probe.initialDelaySeconds ?? 0) * 1000 - ranMs));
  }

  /** What it waited for has happened: check now (not before the initial delay). */
  hurry(): void {
    if (this.stopped) return;
    this.cancel?.();
    this.start();
  }

  stop(): void {
    this.stopped = true;
    this.cancel?.();
  }

  private schedule(ms: number): void {
    if (this.stopped) return;
    this.cancel = this.clock.timer(ms, () => void this.tick());
  }

  private async tick(): Promise<void> {
    const beganMs = this.clock.monotonicMs();
    const periodMs = Math.max(1, this.probe.periodSeconds ?? 10) * 1000;
    if (this.tasks.due()) {
      const answer = await this.tasks.check().catch(() => SKIPPED);
      if (this.stopped) return;
      if (answer.outcome !== 'unknown') this.count(answer.outcome === 'success');
    }
    this.schedule(Math.max(0, periodMs - (this.clock.monotonicMs() - beganMs)));
  }

  private count(passed: boolean): void {
    this.streak = this.last === passed ? this.streak + 1 : 1;
    this.last = passed;
    const needed = passed ? (this.probe.successThreshold ?? 1) : (this.probe.failureThreshold ?? 3);
    if (this.streak >= needed) this.tasks.result(passed);
  }
}
