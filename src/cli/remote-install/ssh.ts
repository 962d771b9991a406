/** Runs commands on a machine with the user's own `ssh`, so that their configuration, agent and known hosts apply. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import type { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { printable } from '../../base/printable.js';
import { shellWords } from '../../platform/host/shell-words.js';
import type { CliContext } from '../context.js';
import { CliError, UsageError } from '../failure.js';

/** `ssh` ends with this when it has failed itself. */
const SSH_FAILED = 255;
/** The longest path of a socket, less what `ssh` appends to it. */
const MAX_SOCKET_PATH = 80;

export class Ssh {
  private readonly options: readonly string[];

  /** @param folder is private, and lasts until {@link close}. */
  constructor(
    readonly destination: string,
    folder: string,
    private readonly context: CliContext,
  ) {
    if (!/^[^\s-]\S*$/.test(destination)) throw new UsageError('--ssh needs a machine, such as root@one');
    const socket = join(folder, 'ssh');
    // One connection for all commands asks for a password once. Windows cannot share connections.
    const canShare = process.platform !== 'win32' && socket.length <= MAX_SOCKET_PATH && !/[\s%"]/.test(socket);
    const shared = ['ControlMaster=auto', `ControlPath=${socket}`, 'ControlPersist=60'];
    this.options = canShare ? shared.flatMap((option) => ['-o', option]) : [];
  }

  /** The name or address that the user's configuration makes of the destination. */
  async hostName(): Promise<string> {
    const { text } = await this.spawn(['-G', '-T', '--', this.destination]);
    return /^hostname (\S+)/m.exec(text)?.[1] ?? '';
  }

  /** Runs a constant script with arguments, and resolves with its output. Its errors go to the user. */
  async read(script: string, args: readonly string[] = [], input?: Readable): Promise<string> {
    const { code, text } = await this.spawn(['-T', ...this.commandOf(['sh', '-c', script, 'sh', ...args])], input);
    // Where cloud-init has turned root off, the reason is on standard output. A key may follow a script's mark.
    const [greeting = ''] = text.split(/skein-(?:probe|file)/, 1);
    if (code !== 0) this.context.stderr.write(greeting.split('\n').map(printable).join('\n'));
    this.check(code);
    return text;
  }

  /** Runs a command whose output the user sees. With a terminal, it can ask for a password. */
  async show(words: readonly string[], hasTerminal: boolean): Promise<void> {
    const args = [hasTerminal ? '-t' : '-T', ...this.commandOf(words)];
    const child = spawn('ssh', args, { env: this.context.env, stdio: [hasTerminal ? 'inherit' : 'ignore', 2, 2] });
    const [code] = (await once(child, 'exit')) as [number | null];
    this.check(code);
  }

  async close(): Promise<void> {
    if (this.options.length === 0) return;
    const args = [...this.options, '-O', 'exit', '--', this.destination];
    // The shared connection also ends by itself.
    await once(spawn('ssh', args, { env: this.context.env, stdio: 'ignore' }), 'exit').catch(() => undefined);
  }

  private commandOf(words: readonly string[]): string[] {
    return [...this.options, '-o', 'RemoteCommand=none', '--', this.destination, shellWords(words)];
  }

  private check(code: number | null): void {
    if (code === SSH_FAILED) throw new CliError(`the SSH connection to ${this.destination} failed: see above`);
    if (code !== 0)
      throw new CliError(
        `the installation on ${this.destination} failed: fix the cause above, and repeat this command`,
      );
  }

  private async spawn(args: readonly string[], input?: Readable): Promise<{ code: number | null; text: string }> {
    const child = spawn('ssh', args, { env: this.context.env, stdio: ['pipe', 'pipe', 'inherit'] });
    let text = '';
    child.stdout.setEncoding('utf8').on('data', (more: string) => (text += more));
    // A command that stops reading is judged by its exit code.
    const sent = pipeline(input ?? [], child.stdin).catch(() => undefined);
    const [code] = (await once(child, 'close').catch((cause: unknown) => {
      throw new CliError('--ssh needs the program ssh, from OpenSSH', 1, { cause });
    })) as [number | null];
    await sent;
    return { code, text };
  }
}
