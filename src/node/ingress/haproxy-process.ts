/** Where HAProxy keeps its files, which user it runs as, and how its processes are found and ended. */
import { createHash } from 'node:crypto';
import { readdir, readFile, rm } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import type { Clock } from '../../base/clock.js';
import { poll } from '../../base/poll.js';
import type { Command } from '../../platform/host/command.js';

export interface HaproxyDeps {
  readonly clock: Clock;
  readonly command: Command;
}

/** Configuration and sockets. HAProxy's user must be able to reach it, which rules out the private data directory. */
export function haproxyDirectory(dataDir: string): string {
  const id = createHash('sha256').update(resolve(dataDir)).digest('hex').slice(0, 12);
  return process.getuid?.() === 0 ? `/run/skein-ingress-${id}` : resolve(dataDir, 'haproxy');
}

export interface Account {
  readonly uid: number;
  readonly gid: number;
}

const NOBODY: Account = { uid: 65_534, gid: 65_534 };

/** The user of the haproxy package, or else `nobody`. Undefined if the agent itself is not root. */
export async function haproxyAccount(): Promise<Account | undefined> {
  if (process.getuid?.() !== 0) return undefined;
  const [, uid, gid] = /^haproxy:[^:\n]*:([1-9]\d*):([1-9]\d*):/m.exec(await readFile('/etc/passwd', 'utf8')) ?? [];
  return uid === undefined ? NOBODY : { uid: Number(uid), gid: Number(gid) };
}

/**
 * The arguments of `env` that run a program in `directory` as `account`, with no capability except binding low ports,
 * if requested.
 */
export function unprivileged(directory: string, account: Account | undefined, mayBind: boolean): string[] {
  if (!account) return ['-C', directory];
  const capabilities = mayBind ? '-all,+net_bind_service' : '-all';
  const identity = [`--reuid=${account.uid}`, `--regid=${account.gid}`, '--clear-groups'];
  const privileges = ['--no-new-privs', `--inh-caps=${capabilities}`, `--ambient-caps=${capabilities}`];
  return ['-C', directory, 'setpriv', ...identity, ...privileges];
}

/** Undefined if the process is gone; empty while it replaces its program, and after it has exited. */
export const commandLineOf = (pid: number): Promise<string | undefined> =>
  readFile(`/proc/${pid}/cmdline`, 'utf8').catch(() => undefined);

export function isHaproxyOf(commandLine: string | undefined, directory: string): boolean {
  const [program = '', ...args] = (commandLine ?? '').split('\0');
  return /(?:^|\/)haproxy$/.test(program) && args.includes('-W') && args.includes(join(directory, 'haproxy.cfg'));
}

/** Masters and workers, including those that are only finishing connections and have no pid file any more. */
async function processesOf(directory: string): Promise<number[]> {
  const found: number[] = [];
  for (const pid of (await readdir('/proc')).map(Number).filter(Number.isInteger)) {
    if (isHaproxyOf(await commandLineOf(pid), directory)) found.push(pid);
  }
  return found;
}

const EXIT_TIMEOUT_MS = 5_000;

/**
 * Ends every HAProxy of an agent at once, with its connections, and deletes its files. For an agent that is removed.
 */
export async function removeHaproxy({ clock, command }: HaproxyDeps, directory: string): Promise<void> {
  for (const signal of ['-TERM', '-KILL']) {
    const left = await poll(clock, 50, EXIT_TIMEOUT_MS, async (isLate) => {
      const pids = await processesOf(directory);
      if (pids.length === 0 || isLate()) return pids;
      await command.run('kill', [signal, ...pids.map(String)]);
      return undefined;
    });
    if (left.length > 0 && signal === '-KILL') throw new Error(`HAProxy does not exit (pid ${left.join(', ')})`);
  }
  await rm(directory, { recursive: true, force: true });
}
