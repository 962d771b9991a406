/** Starts a process of the journal, which outlives the agent. Both ends are here. */
import { fork } from 'node:child_process';
import { existsSync } from 'node:fs';
import { setPriority } from 'node:os';
import { errorText } from '../../base/log.js';

/** Their heaps are tiny, and there is one of them for each volume. */
const V8_FLAGS = ['--max-semi-space-size=1', '--v8-pool-size=1'];
/** A database waits for them. */
const NICENESS = -10;

/** Resolves when the process serves its control socket. */
export function startProcess(main: URL, options: unknown): Promise<void> {
  return new Promise((resolve, reject) => {
    // From the source, the loader of TypeScript comes along.
    const loader = existsSync(main) ? [] : ['--import', import.meta.resolve('tsx')];
    const child = fork(main, [JSON.stringify(options)], {
      cwd: '/',
      detached: true,
      stdio: 'ignore',
      execArgv: [...V8_FLAGS, ...loader],
      env: { UV_THREADPOOL_SIZE: '8', MALLOC_ARENA_MAX: '1' },
    });
    child.on('error', reject).on('exit', (code, signal) => reject(new Error(`it ended with ${signal ?? code}`)));
    child.on('message', (failure) => {
      child.unref();
      if (failure === '') resolve();
      else reject(new Error(failure as string));
    });
  });
}

/** Runs the start of this process, and tells the agent how that went. */
export async function announceStart<Options>(start: (options: Options) => Promise<void>): Promise<void> {
  const tell = (failure: string) => new Promise((resolve) => process.send?.(failure, resolve));
  try {
    await start(JSON.parse(process.argv[2] ?? '') as Options);
  } catch (error) {
    await tell(errorText(error));
    process.exit(1);
  }
  await tell('');
  if (process.connected) process.disconnect?.();
  try {
    setPriority(NICENESS);
  } catch {
    // error-exempt: a container may not allow it, and that costs only speed.
  }
}
