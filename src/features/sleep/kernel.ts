/** What sleep needs of this machine. Its directory exists for as long as the kernel may have rules for it. */
import { mkdir, rm } from 'node:fs/promises';
import { networkInterfaces } from 'node:os';
import { join } from 'node:path';
import type { Clock } from '../../base/clock.js';
import { ipFamilyOf, type IpFamily } from '../../base/ip-address.js';
import { turnsOf } from '../../base/turns.js';
import { sampleFlows } from '../../node/kubelet/eviction/table-gauges.js';
import { runOrThrow } from '../../platform/host/command.js';
import { launchedCommand } from '../../platform/host/launcher.js';
import { nativeProgram } from '../../platform/host/native.js';
import { putProgram } from '../../platform/host/put-program.js';
import type { Program } from '../../platform/host/programs.js';
import { Holder, HolderError, type HolderListener, type Packet } from './holder.js';
import { countsIn, planRules, PROBE_SOURCE, type WantedRules } from './rules.js';
import { swallowsSignals } from './shells.js';
import { readSocketTables, socketsIn, sourcesIn, type Sockets } from './sockets.js';

/** Calls of `apply`, `bind` and `close` must not overlap. */
export interface Kernel {
  /** Undefined while the machine lacks that address. */
  readonly probeSource: string | undefined;
  /** Sets the rules. Resolves with the packets that were counted for each pod before that. */
  apply(wanted: WantedRules): Promise<ReadonlyMap<string, number>>;
  bind(queue: number, listener: HolderListener): Promise<void>;
  release(packets: readonly Packet[]): void;
  /** The work counts against the namespace's share of the agent's thread. */
  socketsOf(pid: number, namespace: string): Promise<Sockets>;
  /** Some of those who have lately connected to that address. */
  sourcesOf(address: string): Promise<readonly string[]>;
  /** Whether a stop signal for that process would not reach the program that it runs. */
  swallowsSignals(pid: number): Promise<boolean>;
  /** Leaves the rules. Packets for a queue are dropped from now on, and their clients send them again. */
  close(): Promise<void>;
}

const PROGRAMS = { IPv4: 'iptables', IPv6: 'ip6tables' } as const;
const run = (program: Program, args: string[], input = '') => runOrThrow(launchedCommand, program, args, { input });

export class LinuxKernel implements Kernel {
  probeSource: string | undefined;
  private holder: Holder | undefined;
  /** Whether ip6tables may have rules. That is unknown at first. */
  private hasIpv6Rules: boolean | undefined;

  constructor(
    private readonly deps: { readonly clock: Clock },
    private readonly directory: string,
  ) {}

  async apply(wanted: WantedRules): Promise<ReadonlyMap<string, number>> {
    const isUsed = wanted.pods.length + wanted.untouched.size > 0;
    if (isUsed) {
      await mkdir(this.directory, { recursive: true });
      await this.setProbeSource(true);
    }
    if (wanted.pods.some(({ addresses }) => addresses.some((one) => ipFamilyOf(one) === 'IPv6')))
      this.hasIpv6Rules = true;
    // A machine without IPv6 may lack the program or the table.
    this.hasIpv6Rules ??= countsIn(await this.saved('IPv6').catch(() => '')).size > 0;
    let all = '';
    for (const family of this.hasIpv6Rules ? (['IPv4', 'IPv6'] as const) : (['IPv4'] as const)) {
      const saved = await this.saved(family);
      const input = planRules(family, saved, wanted);
      if (input) await run(`${PROGRAMS[family]}-restore`, ['-w', '--noflush'], input);
      all += saved;
    }
    if (!isUsed) {
      await this.close();
      await rm(this.directory, { recursive: true, force: true });
    }
    return countsIn(all);
  }

  async bind(queue: number, listener: HolderListener): Promise<void> {
    if (!this.holder || this.holder.isOver) {
      const path = join(this.directory, 'holder');
      const program = nativeProgram('holder', process.arch);
      if (!program) throw new HolderError(`there is no packet holder for the architecture ${process.arch}`);
      await mkdir(this.directory, { recursive: true });
      await putProgram(path, program);
      this.holder = new Holder(path, this.deps.clock, listener);
    }
    await this.holder.bind(queue);
  }

  release(packets: readonly Packet[]): void {
    this.holder?.release(packets);
  }

  async socketsOf(pid: number, namespace: string): Promise<Sockets> {
    const tables = await readSocketTables(pid);
    return turnsOf(this.deps.clock).run(`namespace ${namespace}`, () => socketsIn(tables));
  }

  async sourcesOf(address: string): Promise<readonly string[]> {
    return sourcesIn(await sampleFlows('/proc', launchedCommand), address);
  }

  swallowsSignals(pid: number): Promise<boolean> {
    return swallowsSignals(pid);
  }

  async close(): Promise<void> {
    this.holder?.close();
    await this.setProbeSource(false);
  }

  private saved(family: IpFamily): Promise<string> {
    return run(`${PROGRAMS[family]}-save`, ['-c', '-t', 'mangle']);
  }

  /** With the scope `host`, the kernel never chooses the address as a source by itself. */
  private async setProbeSource(isWanted: boolean): Promise<void> {
    const isThere = networkInterfaces()['lo']?.some(({ address }) => address === PROBE_SOURCE) === true;
    if (isThere !== isWanted) {
      this.probeSource = undefined;
      await run('ip', ['address', isWanted ? 'replace' : 'del', `${PROBE_SOURCE}/32`, 'dev', 'lo', 'scope', 'host']);
    }
    this.probeSource = isWanted ? PROBE_SOURCE : undefined;
  }
}
