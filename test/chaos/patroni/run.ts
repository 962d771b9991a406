/** `scripts/chaos --patroni`: the example of docs/storage/postgresql.md on three hosts under faults. No acknowledged commit may be lost. */
import assert from 'node:assert/strict';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { seededRandom } from '../../../src/base/random.js';
import type { Json } from '../../e2e/harness/api.js';
import { must } from '../../e2e/harness/command.js';
import { ROOT } from '../../e2e/harness/lab.js';
import { eventually } from '../../support/eventually.js';
import type { Place } from '../engine.js';
import { Commits, commitsOfSecondPrimaries, longestPauseMs, lostCommits, PASSWORD, query, TABLE } from './commits.js';
import { planPatroniFaults, type PatroniFault, type PatroniFaultName, type Roles } from './faults.js';
import { Machines } from './machines.js';

export interface PatroniOptions {
  readonly seed: number;
  /** New faults begin for so long. */
  readonly forMs: number;
  readonly faults: readonly PatroniFaultName[];
  readonly patience: number;
  /** Keeps the example's `synchronous_mode_strict`. Without it a lone primary commits, so only its lock protects the data. */
  readonly strict: boolean;
  readonly log: (text: string) => void;
  readonly signal: AbortSignal;
}

interface Episode {
  readonly fault: string;
  readonly hosts: readonly number[];
  readonly failedOver: boolean;
  /** The longest time without an acknowledged commit. */
  readonly pauseMs: number;
}

export interface PatroniVerdict {
  readonly seed: number;
  readonly tookMs: number;
  readonly acknowledged: number;
  readonly lost: number;
  readonly canaries: Machines['canaries'];
  readonly episodes: readonly Episode[];
  readonly broken: readonly string[];
}

const HOSTS = [1, 2, 3];
const IMAGE = join(ROOT, 'test/database/patroni-image');
const IMAGE_MS = 900_000;
/** How long the three members may take to replicate again, in milliseconds. */
const SETTLE_MS = 240_000;
const POLL_MS = 2_000;
const CORE = '/api/v1/namespaces/default';
const NODE_PORT = 30_432;
/** Leads from each host's address to the member on that host, whatever its role. */
const MEMBERS = {
  metadata: { name: 'members' },
  spec: {
    type: 'NodePort',
    externalTrafficPolicy: 'Local',
    publishNotReadyAddresses: true,
    selector: { app: 'pg' },
    ports: [{ port: 5432, nodePort: NODE_PORT }],
  },
};
const STANDBYS = "select application_name, sync_state from pg_stat_replication where state = 'streaming'";

export class PatroniRun {
  private readonly machines = new Machines();
  private readonly cluster = this.machines.cluster;
  private readonly commits = new Commits();
  private readonly writing = new AbortController();
  private clients: Promise<void>[] = [];
  private readonly episodes: Episode[] = [];
  private readonly broken: string[] = [];
  private readonly lost = new Set<number>();
  private readonly limitMs: number;

  constructor(private readonly options: PatroniOptions) {
    this.limitMs = SETTLE_MS * options.patience;
  }

  get logDir(): string {
    return this.cluster.logDir;
  }

  async open(): Promise<void> {
    const { cluster, options } = this;
    options.log(`hosts and agents start (logs in ${cluster.logDir})`);
    await must(IMAGE, [], { timeoutMs: IMAGE_MS });
    await this.machines.open(HOSTS.length, this.limitMs);
    const loads = HOSTS.map((host) => cluster.lab.exec(host, [IMAGE, 'load'], { timeoutMs: IMAGE_MS }));
    for (const { code, stderr } of await Promise.all(loads)) assert.equal(code, 0, stderr);
    options.log('Patroni starts');
    const api = await cluster.api(1);
    const stringData = { postgres: PASSWORD, replicator: PASSWORD, patroni: PASSWORD };
    await api.call('POST', `${CORE}/secrets`, { metadata: { name: 'pg' }, stringData });
    await api.call('POST', `${CORE}/services`, MEMBERS);
    const example = await cluster.example('postgresql/patroni.yaml');
    const input = example.replace('synchronous_mode_strict: true', `synchronous_mode_strict: ${options.strict}`);
    await cluster.kubectlMust(1, ['apply', '-f', '-'], { input });
    await query(this.place((await this.settled()).primary), TABLE);
    this.clients = HOSTS.map((host) => this.commits.run(host, this.place(host), this.writing.signal));
  }

  async run(): Promise<PatroniVerdict> {
    const { seed, faults, forMs, signal } = this.options;
    const beganMs = performance.now();
    const plan = planPatroniFaults(faults, seededRandom(seed));
    try {
      let roles = await this.committing();
      while (performance.now() - beganMs < forMs && !signal.aborted && this.lost.size === 0) {
        roles = await this.episode(plan.next().value, roles);
      }
      await this.finish();
    } catch (error) {
      this.broken.push(`the run ended early: ${error instanceof Error ? error.message : String(error)}`);
    }
    const { acknowledged } = this.commits;
    const { canaries } = this.machines;
    const second = commitsOfSecondPrimaries(acknowledged);
    if (this.lost.size > 0) this.broken.push(`${this.lost.size} acknowledged commits are lost`);
    if (second.length > 0) this.broken.push(`a second primary acknowledged ${second.length} commits`);
    if (canaries.dropped * 2 < canaries.written) this.broken.push('the power cuts did not drop unsynced data');
    const { episodes, broken } = this;
    const tookMs = performance.now() - beganMs;
    return { seed, tookMs, acknowledged: acknowledged.length, lost: this.lost.size, canaries, episodes, broken };
  }

  async close({ keepLogs }: { readonly keepLogs: boolean }): Promise<void> {
    this.writing.abort();
    await Promise.all(this.clients);
    if (keepLogs) await this.saveMemberLogs();
    await this.cluster.close();
    if (!keepLogs) await this.cluster.forgetLogs();
  }

  /** One fault, until all three members replicate again. Resolves with their roles then. */
  private async episode(fault: PatroniFault, before: Roles): Promise<Roles> {
    const { log, signal } = this.options;
    const hosts = fault.hits.map((role) => before[role]);
    const fromMs = performance.now();
    log(`${fault.text} (${hosts.map((host) => `h${host}`).join(' ')}) for ${fault.seconds} s`);
    const mend = await this.begin(fault, hosts);
    await sleep(fault.seconds * 1000, undefined, { signal }).catch(() => undefined);
    await mend();
    const after = await this.committing();
    if (fault.action === 'power') await this.machines.countCanaries(hosts);
    const expected = [...this.commits.acknowledged];
    const rows = await this.patiently('the rows can be read', async () =>
      query(this.place((await this.roles()).primary), 'select n from commits'),
    );
    for (const { number } of lostCommits(expected, rows)) this.lost.add(number);
    const pauseMs = Math.round(longestPauseMs(expected, fromMs));
    this.episodes.push({ fault: fault.text, hosts, failedOver: after.primary !== before.primary, pauseMs });
    log(
      `  primary h${after.primary}; ${expected.length} commits, ${this.lost.size} lost; ` +
        `none for ${(pauseMs / 1000).toFixed(1)} s`,
    );
    return after;
  }

  /** Resolves with what ends the fault. */
  private async begin({ action }: PatroniFault, hosts: readonly number[]): Promise<() => Promise<unknown>> {
    const { cluster, machines } = this;
    switch (action) {
      case 'isolate':
        await cluster.lab.split(hosts.join(' '), HOSTS.filter((host) => !hosts.includes(host)).join(' '));
        return () => cluster.lab.join();
      case 'power':
        await machines.powerOff(hosts);
        return () => machines.powerOn(hosts);
      case 'kill':
        await Promise.all(hosts.map((host) => cluster.agent(host).kill()));
        return () => Promise.all(hosts.map((host) => cluster.agent(host).start()));
    }
  }

  /** Every member must have every commit, and no merge may have overridden an object that needs a majority. */
  private async finish(): Promise<void> {
    this.writing.abort();
    await Promise.all(this.clients);
    for (const host of this.lost.size === 0 ? HOSTS : []) {
      await this.patiently(`the member on h${host} has every commit`, async () => {
        const rows = await query(this.place(host), 'select n from commits');
        assert.equal(lostCommits(this.commits.acknowledged, rows).length, 0, 'commits are missing');
        return true;
      });
    }
    const { items } = await (await this.cluster.api(1)).get('/skein/v1/conflicts?namespace=default');
    for (const { resource, name, field } of items as Json[]) {
      if (/^(data-)?pg(-|$)/.test(name)) this.broken.push(`a merge overrode ${field} of ${resource}/${name}`);
    }
  }

  private async committing(): Promise<Roles> {
    const fromMs = performance.now();
    return this.patiently('three members replicate, and commits are acknowledged', async () => {
      const roles = await this.roles();
      assert.ok((this.commits.acknowledged.at(-1)?.sentMs ?? 0) > fromMs, 'no commit is acknowledged');
      return roles;
    });
  }

  private settled(): Promise<Roles> {
    return this.patiently('three members replicate', () => this.roles());
  }

  /** Rejects unless the agents are one cluster, and the one pod behind the primary's Service streams to both others. */
  private async roles(): Promise<Roles> {
    const { cluster } = this;
    for (const agent of cluster.agents) assert.ok(agent.running, `the agent of ${agent.name} ended by itself`);
    const api = await cluster.api(1);
    assert.equal((await api.get('/skein/v1/status')).view?.members.length, HOSTS.length, 'peers are missing');
    const pods = await api.list(`${CORE}/pods?labelSelector=app=pg`);
    const hostOf = (name: string | undefined) => {
      const node = pods.find(({ metadata }) => metadata.name === name)?.spec.nodeName;
      return cluster.agents.find((agent) => agent.name === node)?.host ?? assert.fail(`no host runs ${name}`);
    };
    const { subsets = [] } = await api.get(`${CORE}/endpoints/pg-primary`);
    const served: Json[] = subsets.flatMap(({ addresses = [] }: Json) => addresses);
    assert.equal(served.length, 1, `the primary's Service has ${served.length} endpoints`);
    const primary = hostOf(served[0].targetRef.name);
    const standbys = (await query(this.place(primary), STANDBYS)).map((row) => row.split('|'));
    const standby = (state: string) =>
      hostOf(standbys.find(([, its]) => its === state)?.[0] ?? assert.fail(`h${primary} has no ${state} standby`));
    return { primary, synchronous: standby('sync'), other: standby('async') };
  }

  private async patiently<T>(what: string, attempt: () => Promise<T>): Promise<T> {
    return (await eventually(what, this.limitMs, async () => ({ result: await attempt() }), { mostPollMs: POLL_MS }))
      .value.result;
  }

  private place(host: number): Place {
    return { address: this.cluster.agent(host).address, port: NODE_PORT };
  }

  private async saveMemberLogs(): Promise<void> {
    for (const { host } of this.cluster.agents) {
      const { lab, logDir } = this.cluster;
      const { stdout: ids } = await lab.exec(host, [
        'docker',
        'ps',
        '--all',
        '--quiet',
        '--filter',
        'ancestor=patroni:skein',
      ]);
      for (const id of ids.split('\n').filter((line) => line !== '')) {
        const { stdout, stderr } = await lab.exec(host, ['docker', 'logs', id]);
        await writeFile(join(logDir, `h${host}-patroni-${id}.log`), stdout + stderr);
      }
    }
  }
}

export function patroniText({ seed, tookMs, acknowledged, lost, canaries, episodes, broken }: PatroniVerdict): string {
  const rows = [...new Set(episodes.map(({ fault }) => fault))].map((fault) => {
    const all = episodes.filter((episode) => episode.fault === fault);
    const pauses = all.map(({ pauseMs }) => (pauseMs / 1000).toFixed(0)).join(', ');
    const failovers = all.filter(({ failedOver }) => failedOver).length;
    return `  ${all.length} x ${fault}: ${failovers} failovers; no commit for ${pauses} s`;
  });
  return [
    `seed ${seed}: ${episodes.length} faults in ${(tookMs / 60_000).toFixed(1)} minutes`,
    ...rows,
    `power cuts dropped ${canaries.dropped} of ${canaries.written} files that were written without fsync`,
    `${acknowledged} commits acknowledged, ${lost} lost`,
    ...broken.map((text) => `BROKEN: ${text}`),
  ].join('\n');
}
