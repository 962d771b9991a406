/**
 * Runs HAProxy without root: checks a configuration, then starts the process or reloads it without losing a connection.
 * HAProxy is a daemon, so it keeps serving while the agent is stopped, and the next agent finds it by its pid file.
 *
 * Its directory belongs to the agent and is read-only to HAProxy; only `run/`, with the sockets and the pid file, is
 * HAProxy's own. Calls must not overlap.
 */
import { chmod, chown, copyFile, mkdir, readdir, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { poll } from '../../base/poll.js';
import type { CommandResult } from '../../platform/host/command.js';
import { versionProblem } from '../../platform/host/program-versions.js';
import type { Configuration, ProxyState } from './configuration.js';
import { conf } from './emitter.js';
import {
  commandLineOf,
  haproxyAccount,
  isHaproxyOf,
  unprivileged,
  type Account,
  type HaproxyDeps,
} from './haproxy-process.js';
import { Master, SERVING } from './haproxy-master.js';
import { excessWorkers } from './old-workers.js';
import { HaproxyError, socketSender, update, type Send } from './runtime-api.js';
import { keepSessionPriority } from './session-priority.js';
import { backendsIn, type RequestCounts } from './request-counts.js';

export type Checked =
  | { readonly ok: true }
  /** `owners` are the objects whose lines HAProxy named, with its message for each. */
  | { readonly ok: false; readonly reason: string; readonly owners: ReadonlyMap<string, string> };

/** HAProxy is missing or too old. The message has nothing of any object in it. */
export class UnusableHaproxyError extends HaproxyError {}

const RELOAD_TIMEOUT_MS = 30_000;
const GENERATED = /\.(?:pem|map|list|lua|cfg)$/;

export class Haproxy {
  private readonly master: Master;
  private readonly sendToMaster: Send;
  private account: Account | undefined;
  private lua: boolean | undefined;
  private readonly written = new Map<string, string>();

  constructor(
    private readonly deps: HaproxyDeps,
    private readonly directory: string,
  ) {
    this.sendToMaster = socketSender(deps.clock, join(directory, 'run/master.sock'));
    this.master = new Master(deps, directory);
  }

  async hasLua(): Promise<boolean> {
    if (this.lua === undefined) {
      await this.prepare();
      const { code, stdout, stderr } = await this.run(['-vv']);
      // A process that was killed says nothing about the installation.
      if (code < 0) throw new HaproxyError(`cannot run haproxy: ${stderr.trim()}`);
      const problem = code === 0 ? versionProblem('haproxy', stdout) : `cannot run haproxy: ${stderr.trim()}`;
      if (problem !== undefined) throw new UnusableHaproxyError(problem);
      this.lua = stdout.includes('+LUA');
    }
    return this.lua;
  }

  /** Writes the configuration and has HAProxy check it. The running process is not affected. */
  async check(configuration: Configuration): Promise<Checked> {
    await this.write(configuration.files);
    const result = await this.run(['-c', '-f', this.path('haproxy.cfg')]);
    return result.code === 0 ? { ok: true } : rejectionOf(result, configuration);
  }

  /** Serves the configuration that was checked last. */
  async load(): Promise<void> {
    const master = await this.master.pid();
    await (master === undefined ? this.start() : this.reload(master));
    await copyFile(this.path('haproxy.cfg'), this.path(SERVING));
    await this.deleteGenerated((name) => name !== SERVING && !this.written.has(name));
    const pid = await this.master.pid();
    if (pid !== undefined) await keepSessionPriority(pid);
  }

  /** Applies what needs no reload. Throws if the process is gone or refuses. */
  async update(running: ProxyState, wanted: ProxyState): Promise<ProxyState> {
    await this.master.send(conf`show info`);
    return update(this.master.send, running, wanted);
  }

  /** Returns how many were stopped. */
  async stopExcessWorkers(limit?: number): Promise<number> {
    const pids = await excessWorkers(this.sendToMaster, limit);
    for (const pid of pids) {
      // The list comes from an unprivileged process.
      if (isHaproxyOf(await commandLineOf(pid), this.directory))
        await this.deps.command.run('kill', ['-TERM', String(pid)]);
    }
    return pids.length;
  }

  /** Throws if it does not answer. */
  async requests(): Promise<RequestCounts> {
    const [process, csv] = [await this.master.worker(), await this.master.send(conf`show stat -1 2 -1`)];
    if (process === undefined || process !== (await this.master.worker()))
      throw new HaproxyError('HAProxy is reloading');
    return { process, backends: backendsIn(csv) };
  }

  /** Where it listens, even while it is too busy to answer; nowhere if it is not running. */
  async ports(): Promise<ReadonlySet<number>> {
    return new Set(await this.master.ports());
  }

  /** Stops listening. The process exits once its connections have ended. Idempotent. */
  async stop(): Promise<void> {
    await this.master.stop();
    await this.deleteGenerated(() => true);
    this.written.clear();
  }

  private async start(): Promise<void> {
    const args = ['-W', '-D', '-f', this.path('haproxy.cfg'), '-p', 'run/pid', '-S', 'unix@run/master.sock,mode,600'];
    // The file is copied first: a process that starts after the timeout holds these ports too, and they must not look
    // like another program's.
    await copyFile(this.path('haproxy.cfg'), this.path(SERVING));
    const started = await this.run(args, true);
    if (started.code !== 0) throw new HaproxyError(`HAProxy did not start: ${alertsOf(started)[0] ?? started.stderr}`);
    // The pid file appears a moment later. Until then its ports would look like another program's.
    await this.waitFor(
      'start',
      async () => (await this.master.pid()) !== undefined && (await this.master.worker()) !== undefined,
    );
  }

  private async reload(master: number): Promise<void> {
    const before = await this.master.worker();
    await this.deps.command.run('kill', ['-USR2', String(master)]);
    await this.waitFor(
      'reload',
      async () => ![undefined, before].includes(await this.master.worker()) && !(await this.isAccepting(before)),
    );
  }

  /** Until an old worker has handled its signal, it shares the runtime API's socket and would swallow updates. */
  private async isAccepting(worker: string | undefined): Promise<boolean> {
    if (worker === undefined) return false;
    const info = await this.sendToMaster(conf`@!${Number(worker)} show info`).catch(() => '');
    return info.includes('Stopping: 0');
  }

  private async waitFor(what: string, condition: () => Promise<boolean>): Promise<void> {
    await poll(this.deps.clock, 10, RELOAD_TIMEOUT_MS, async (isLate) => {
      if (isLate()) throw new HaproxyError(`HAProxy did not ${what} in time`);
      // The master ignores signals and commands until it has finished starting.
      return ((await condition()) && (await this.sendToMaster(conf`show proc`).catch(() => '')) !== '') || undefined;
    });
  }

  private run(args: readonly string[], mayBind = false): Promise<CommandResult> {
    return this.deps.command.run('env', [...unprivileged(this.directory, this.account, mayBind), 'haproxy', ...args]);
  }

  private path(name: string): string {
    return join(this.directory, name);
  }

  private async prepare(): Promise<void> {
    this.account = await haproxyAccount();
    if ((await mkdir(this.path('run'), { recursive: true, mode: 0o700 })) !== undefined) this.written.clear();
    if (!this.account) return;
    await chown(this.path('run'), this.account.uid, this.account.gid);
    await chown(this.directory, 0, this.account.gid);
    await chmod(this.directory, 0o750);
  }

  private async write(files: ReadonlyMap<string, string>): Promise<void> {
    await this.prepare();
    for (const name of this.written.keys()) if (!files.has(name)) this.written.delete(name);
    for (const [name, text] of files) {
      if (this.written.get(name) === text) continue;
      this.written.delete(name);
      await writeFile(this.path(name), text);
      // Whatever the umask is: the directory keeps other users out.
      await chmod(this.path(name), 0o644);
      this.written.set(name, text);
    }
  }

  private async deleteGenerated(isStale: (name: string) => boolean): Promise<void> {
    for (const name of await readdir(this.directory).catch(() => [])) {
      if (GENERATED.test(name) && isStale(name)) await rm(this.path(name), { force: true });
    }
  }
}

/** The alert without the prefix that says where HAProxy found the problem. */
function messageOf(alert: string): string {
  if (alert.includes("unknown keyword 'lua-load"))
    return 'this HAProxy was built without Lua, which auth-url and request mirroring need';
  return alert
    .split(' : ')
    .slice(1)
    .filter((part) => !/^(?:config$|parsing \[)/.test(part))
    .join(' : ')
    .trim();
}

const alertsOf = ({ stdout, stderr }: CommandResult) =>
  `${stderr}${stdout}`.split('\n').filter((line) => line.includes('[ALERT]'));

/**
 * Messages also quote users' text, so only two places count: the location at the start (`parsing [haproxy.cfg:36]`)
 * and, if that line is skein's own, the last location in a map or certificate list (`at line 2 of file 'regex.map'`,
 * `[certificates-443.list:2]`).
 */
function rejectionOf(result: CommandResult, configuration: Configuration): Checked {
  const owners = new Map<string, string>();
  const alerts = alertsOf(result);
  for (const alert of alerts) {
    const inConfiguration = /haproxy\.cfg:(\d+)\]/.exec(alert);
    const inMap = [...alert.matchAll(/at line (\d+) of file '(\w+\.map)'/g)].at(-1);
    const inList = [...alert.matchAll(/\[(certificates-\d+\.list):(\d+)\]/g)].at(-1);
    const owner =
      configuration.ownerOf('haproxy.cfg', Number(inConfiguration?.[1])) ??
      configuration.ownerOf(inMap?.[2] ?? '', Number(inMap?.[1])) ??
      configuration.ownerOf(inList?.[1] ?? '', Number(inList?.[2]));
    if (owner !== undefined && !owners.has(owner)) owners.set(owner, messageOf(alert));
  }
  const reason = alerts[0] === undefined ? `haproxy -c failed: ${result.stderr.trim()}` : messageOf(alerts[0]);
  return { ok: false, reason, owners };
}
