/**
 * Runs a long-lived program that prints a line for each event (`ip monitor`). The program exits with this process, even
 * when this process is killed.
 */
import { spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import { nativeScript } from './native.js';

export interface Followed {
  readonly onLine: (line: string) => void;
  /** Called when the program has exited or could not be started; not called after {@link Following.stop}. */
  readonly onEnd: () => void;
}

export interface Following {
  stop(): void;
}

export function follow(program: string, args: readonly string[], { onLine, onEnd }: Followed): Following {
  const shell = spawn('/bin/sh', ['-c', nativeScript('shell/line-monitor.sh'), 'follow', program, ...args], {
    stdio: ['pipe', 'pipe', 'ignore'],
    // A Ctrl-C that shuts this process down gracefully must not reach the child.
    detached: true,
  });
  let stopped = false;
  const end = () => {
    if (stopped) return;
    stopped = true;
    shell.stdin.end();
    onEnd();
  };
  shell.on('error', end);
  shell.stdin.on('error', () => undefined);
  createInterface({ input: shell.stdout }).on('line', onLine).on('close', end);
  shell.unref();
  for (const stream of [shell.stdin, shell.stdout]) (stream as unknown as { unref(): void }).unref();
  return {
    stop() {
      stopped = true;
      shell.stdin.end();
    },
  };
}
