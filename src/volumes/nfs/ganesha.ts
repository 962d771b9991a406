/**
 * The NFS server of one volume: an NFS-Ganesha daemon on a loopback address. It outlives the agent, so that clients
 * keep their locks. It sees the volume through a bind mount in a mount namespace of its own, by which the volume's
 * guard knows it as a writer.
 */
import { once } from 'node:events';
import { mkdir, readFile, rm, writeFile } from 'node:fs/promises';
import { connect, type Socket } from 'node:net';
import { join } from 'node:path';
import { pollUntil } from '../../base/poll.js';
import type { Clock } from '../../base/clock.js';
import { fallBackOn, ifMissing, unlessMissing } from '../../base/expected-errors.js';
import { runOrThrow, type Command } from '../../platform/host/command.js';
import { nativeScript } from '../../platform/host/native.js';
import { versionProblem } from '../../platform/host/program-versions.js';
import { VolumeError } from '../volume-error.js';
import { exportPathIn, ganeshaConfig } from './ganesha-config.js';
import { CLIENT_PORTS, loopbackAddressOf, SERVER_PORT } from './plan.js';

const START_MS = 30_000;
const STOP_MS = 10_000;
const POLL_MS = 50;
const NOT_FOUND = 127;
const MAX_REASON_LENGTH = 300;
/** A server that works complains of D-Bus and Kerberos too. */
const NOISE = ['gsh_backtrace', ' :DBUS :', ' :NFS CB :'];

/** The last message of the worst level, without its prefix. A backtrace may follow it in the log. */
export function reasonIn(log: string): string {
  const lines = log
    .trim()
    .split('\n')
    .filter((line) => !NOISE.some((text) => line.includes(text)));
  for (const level of [' :FATAL :', ' :CRIT :', ' :MAJ :']) {
    const line = lines.findLast((one) => one.includes(level));
    if (line !== undefined) return line.slice(line.indexOf(level) + level.length).slice(0, MAX_REASON_LENGTH);
  }
  return lines.join('\n').slice(-MAX_REASON_LENGTH);
}

export class Ganesha {
  private port: number = CLIENT_PORTS.first;

  constructor(
    private readonly deps: { readonly clock: Clock; readonly command: Command },
    private readonly volume: string,
    private readonly directory: string,
  ) {}

  /** Idempotent: serves the files at `path`. */
  async serve(path: string, term: number): Promise<void> {
    const { directory, volume } = this;
    const isRestart = (await this.read('term')) === String(term);
    if (isRestart && (await this.pid()) !== undefined) return;
    const major = await this.majorVersion();
    await this.stop();
    for (const name of isRestart ? ['log'] : ['log', 'recovery'])
      await rm(this.file(name), { recursive: true, force: true });
    for (const made of [exportPathIn(directory), this.file('recovery')]) await mkdir(made, { recursive: true });
    await writeFile(this.file('ganesha.conf'), ganeshaConfig({ volume, term, directory, isRestart, major }));
    const files = ['-f', this.file('ganesha.conf'), '-p', this.file('pid'), '-L', this.file('log')];
    const shell = ['sh', '-c', nativeScript('shell/nfs-server.sh'), 'sh', path, exportPathIn(directory), ...files];
    const { code, stderr } = await this.deps.command.run('unshare', ['--mount', '--propagation', 'slave', ...shell]);
    if (code === NOT_FOUND) throw new VolumeError('NFS-Ganesha is not installed (Debian: nfs-ganesha-vfs)');
    if (code !== 0) throw new VolumeError(`the NFS server did not start: ${stderr.trim() || (await this.lastLog())}`);
    if (!(await this.waitFor(() => this.listens(), START_MS)))
      throw new VolumeError(`the NFS server did not start: ${await this.lastLog()}`);
    await writeFile(this.file('term'), String(term));
  }

  /** The server keeps no data in memory, so it needs no graceful shutdown. */
  async stop(): Promise<void> {
    const pid = await this.pid();
    if (pid === undefined) return;
    await runOrThrow(this.deps.command, 'sh', ['-c', 'kill -KILL "$1" || true', 'sh', String(pid)]);
    if (!(await this.waitFor(async () => (await this.pid()) === undefined, STOP_MS)))
      throw new VolumeError(`the NFS server of volume ${this.volume} does not end`);
  }

  /** Connects from a privileged port: the server refuses other users of this machine. */
  async connect(): Promise<Socket> {
    const host = loopbackAddressOf(this.volume);
    for (let left = CLIENT_PORTS.last - CLIENT_PORTS.first; ; left--) {
      this.port = this.port === CLIENT_PORTS.last ? CLIENT_PORTS.first : this.port + 1;
      const socket = connect({ host, port: SERVER_PORT, localAddress: host, localPort: this.port, noDelay: true });
      try {
        await once(socket, 'connect');
        return socket;
      } catch (error) {
        const isTaken = ['EADDRINUSE', 'EADDRNOTAVAIL'].includes((error as NodeJS.ErrnoException).code ?? '');
        if (!isTaken || left === 0) throw error;
      }
    }
  }

  private async listens(): Promise<boolean> {
    const socket = await this.connect().catch(fallBackOn(['ECONNREFUSED', 'ECONNRESET'], undefined));
    socket?.destroy();
    return socket !== undefined;
  }

  private async pid(): Promise<number | undefined> {
    const pid = Number.parseInt(await this.read('pid'), 10);
    const commandLine = await readFile(`/proc/${pid}/cmdline`, 'utf8').catch(fallBackOn(['ENOENT', 'ESRCH'], ''));
    return commandLine.split('\0').includes(this.file('ganesha.conf')) ? pid : undefined;
  }

  private waitFor(condition: () => Promise<boolean>, ms: number): Promise<boolean> {
    return pollUntil(this.deps.clock, POLL_MS, ms, condition);
  }

  private async lastLog(): Promise<string> {
    return reasonIn(await this.read('log'));
  }

  /**
   * Version 3 ignores the settings that tell the servers of one machine apart, so a client could mount the wrong
   * volume.
   */
  private async majorVersion(): Promise<number> {
    // If the server is not installed, starting it reports that.
    const answer = await this.deps.command.run('ganesha.nfsd', ['-v']).catch(unlessMissing);
    const output = `${answer?.stdout ?? ''}${answer?.stderr ?? ''}`;
    const problem = versionProblem('ganesha.nfsd', output);
    if (problem !== undefined) throw new VolumeError(problem);
    return Number(/(\d{1,4})\.\d/.exec(output)?.[1] ?? 0);
  }

  private read(name: string): Promise<string> {
    return readFile(this.file(name), 'utf8').catch(ifMissing(''));
  }

  private file(name: string): string {
    return join(this.directory, name);
  }
}
