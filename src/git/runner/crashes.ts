/**
 * Starts the process of a run, and has it recorded if that is killed. On cgroup v2 the kernel kills the whole container
 * for its memory, so the run's temporary directory in the pod's volume tells the next container of it.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync, rmSync } from 'node:fs';

export class RunProcess {
  /** `args` make Node.js do one run. */
  constructor(
    private readonly args: readonly string[],
    private readonly directory: string,
  ) {}

  get wasKilled(): boolean {
    return existsSync(this.directory);
  }

  /** Call this before a regular exit, which is no crash. */
  forget(): void {
    rmSync(this.directory, { force: true, recursive: true });
  }

  /** After a kill, the next process only records that. */
  async run(): Promise<void> {
    const { wasKilled } = this;
    mkdirSync(this.directory, { recursive: true });
    const child = spawn(process.execPath, [...this.args, ...(wasKilled ? ['--after-crash'] : [])], {
      stdio: 'inherit',
      env: { ...process.env, TMPDIR: this.directory },
    });
    const [code, signal] = (await once(child, 'exit')) as [number | null, string | null];
    if (signal && !wasKilled) return this.run();
    if (code === 0 || !wasKilled) this.forget();
    if (code !== 0) throw new Error('the run was interrupted, and will be repeated');
  }
}
