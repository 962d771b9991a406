/** Runs the command line in this process and keeps what it prints. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { systemClock, type Clock } from '../../../src/base/clock.js';
import type { CliContext } from '../../../src/cli/context.js';

export interface Printed {
  readonly code: number;
  readonly out: string;
  readonly err: string;
}

export interface TerminalOptions {
  readonly env?: Readonly<Record<string, string>>;
  /** By default an empty directory that lasts for one command. */
  readonly homeDir?: string;
  readonly stdin?: string;
  readonly clock?: Clock;
  readonly onOutput?: (text: string) => void;
  readonly onInterrupt?: CliContext['onInterrupt'];
}

export async function skein(args: readonly string[], options: TerminalOptions = {}): Promise<Printed> {
  if (options.homeDir !== undefined) return runAt(options.homeDir, args, options);
  const homeDir = await mkdtemp(join(tmpdir(), 'skein-home-'));
  try {
    return await runAt(homeDir, args, options);
  } finally {
    await rm(homeDir, { recursive: true, force: true });
  }
}

async function runAt(homeDir: string, args: readonly string[], options: TerminalOptions): Promise<Printed> {
  // As the commands are: a static import would be a second instance of every module under mocha's loader.
  const { run } = await import('../../../src/cli/program.js');
  let out = '';
  let err = '';
  const sink = (add: (text: string) => void) => ({
    write: (text: string | Buffer) => {
      add(text.toString());
      options.onOutput?.(text.toString());
      return true;
    },
    once: () => undefined,
  });
  const code = await run(args, {
    stdin: Readable.from([options.stdin ?? '']),
    stdout: sink((text) => (out += text)),
    stderr: sink((text) => (err += text)),
    env: { SKEIN_DATA_DIR: '/nonexistent', ...options.env },
    homeDir,
    clock: options.clock ?? systemClock,
    ...(options.onInterrupt && { onInterrupt: options.onInterrupt }),
  });
  return { code, out, err };
}
