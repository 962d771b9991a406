/** One pod exhausts a resource of a small machine, case after case in one cluster. See `scripts/chaos --help`. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Json } from '../../e2e/harness/api.js';
import { eventually } from '../../support/eventually.js';
import type { Engine } from '../engine.js';
import {
  brokenBy,
  longestMs,
  overlapMs,
  tally,
  type Case,
  type Findings,
  type NodeWrite,
  type Write,
} from './findings.js';
import { HOGS, type Hog, type Resource } from './hogs.js';
import { LabMachine, localShell } from './lab-machine.js';
import type { Machine } from './machine.js';
import { hogObject, type Writer } from './pods.js';
import { clockOf, Probes } from './probes.js';
import type { CrowdVerdict } from './report.js';
import { VmMachine } from './vm-machine.js';
import { containerOf, Workloads, type Until } from './workloads.js';

const STEP_MS = 180_000;
const NAMED_WITHIN_MS = 60_000;
/** How long the machine is crowded before a second fault, which is too short for an eviction to end it for certain. */
const BEFORE_FAULT_MS = 3_000;
/** How many writes the standby makes before the old machine returns. They take three seconds. */
const WRITES_ON_STANDBY = 15;

export interface CrowdOptions {
  readonly cases: readonly Case[];
  readonly engine: Engine;
  readonly vm?: boolean;
  /** How long the pod goes on in a case without a second fault. */
  readonly forMs: number;
  /** Multiplies the time limits. */
  readonly patience: number;
  readonly log: (text: string) => void;
  readonly signal?: AbortSignal;
}

export class CrowdRun {
  private readonly machine: Machine;
  private readonly probes: Probes;
  private readonly workloads: Workloads;

  constructor(private readonly options: CrowdOptions) {
    const { cases, engine, vm, log } = options;
    const needsThrottle = cases.some(({ resource }) => HOGS[resource].megabytesPerSecond);
    this.machine = vm ? new VmMachine(log) : new LabMachine(needsThrottle, log);
    this.probes = new Probes(this.machine);
    this.workloads = new Workloads(this.machine, engine, this.until);
  }

  get logDir(): string {
    return this.machine.cluster.logDir;
  }

  async open(): Promise<void> {
    await this.machine.open(this.options.engine, STEP_MS * this.options.patience);
    this.options.log('the cluster is up');
    await this.workloads.open(this.probes.directory);
  }

  /** A case that cannot be finished ends the run, because the next needs a whole cluster. */
  async run(): Promise<CrowdVerdict> {
    const { cases, vm, log } = this.options;
    const found: Findings[] = [];
    const broken: string[] = [];
    for (const [index, one] of cases.entries()) {
      const title = `${one.resource}, then ${one.fault}`;
      log(title);
      try {
        const findings = await this.runCase(one, `hog-${index + 1}`);
        found.push(findings);
        for (const text of brokenBy(findings)) {
          log(`  BROKEN: ${text}`);
          broken.push(`${title}: ${text}`);
        }
      } catch (error) {
        log(await this.workloads.status());
        broken.push(`${title}: ${String(error)}`, `${cases.length - index} of ${cases.length} cases were not finished`);
        break;
      }
    }
    const leftOut = (Object.keys(HOGS) as Resource[]).filter((name) => !vm && HOGS[name].needsOwnKernel);
    return { machine: this.machine.text, cases: found, leftOut, broken };
  }

  async close({ keepLogs }: { readonly keepLogs: boolean }): Promise<void> {
    this.workloads.close();
    await this.machine.close();
    await this.probes.close();
    if (!keepLogs) await this.machine.cluster.forgetLogs();
  }

  private async runCase(one: Case, name: string): Promise<Findings> {
    const { machine, probes, workloads } = this;
    const hog = HOGS[one.resource];
    await workloads.gather();
    await workloads.create(hogObject(name, hog, machine.node, probes.directory));
    await workloads.ready(name);
    const before = await workloads.ready(this.databasePod);
    const earlier = await Promise.all(workloads.replicated.map((set) => workloads.failoverText(set)));
    const [clock, localClock] = [await clockOf(machine.shell), await clockOf(localShell)];
    const onMachine = (writer: Writer) => probes.writes(name, writer, machine.node, clock);
    const onStandby = () => probes.writes(name, 'replicated', machine.standby.name, localClock);
    const written = new Map<string, { writer: Writer; write: NodeWrite }>();
    const collect = async () => {
      for (const writer of ['replicated', 'local'] as const)
        for (const write of await onMachine(writer)) written.set(write.id, { writer, write });
      for (const write of await onStandby()) written.set(write.id, { writer: 'replicated', write });
    };
    const writesOf = (writer: Writer) =>
      [...written.values()].filter((it) => it.writer === writer).map((it) => it.write);

    const rows: Write[] = [];
    const committing = new AbortController();
    const client = workloads.commit(rows, committing.signal);
    let namedMs: number | undefined;
    let [faultMs, takenOverMs] = [-Infinity, Infinity];
    let samples;
    try {
      await probes.startWriters(name);
      await this.until(
        'all three write',
        async () =>
          rows.length > 0 && (await onMachine('local')).length > 0 && (await onMachine('replicated')).length > 0,
      );
      // Otherwise a failover could leave all of them behind, and none would have to be there.
      if (one.fault !== 'none') await workloads.copiedPast(Date.now() + clock.aheadMs + clock.errorMs);
      const sampled = await probes.watch(containerOf(before).containerID.replace(/.*\//, ''), clock);
      await this.exhaust(name, hog);
      if (one.fault === 'none') namedMs = await this.endure(name, hog);
      else {
        await sleep(BEFORE_FAULT_MS);
        // A virtual machine forgets the writers' notes with its power.
        await this.until('the notes can be read', () => collect().then(() => true));
        await (one.fault === 'cut' ? machine.cut() : machine.powerOff());
        faultMs = Date.now();
        this.options.log(`  ${one.fault}`);
        await workloads.ready(this.databasePod, machine.standby.name);
        takenOverMs = Date.now();
        await this.until(
          'the standby writes',
          async () => (await onStandby()).filter(({ fromMs }) => fromMs > takenOverMs).length >= WRITES_ON_STANDBY,
        );
        this.options.log('  the standby has taken over');
      }
      if (hog.megabytesPerSecond && one.fault !== 'power') await machine.limitDisk(0);
      if (one.fault === 'power') await machine.powerOn();
      await this.until('the pod can be stopped', () => probes.stopHog().then(() => true));
      samples = await sampled();
      if (one.fault === 'cut') await machine.heal();
      await workloads.remove(name);
      const endedMs = Date.now();
      await this.until('the database commits again', () => rows.some(({ fromMs }) => fromMs > endedMs));
    } finally {
      committing.abort();
      await client;
    }
    const database = fateOf(before, await workloads.ready(this.databasePod));
    await workloads.nodeRecovered();
    await workloads.ready('local-0');
    await probes.stopWriters();
    await collect();

    // A failover may lose what the old machine wrote after the time that the claim names. A move loses nothing.
    const [rowsLeftMs = Infinity, recordsLeftMs = Infinity] = await Promise.all(
      (one.fault === 'none' ? [] : workloads.replicated).map(
        async (set, index) => (await workloads.leftBehindMs(set, earlier[index])) - clock.aheadMs - clock.errorMs,
      ),
    );
    const records = (writer: Writer) => workloads.takeRecords(writer, name);
    const ranOn = samples.filter(({ atMs }) => atMs > takenOverMs);
    return {
      ...one,
      twoWritersMs: Math.round(Math.max(overlapMs(writesOf('replicated')), longestMs(ranOn, 'runs'))),
      writes: {
        database: tally(rows, await workloads.rows(), ({ fromMs, toMs }) => toMs >= rowsLeftMs && fromMs < faultMs),
        'replicated volume': tally(
          writesOf('replicated'),
          await records('replicated'),
          ({ node, toMs }) => node === machine.node && toMs >= recordsLeftMs,
        ),
        'local volume': tally(
          writesOf('local'),
          await records('local'),
          ({ fromMs }) => one.fault === 'power' && fromMs < faultMs,
        ),
      },
      frozenMs: Math.round(longestMs(samples, 'frozen')),
      database,
      longestPauseMs: Math.max(0, ...rows.slice(1).map(({ toMs }, index) => toMs - (rows[index]?.toMs ?? toMs))),
      namedMs,
    };
  }

  /** Resolves when the pod gets no more of the resource, or was ended for what it took. */
  private async exhaust(name: string, hog: Hog): Promise<void> {
    if (hog.megabytesPerSecond) await this.machine.limitDisk(hog.megabytesPerSecond);
    await this.probes.startHog(name);
    await this.until('the pod exhausts the resource', async () => {
      const pod = await this.workloads.pod(name);
      const ended = containerOf(pod)?.lastState?.terminated ?? containerOf(pod)?.state?.terminated;
      return pod?.status.reason === 'Evicted' || ended?.reason === 'OOMKilled' || this.probes.hasReached();
    });
    this.options.log(`  the pod ${hog.text}`);
  }

  /** Lets the pod go on. Resolves with the time that `skein status` took to name it. */
  private async endure(name: string, { cause }: Hog): Promise<number | undefined> {
    const { forMs, patience, log, signal } = this.options;
    const beganMs = Date.now();
    let namedMs: number | undefined;
    while (namedMs === undefined && Date.now() - beganMs < NAMED_WITHIN_MS * patience) {
      const problem = await this.workloads.problemAbout(name, cause).catch(() => undefined);
      if (problem === undefined) await sleep(1_000, undefined, { signal });
      else {
        namedMs = Date.now() - beganMs;
        log(problem.trimEnd().replace(/^/gm, '    '));
      }
    }
    if (namedMs === undefined) log((await this.workloads.status()).trimEnd().replace(/^/gm, '    '));
    await sleep(Math.max(0, beganMs + forMs - Date.now()), undefined, { signal });
    return namedMs;
  }

  private get databasePod(): string {
    return `${this.options.engine.statefulSet}-0`;
  }

  private readonly until: Until = async (what, probe) => {
    const { patience, signal } = this.options;
    const polling = { pollMs: 250, mostPollMs: 500 * patience, between: () => signal?.throwIfAborted() };
    return (await eventually(what, STEP_MS * patience, probe, polling)).value;
  };
}

function fateOf(before: Json, after: Json): Findings['database'] {
  if (after.spec.nodeName !== before.spec.nodeName) return 'moved';
  if (after.metadata.uid !== before.metadata.uid) return 'evicted';
  return containerOf(after).containerID === containerOf(before).containerID ? 'stayed' : 'restarted';
}
