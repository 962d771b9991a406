/**
 * Runs programs through one small shell that stays: starting a program copies the page tables of whoever starts it,
 * which takes a process of 150 MB some 20 ms of its only thread and a shell under one. Input and output go through
 * files in a private directory, so that nothing is limited by a pipe and the shell has nothing to interpret but quoted
 * words.
 *
 * The shell starts with the first program and ends with this process, and takes the directory along. It does not keep
 * the process alive by itself.
 */
import { spawn, type ChildProcessByStdio } from 'node:child_process';
import { createReadStream, mkdtempSync, rmSync } from 'node:fs';
import { readFile, unlink, writeFile } from 'node:fs/promises';
import type { Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Readable, Writable } from 'node:stream';
import {
  limitProgram,
  systemCommand,
  withoutLines,
  type Command,
  type CommandOptions,
  type CommandResult,
} from './command.js';
import { nativeScript } from './native.js';
import { isProgram, type Program } from './programs.js';
import { ShellWordError, shellWords } from './shell-words.js';

interface Waiting {
  pid: number;
  /** What it is to be ended with, once its pid is known. */
  signal?: NodeJS.Signals;
  readonly ended: (answer: string, hasOutput: boolean) => void;
}

class Launcher implements Command {
  private shell: ChildProcessByStdio<Writable, Readable, null> | undefined;
  private directory = '';
  private readonly waiting = new Map<string, Waiting>();
  private rest = '';
  private serial = 0;

  async run(program: Program, args: readonly string[], options: CommandOptions = {}): Promise<CommandResult> {
    // The shell's `exec` and `command` would take it for one of their own options.
    if (program.startsWith('-')) throw new ShellWordError(`not the name of a program: ${program}`);
    if (!isProgram(program)) throw new ShellWordError(`not a program that skein runs: ${program}`);
    const shell = this.start();
    if (!shell) return systemCommand.run(program, args, options);
    const id = String(++this.serial);
    const file = join(this.directory, id);
    try {
      if (options.input !== undefined) await writeFile(`${file}.in`, options.input, { mode: 0o600 });
      const input = options.input === undefined ? '/dev/null' : `${file}.in`;
      const line = `launch ${shellWords([id, input, program, ...args])}\n`;
      const { answer, hasOutput } = await this.answer(shell, id, line, options);
      if (answer === 'lost') throw new Error(`the shell that runs programs ended before ${program} did`);
      if (answer === 'missing') {
        throw Object.assign(new Error(`spawn ${program} ENOENT`), { code: 'ENOENT', syscall: `spawn ${program}` });
      }
      const read = (end: string) => (hasOutput ? readFile(`${file}.${end}`, 'utf8') : '');
      const { omitLines } = options;
      const output = hasOutput && omitLines ? readWithout(`${file}.out`, omitLines) : read('out');
      const [stdout, stderr] = await Promise.all([output, read('err')]);
      const code = Number(answer);
      return { code: code > 128 ? -1 : code, stdout, stderr };
    } finally {
      const ends = [...(options.input === undefined ? [] : ['in']), 'out', 'err'];
      await Promise.all(ends.map((end) => unlink(`${file}.${end}`).catch(() => undefined)));
    }
  }

  private answer(
    shell: ChildProcessByStdio<Writable, Readable, null>,
    id: string,
    script: string,
    options: CommandOptions,
  ): Promise<{ readonly answer: string; readonly hasOutput: boolean }> {
    const { signal } = options;
    return new Promise((resolve) => {
      const endWith = (name: NodeJS.Signals) => () => {
        const waiting = this.waiting.get(id);
        if (!waiting) return;
        waiting.signal = name;
        if (waiting.pid > 0) killQuietly(waiting.pid, name);
      };
      const stop = endWith('SIGKILL');
      const terminate = endWith('SIGTERM');
      const cancel = limitProgram(options, stop);
      signal?.addEventListener('abort', terminate, { once: true });
      this.waiting.set(id, {
        pid: 0,
        ended: (answer, hasOutput) => {
          cancel();
          signal?.removeEventListener('abort', terminate);
          this.waiting.delete(id);
          if (this.waiting.size === 0) hold(shell, false);
          resolve({ answer, hasOutput });
        },
      });
      if (signal?.aborted) terminate();
      hold(shell, true);
      shell.stdin.write(script);
    });
  }

  private start(): ChildProcessByStdio<Writable, Readable, null> | undefined {
    if (this.shell) return this.shell;
    const directory = mkdtempSync(join(tmpdir(), 'skein-run-'));
    const shell = spawn('/bin/sh', ['-s', directory], { stdio: ['pipe', 'pipe', 'ignore'], detached: true });
    if (shell.pid === undefined) {
      shell.on('error', () => undefined);
      rmSync(directory, { recursive: true, force: true });
      return undefined;
    }
    this.shell = shell;
    this.directory = directory;
    this.rest = '';
    shell.unref();
    hold(shell, false);
    const lost = () => {
      if (this.shell === shell) this.shell = undefined;
      for (const { ended } of this.waiting.values()) ended('lost', false);
    };
    shell.on('error', lost).on('exit', lost);
    shell.stdin.on('error', () => undefined);
    shell.stdin.write(nativeScript('shell/launcher.sh'));
    shell.stdout.on('data', (data: Buffer) => this.read(data.toString()));
    return shell;
  }

  private read(text: string): void {
    const lines = (this.rest + text).split('\n');
    this.rest = lines.pop() ?? '';
    for (const line of lines) {
      const [id = '', word = '', more] = line.split(' ');
      const waiting = this.waiting.get(id);
      if (!waiting) continue;
      if (word !== 'pid') waiting.ended(word, more === 'output');
      else {
        waiting.pid = Number(more);
        if (waiting.signal) killQuietly(waiting.pid, waiting.signal);
      }
    }
  }
}

/** Piece by piece, so that what is left out is never in memory as a whole. */
async function readWithout(path: string, prefixes: readonly string[]): Promise<string> {
  let kept = '';
  let rest = '';
  for await (const piece of createReadStream(path, 'utf8') as AsyncIterable<string>) {
    const end = piece.lastIndexOf('\n') + 1;
    if (end > 0) kept += withoutLines(rest + piece.slice(0, end), prefixes);
    rest = (end > 0 ? '' : rest) + piece.slice(end);
  }
  return kept + withoutLines(rest, prefixes);
}

/** Whether the shell's streams keep this process alive. */
function hold(shell: ChildProcessByStdio<Writable, Readable, null>, alive: boolean): void {
  for (const stream of [shell.stdin, shell.stdout]) {
    const socket = stream as unknown as Socket;
    if (alive) socket.ref();
    else socket.unref();
  }
}

function killQuietly(pid: number, signal: NodeJS.Signals): void {
  try {
    process.kill(pid, signal);
  } catch {
    // The process has just exited.
  }
}

/** Programs of this machine. Commands run concurrently. */
export const launchedCommand: Command = new Launcher();
