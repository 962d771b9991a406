/**
 * Runs HAProxy: checks a configuration before anybody serves by it, starts the process or lets it take the new one over without a
 * connection lost, and tells it of pods that come and go. The process is a daemon: it serves on while the agent is away, and the next
 * agent finds it by its pid file.
 *
 * Calls must not overlap; the caller sees to it.
 */
import { copyFile, mkdir, readFile, rm, writeFile } from 'node:fs/promises';
import { createConnection } from 'node:net';
import { join } from 'node:path';
import type { Clock } from '../../base/clock.js';
import type { Command } from '../../host/command.js';
import type { Configuration } from './configuration.js';
import { commandsFor } from './runtime.js';
import { keepSessionPriority } from './session-priority.js';

export interface HaproxyDeps {
  readonly clock: Clock;
  readonly command: Command;
}

export type Applied =
  | { readonly ok: true }
  /** `owners` are the objects whose lines are wrong; when there are none the fault is not theirs. */
  | { readonly ok: false; readonly reason: string; readonly owners: ReadonlyMap<string, string> };

/** The configuration that was taken last; the other one may have been refused. */
const SERVING = 'serving.cfg';
const RELOAD_MS = 10_000;
const EXEC_TRIES = 5;
const EXEC_MS = 20;
const ASK_TIMEOUT_MS = 5_000;
/** Commands in one question; the process reads 16 KiB at a time. */
const COMMANDS_AT_ONCE = 40;
const MAX_ANSWER_BYTES = 1024 * 1024;

export class HaproxyError extends Error {
  readonly code = 'ERR_HAPROXY';
}

export class Haproxy {
  private master: number | undefined;

  constructor(
    private readonly deps: HaproxyDeps,
    private readonly directory: string,
  ) {}

  /** Serves by the configuration from now on, or changes nothing. */
  async apply(configuration: Configuration): Promise<Applied> {
    const applied = await this.takeOver(configuration);
    if (!applied.ok) return applied;
    await copyFile(this.path('haproxy.cfg'), this.path(SERVING));
    const pid = await this.pid();
    if (pid !== undefined) await keepSessionPriority(pid);
    return applied;
  }

  private async takeOver(configuration: Configuration): Promise<Applied> {
    const { command } = this.deps;
    await this.write(configuration);
    const check = await command.run('haproxy', ['-c', '-f', this.path('haproxy.cfg')]);
    if (check.code !== 0) return faults(check.stderr + check.stdout, configuration);
    const pid = await this.pid();
    if (pid === undefined) {
      const files = ['-f', this.path('haproxy.cfg'), '-p', this.path('pid')];
      const started = await command.run('haproxy', ['-W', '-D', ...files]);
      if (started.code !== 0) return faults(started.stderr, configuration);
      return (await this.isKnown()) ? { ok: true } : { ok: false, reason: 'HAProxy did not start', owners: new Map() };
    }
    const before = await this.worker().catch(() => undefined);
    await command.run('kill', ['-USR2', String(pid)]);
    return (await this.isReplaced(before))
      ? { ok: true }
      : { ok: false, reason: 'HAProxy did not take the new configuration over', owners: new Map() };
  }

  /** Brings what a running process can be told up to date. Throws {@link HaproxyError} when it knows other things. */
  async update(before: Configuration, after: Configuration): Promise<void> {
    await this.tell(commandsFor(before, after, (name) => this.path(name)));
  }

  private async tell(commands: readonly string[]): Promise<void> {
    for (let i = 0; i < commands.length; i += COMMANDS_AT_ONCE) {
      const answer = await this.ask(commands.slice(i, i + COMMANDS_AT_ONCE).join(';'));
      const wrong = answer.split('\n').find((line) => /^(No such|Unknown|Require|Invalid|Cannot|Can't)/i.test(line));
      if (wrong !== undefined) throw new HaproxyError(`HAProxy refused a change: ${wrong}`);
    }
  }

  /** True while the process serves. */
  async isAlive(): Promise<boolean> {
    return (await this.pid()) !== undefined && (await this.worker().catch(() => '')) !== '';
  }

  /** Where it listens, also while it is too busy to answer; nowhere when it does not run. */
  async ports(): Promise<ReadonlySet<number>> {
    if ((await this.pid()) === undefined) return new Set();
    const text = await readFile(this.path(SERVING), 'utf8').catch(() => '');
    return new Set([...text.matchAll(/^ {2}bind :(\d+)/gm)].map(([, port]) => Number(port)));
  }

  /** Ends the process, connections that are under way after it. Repeatable. */
  async stop(): Promise<void> {
    const { clock, command } = this.deps;
    const until = clock.monotonicMs() + RELOAD_MS;
    for (let pid = await this.pid(); pid !== undefined; pid = await this.pid()) {
      // Again, since a process that is just taking over from another one does not hear it.
      await command.run('kill', [clock.monotonicMs() < until ? '-USR1' : '-TERM', String(pid)]);
      await clock.sleep(100);
      if (!(await this.isServing())) break;
    }
    await rm(this.path('pid'), { force: true });
  }

  private path(name: string): string {
    return join(this.directory, name);
  }

  private async write({ files }: Configuration): Promise<void> {
    await mkdir(this.directory, { recursive: true, mode: 0o700 });
    // Maps and certificates first: the configuration names them.
    for (const [name, text] of [...files].toReversed()) await writeFile(this.path(name), text, { mode: 0o600 });
  }

  /** The master process, if it is there and ours. It stays the same, while its file is away for a moment whenever it starts anew. */
  private async pid(): Promise<number | undefined> {
    if (this.master !== undefined && (await this.isOurs(this.master))) return this.master;
    const pid = Number.parseInt(await readFile(this.path('pid'), 'utf8').catch(() => ''), 10);
    this.master = pid > 1 && (await this.isOurs(pid)) ? pid : undefined;
    return this.master;
  }

  /** Its file comes a moment after the process: who asked before would take its ports for another program's. */
  private async isKnown(): Promise<boolean> {
    const { clock } = this.deps;
    for (const until = clock.monotonicMs() + RELOAD_MS; clock.monotonicMs() < until; await clock.sleep(10)) {
      if ((await this.pid()) !== undefined) return true;
    }
    return false;
  }

  private async isOurs(pid: number): Promise<boolean> {
    for (let tries = 0; tries < EXEC_TRIES; tries++) {
      const line = await readFile(`/proc/${pid}/cmdline`, 'utf8').catch(() => undefined);
      if (line !== '') return line !== undefined && line.includes('haproxy') && line.includes(this.directory);
      // It has none in the moment in which it becomes a new program, and after its end.
      await this.deps.clock.sleep(EXEC_MS);
    }
    return false;
  }

  /** The process that serves. */
  private async worker(): Promise<string> {
    return /^Pid: (\d+)/m.exec(await this.ask('show info'))?.[1] ?? '';
  }

  /** False as soon as no new connection is taken, whatever is still under way. */
  private async isServing(): Promise<boolean> {
    const info = await this.ask('show info').catch(() => 'Stopping: 1');
    return !info.includes('Stopping: 1');
  }

  private async isReplaced(before: string | undefined): Promise<boolean> {
    const { clock } = this.deps;
    const until = clock.monotonicMs() + RELOAD_MS;
    while (clock.monotonicMs() < until) {
      const now = await this.worker().catch(() => '');
      if (now !== '' && now !== before) return true;
      await clock.sleep(10);
    }
    return false;
  }

  private ask(command: string): Promise<string> {
    return new Promise((resolve, reject) => {
      const socket = createConnection(this.path('admin.sock'));
      let answer = '';
      const cancel = this.deps.clock.timer(ASK_TIMEOUT_MS, () => socket.destroy(new HaproxyError('no answer in time')));
      socket.setEncoding('utf8');
      socket.on('data', (text: string) => {
        answer += text;
        if (answer.length > MAX_ANSWER_BYTES) socket.destroy(new HaproxyError('the answer is too long'));
      });
      socket.on('error', reject);
      socket.on('close', () => {
        cancel();
        resolve(answer);
      });
      socket.end(`${command}\n`);
    });
  }
}

/** A message without where HAProxy found it. */
function meaningOf(alert: string): string {
  if (alert.includes("unknown keyword 'lua-load")) {
    return 'this HAProxy was built without Lua, which auth-url and copies of requests need';
  }
  return alert.replace(/^.*?\) *: (config : )?(parsing \[[^\]]*\] : )?/, '').trim();
}

/** Whose lines the messages name: `parsing [PATH/haproxy.cfg:36]`, `at line 2 of file 'PATH/regex.map'`. */
function faults(text: string, { owners }: Configuration): Applied {
  const found = new Map<string, string>();
  const alerts = text.split('\n').filter((line) => line.includes('[ALERT]'));
  for (const line of alerts) {
    const message = meaningOf(line);
    const inMap = /at line (\d+) of file '(?:[^']*\/)?([^'/]+)'/.exec(line);
    const inText = /parsing \[(?:[^\]]*\/)?([^\]/]+):(\d+)\]/.exec(line);
    const place = inMap ? `${inMap[2]}:${inMap[1]}` : inText ? `${inText[1]}:${inText[2]}` : '';
    const owner = owners.get(place);
    if (owner !== undefined && !found.has(owner)) found.set(owner, message);
  }
  return { ok: false, reason: meaningOf(alerts[0] ?? text), owners: found };
}
