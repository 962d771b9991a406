/**
 * Starts the process of a run, and has it recorded if that is killed. On cgroup v2 the kernel kills the whole container
 * for its memory, so a file in the pod's volume tells the next container that a run was under way.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, rmSync, writeFileSync } from 'node:fs';

export class RunProcess {
  /** `args` make Node.js do one run. */
  constructor(
    private readonly args: readonly string[],
    private readonly marker: string,
  ) {}

  get wasKilled(): boolean {
    return existsSync(this.marker);
  }

  /** Call this before a regular exit, which is no crash. */
  forget(): void {
    rmSync(this.marker, { force: true });
  }

  /** After a kill, the next process only records that. */
  async run(): Promise<void> {
    const { wasKilled } = this;
    writeFileSync(this.marker, '');
    const child = spawn(process.execPath, [...this.args, ...(wasKilled ? ['--after-crash'] : [])], {
      stdio: 'inherit',
    });
    const [code, signal] = (await once(child, 'exit')) as [number | null, string | null];
    if (signal && !wasKilled) return this.run();
    if (code === 0 || !wasKilled) this.forget();
    if (code !== 0) throw new Error('the run was interrupted, and will be repeated');
  }
}
