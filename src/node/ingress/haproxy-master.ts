/** The master process of one HAProxy, found by its pid file. */
import { readFile, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { conf } from './emitter.js';
import { commandLineOf, isHaproxyOf, type HaproxyDeps } from './haproxy-process.js';
import { socketSender, type Send } from './runtime-api.js';

/** A copy of the configuration that was loaded last; `haproxy.cfg` may hold one that was rejected. */
export const SERVING = 'serving.cfg';

const STOP_TIMEOUT_MS = 10_000;
const EXEC_TRIES = 5;
const EXEC_MS = 20;

export class Master {
  /** Sends to the runtime API of the current worker. */
  readonly send: Send;
  private known: number | undefined;

  constructor(
    private readonly deps: HaproxyDeps,
    private readonly directory: string,
  ) {
    this.send = socketSender(deps.clock, join(directory, 'run/admin.sock'));
  }

  /**
   * Undefined unless it is running. The pid is remembered, because the file disappears for a moment during a reload.
   */
  async pid(): Promise<number | undefined> {
    if (this.known !== undefined && (await this.isOurs(this.known))) return this.known;
    const pid = Number.parseInt(await readFile(join(this.directory, 'run/pid'), 'utf8').catch(() => ''), 10);
    this.known = pid > 1 && (await this.isOurs(pid)) ? pid : undefined;
    return this.known;
  }

  /** The pid of the worker that accepts connections. */
  async worker(): Promise<string | undefined> {
    const info = await this.send(conf`show info`).catch(() => '');
    return info.includes('Stopping: 1') ? undefined : /^Pid: (\d+)/m.exec(info)?.[1];
  }

  async ports(): Promise<number[]> {
    if ((await this.pid()) === undefined) return [];
    const text = await readFile(join(this.directory, SERVING), 'utf8').catch(() => '');
    return [...text.matchAll(/^ {2}bind :(\d+)/gm)].map(([, port]) => Number(port));
  }

  /** Returns once no new connection is accepted. */
  async stop(): Promise<void> {
    const { clock, command } = this.deps;
    const until = clock.monotonicMs() + STOP_TIMEOUT_MS;
    for (let pid = await this.pid(); pid !== undefined; pid = await this.pid()) {
      // Repeated, because a master that is reloading misses the signal.
      await command.run('kill', [clock.monotonicMs() < until ? '-USR1' : '-TERM', String(pid)]);
      await clock.sleep(20);
      if ((await this.worker()) === undefined) break;
    }
    // The process may still be finishing connections, and must not be mistaken for one that can be reloaded.
    this.known = undefined;
    await rm(join(this.directory, 'run/pid'), { force: true });
  }

  private async isOurs(pid: number): Promise<boolean> {
    for (let tries = 0; tries < EXEC_TRIES; tries++) {
      const commandLine = await commandLineOf(pid);
      if (commandLine !== '') return isHaproxyOf(commandLine, this.directory);
      await this.deps.clock.sleep(EXEC_MS);
    }
    return false;
  }
}
