/** A host of the lab as the crowded machine. It founds the cluster, so it also holds the roles at first. */
import { Cluster } from '../../e2e/harness/cluster.js';
import { Shell } from '../../release/install/shell.js';
import type { Engine } from '../engine.js';
import type { Machine } from './machine.js';

const HOST = 1;
/** As RestartSec of the service. */
const RESTART_MS = 2_000;

export const localShell = new Shell('this machine', (script) => ['bash', '-c', script], 3_600_000);

export class LabMachine implements Machine {
  readonly text = 'a host of the lab, confined by cgroups and a loop file';
  readonly node = `h${HOST}`;
  readonly isEmulated = false;
  readonly cluster = new Cluster();
  readonly shell = localShell;
  private restarts: NodeJS.Timeout | undefined;

  constructor(
    private readonly needsThrottle: boolean,
    private readonly log: (text: string) => void,
  ) {}

  get standby() {
    return this.cluster.agent(2);
  }

  async open(engine: Engine, limitMs: number): Promise<void> {
    await this.cluster.lab.up(3);
    // This replaces the host's disk, so the images are copied afterwards.
    await this.lab('confine', ...(this.needsThrottle ? ['--throttle'] : []));
    await this.cluster.useHosts([1, 2, 3]);
    await engine.prepare?.(this.cluster);
    await this.cluster.startAgents(limitMs);
    this.keepAgentUp();
  }

  async restartAgent(): Promise<void> {
    clearInterval(this.restarts);
    await this.cluster.agent(HOST).stop();
    await this.startAgent();
  }

  limitDisk = (megabytesPerSecond: number) => this.lab('bandwidth', megabytesPerSecond);
  cut = () => this.lab('cut');
  heal = () => this.lab('heal');

  async powerOff(): Promise<void> {
    clearInterval(this.restarts);
    await this.lab('power-cut');
  }

  async powerOn(): Promise<void> {
    await this.lab('start');
    await this.startAgent();
  }

  async close(): Promise<void> {
    clearInterval(this.restarts);
    await this.cluster.close();
  }

  private async startAgent(): Promise<void> {
    await this.cluster.agent(HOST).start();
    this.keepAgentUp();
  }

  private keepAgentUp(): void {
    const agent = this.cluster.agent(HOST);
    this.restarts = setInterval(() => {
      if (agent.running) return;
      this.log('  the agent has ended, and is started again');
      agent.start().catch((error: unknown) => this.log(String(error)));
    }, RESTART_MS);
  }

  private async lab(command: string, ...args: readonly (string | number)[]): Promise<void> {
    await this.cluster.lab.run(command, HOST, ...args);
  }
}
