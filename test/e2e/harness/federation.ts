/**
 * Separate clusters on the hosts of one lab. All have the default pod and Service ranges, which therefore overlap. Hosts are numbered through:
 * with `{ home: 2, standby: 1 }`, hosts 1 and 2 are `home` and host 3 is `standby`.
 */
import assert from 'node:assert/strict';
import { spawn, type ChildProcess } from 'node:child_process';
import { open } from 'node:fs/promises';
import { join } from 'node:path';
import type { Agent } from './agent.js';
import type { Api } from './api.js';
import { Cluster } from './cluster.js';
import { must, run, type Result, type RunOptions } from './command.js';
import { Lab } from './lab.js';
import { commandLine, MAIN } from './program.js';
import { dump } from './report.js';
import { eventually } from '../../support/eventually.js';

/** One of the clusters. */
export class Member extends Cluster {
  constructor(
    lab: Lab,
    readonly name: string,
    readonly hosts: readonly number[],
  ) {
    super(lab);
  }

  /** The first agent that runs, or else the first. */
  get entry(): Agent {
    return this.agents.find(({ running }) => running) ?? this.agent(this.hosts[0] ?? 0);
  }

  anyApi(): Promise<Api> {
    return this.api(this.entry.host);
  }

  /** Runs `skein …` as the administrator, on a machine of this cluster. */
  trySkein(words: readonly string[], options: RunOptions = {}): Promise<Result> {
    const { program, args, env } = this.entry.skein(...words);
    return run(program, args, { ...options, env: { ...env, KUBECONFIG: this.entry.kubeconfig, ...options.env } });
  }

  /** As {@link trySkein}; rejects unless it ends with 0. Resolves with its output. */
  async skein(...words: readonly string[]): Promise<string> {
    const { code, stdout, stderr } = await this.trySkein(words, { timeoutMs: 180_000 });
    assert.equal(code, 0, `skein ${words.join(' ')} at ${this.name} ended with ${code}: ${stderr}${stdout}`);
    return stdout.trim();
  }

  /** Pulls the plug of every machine: agents, engines and containers die. */
  async powerOff(): Promise<void> {
    await Promise.all(this.hosts.map((host) => this.lab.run('kill', host)));
    await this.killAgents();
  }

  /** Powers the machines on, and waits until their agents are ready. */
  async powerOn(): Promise<void> {
    await Promise.all(this.hosts.map((host) => this.lab.run('start', host)));
    await Promise.all(this.agents.map((agent) => agent.start()));
    await this.allReady();
  }

  /** Stops the agents in their tracks (SIGSTOP); their containers go on. */
  freeze(): void {
    for (const { running, pid } of this.agents) if (running) process.kill(pid, 'SIGSTOP');
  }

  thaw(): void {
    for (const { running, pid } of this.agents) if (running) process.kill(pid, 'SIGCONT');
  }
}

export interface FederationOptions {
  /** One more host, which runs `skein link witness`. */
  readonly witness?: boolean;
}

export class Federation<Name extends string> {
  readonly lab = new Lab();
  readonly members: Readonly<Record<Name, Member>>;
  private readonly hostCount: number;

  private witness: ChildProcess | undefined;

  /** @param sizes machines of each cluster. */
  constructor(
    sizes: Readonly<Record<Name, number>>,
    private readonly options: FederationOptions = {},
  ) {
    let count = 0;
    const members = Object.entries<number>(sizes).map(([name, size]) => {
      const hosts = Array.from({ length: size }, () => ++count);
      return [name, new Member(this.lab, name, hosts)];
    });
    this.members = Object.fromEntries(members) as Record<Name, Member>;
    this.hostCount = count + (options.witness ? 1 : 0);
  }

  get all(): Member[] {
    return Object.values(this.members);
  }

  /** Starts the hosts and founds the clusters side by side. They are not linked yet. `sites`: as for `scripts/lab up --sites`. */
  async open(sites?: string): Promise<void> {
    await this.lab.up(this.hostCount, ...(sites === undefined ? [] : ['--sites', sites]));
    for (const member of this.all) await member.useHosts(member.hosts);
    if (this.options.witness) await this.startThirdSite();
    await Promise.all(this.all.map((member) => member.startAgents()));
  }

  /** Links two clusters, each under the other's name, and shares the namespaces both ways. */
  async link(one: Member, other: Member, ...namespaces: readonly string[]): Promise<void> {
    const share = namespaces.length > 0 ? ['--share', namespaces.join(',')] : [];
    await other.skein('link', 'add', one.name, await one.skein('link', 'token', other.name, ...share), ...share);
  }

  /** Links a cluster to the witness, under the name `witness`. */
  async linkWitness(member: Member): Promise<void> {
    const { program, args, env } = this.witnessCommand('--token', member.name);
    const { value: token } = await eventually('the witness runs', 60_000, () => must(program, args, { env }), {
      mostPollMs: 1_000,
    });
    await member.skein('link', 'add', 'witness', token.trim());
  }

  private witnessCommand(...flags: string[]) {
    const words = ['link', 'witness', '--data-dir', this.lab.dataDir(this.hostCount), ...flags];
    return this.lab.commandOn(this.hostCount, commandLine(MAIN, ...words));
  }

  private async startThirdSite(): Promise<void> {
    const log = await open(join(this.all[0]?.logDir ?? '', 'witness.log'), 'a');
    const { program, args, env } = this.witnessCommand();
    this.witness = spawn(program, args, { env: { ...process.env, ...env }, stdio: ['ignore', log.fd, log.fd] });
    await log.close();
  }

  /** No packet passes between `member` and `others` (all other hosts unless given). This process still reaches everybody. */
  cut(member: Member, others?: readonly Member[]): Promise<void> {
    const all = Array.from({ length: this.hostCount }, (_, index) => index + 1);
    const beyond = others?.flatMap(({ hosts }) => hosts) ?? all.filter((host) => !member.hosts.includes(host));
    return this.lab.split(member.hosts.join(' '), beyond.join(' '));
  }

  heal(): Promise<void> {
    return this.lab.join();
  }

  async describe(): Promise<string> {
    const parts = this.all.map(async (member) => `=== cluster ${member.name}\n${await member.describe()}`);
    return (await Promise.all(parts)).join('\n');
  }

  async close({ keepLogs = false } = {}): Promise<void> {
    this.witness?.kill('SIGKILL');
    await Promise.all(this.all.map((member) => member.killAgents()));
    await this.lab.down();
    if (!keepLogs) await this.all[0]?.forgetLogs();
  }
}

/** Declares set-up and tear-down of several clusters for the enclosing suite. */
export function useFederation<Name extends string>(
  sizes: Readonly<Record<Name, number>>,
  { sites, ...options }: FederationOptions & { readonly sites?: string } = {},
): Federation<Name> {
  const federation = new Federation(sizes, options);
  let failed = false;
  const report = async () => {
    failed = true;
    dump(await federation.describe());
  };
  before('the clusters are up', async function () {
    this.timeout(180_000);
    try {
      await federation.open(sites);
    } catch (error) {
      await report();
      throw error;
    }
  });
  afterEach('show the logs of a failure', async function () {
    this.timeout(20_000);
    if (this.currentTest?.state === 'failed') await report();
  });
  after('the clusters are gone', async function () {
    this.timeout(120_000);
    await federation.close({ keepLogs: failed });
  });
  return federation;
}
