/** Debian's PostgreSQL as a process of this machine, on a socket in a directory. */
import { readdirSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { must, run } from '../e2e/harness/command.js';

const ROOT = '/usr/lib/postgresql';
const TIMEOUT_MS = 300_000;

export class LocalPostgres {
  /** The flags with which its clients reach it. */
  readonly flags: readonly string[];

  /** @param sockets a directory that everybody may write to. */
  constructor(private readonly sockets: string) {
    this.flags = ['-h', sockets, '-U', 'postgres'];
  }

  command(program: string, ...args: string[]): [string, string[]] {
    const path = join(ROOT, readdirSync(ROOT).at(-1) ?? '', 'bin', program);
    // The directories of a pool are root's own.
    const user = ['--reuid=postgres', '--regid=postgres', '--init-groups'];
    const passes = ['--inh-caps=+dac_read_search', '--ambient-caps=+dac_read_search'];
    return ['setpriv', [...user, ...passes, 'env', '-C', '/', path, ...args]];
  }

  must(program: string, ...args: string[]): Promise<string> {
    return must(...this.command(program, ...args), { timeoutMs: TIMEOUT_MS });
  }

  async create(directory: string, ...flags: string[]): Promise<void> {
    await must('install', ['-d', '-o', 'postgres', '-m', '700', directory]);
    await this.must('initdb', '--no-sync', '-D', directory, ...flags);
  }

  async start(directory: string): Promise<void> {
    for (const lock of [join(directory, 'postmaster.pid'), join(this.sockets, '.s.PGSQL.5432.lock')])
      await rm(lock, { force: true });
    const options = `-h '' -k ${this.sockets} -c autovacuum=off`;
    await this.must('pg_ctl', '-D', directory, '-t', '280', '-l', join(this.sockets, 'log'), '-o', options, 'start');
  }

  async stop(directory: string, mode = 'fast'): Promise<void> {
    await run(...this.command('pg_ctl', '-D', directory, '-m', mode, 'stop'), { timeoutMs: TIMEOUT_MS });
  }
}
