/** One `skein agent` process on a host of the lab. */
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { appendFile, open, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { ALLOCATOR } from '../../../src/platform/host/frugal-memory.js';
import { must } from './command.js';
import type { Lab } from './lab.js';
import { commandLine, MAIN } from './program.js';

export { MAIN };

export class Agent {
  readonly name: string;
  /** Where it is reached now. */
  address: string;
  /** False: it finds its address by itself, and follows it. */
  toldAddress: boolean;
  readonly dataDir: string;
  /** Variables of its environment beside those of this process. */
  readonly env: Record<string, string> = { SKEIN_REBOOT_COMMAND: 'false' };
  /** The main module of its next start. */
  main = MAIN;
  private child: ChildProcess | undefined;

  constructor(
    private readonly lab: Lab,
    readonly host: number,
    readonly logFile: string,
  ) {
    this.name = `h${host}`;
    this.address = lab.address(host);
    this.toldAddress = !lab.hasSites;
    this.dataDir = lab.dataDir(host);
    // These hosts share one machine, whose CPU wireguard-go would take from the tests. Labs with sites keep the default.
    if (!lab.hasSites) this.env['SKEIN_POD_NETWORK'] = 'auto';
  }

  get running(): boolean {
    return this.child !== undefined && this.child.exitCode === null && this.child.signalCode === null;
  }

  get pid(): number {
    return this.child?.pid ?? 0;
  }

  get kubeconfig(): string {
    return join(this.dataDir, 'admin.kubeconfig');
  }

  /** The flags every agent of the lab is started with. */
  flags(dataDir = this.dataDir): string[] {
    const docker = this.lab.dockerHost(this.host);
    const address = this.toldAddress ? ['--address', this.address] : [];
    const socket = [
      this.lab.runtime === 'cri' ? '--cri-endpoint' : '--containerd-address',
      this.lab.containerdAddress(this.host),
    ];
    const runtime = this.lab.runtime === 'docker' ? [] : ['--runtime', this.lab.runtime, ...socket];
    return ['--name', this.name, '--data-dir', dataDir, ...address, '--docker-host', docker, ...runtime];
  }

  /** The command line of `skein …` on this host. */
  skein(...args: string[]): { program: string; args: string[]; env: Record<string, string> } {
    return this.lab.commandOn(this.host, commandLine(this.main, ...args));
  }

  /** Starts the process; does not wait until it is ready. */
  async start(...flags: string[]): Promise<void> {
    if (this.running) throw new Error(`agent ${this.name} runs already`);
    await appendFile(this.logFile, `--- start of ${this.name} at ${new Date().toISOString()}\n`);
    const log = await open(this.logFile, 'a');
    const { program, args, env } = this.skein('agent', ...this.flags(), ...flags);
    this.child = spawn(program, args, {
      // As the service of an installed machine.
      env: { ...process.env, ...ALLOCATOR, ...env, ...this.env },
      stdio: ['ignore', log.fd, log.fd],
    });
    await log.close();
  }

  /** kill -9, and waits until it is gone. */
  async kill(): Promise<void> {
    await this.end('SIGKILL');
  }

  /** SIGTERM, and waits for the clean end; resolves with the exit code. */
  async stop(): Promise<number | null> {
    await this.end('SIGTERM');
    return this.child?.exitCode ?? null;
  }

  /** SIGPWR, as at a shutdown of the machine, and waits for the clean end; resolves with the exit code. */
  async shutDown(): Promise<number | null> {
    await this.end('SIGPWR');
    return this.child?.exitCode ?? null;
  }

  private async end(signal: NodeJS.Signals): Promise<void> {
    const { child } = this;
    if (!child || !this.running) return;
    const gone = once(child, 'exit');
    child.kill(signal);
    await gone;
  }

  async logTail(lines = 40): Promise<string> {
    const text = await readFile(this.logFile, 'utf8').catch(() => '');
    return text.trimEnd().split('\n').slice(-lines).join('\n');
  }

  async createToken(...flags: string[]): Promise<string> {
    const { program, args, env } = this.skein('token', 'create', '--data-dir', this.dataDir, ...flags);
    return (await must(program, args, { env })).trim();
  }
}
