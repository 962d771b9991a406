/** Tells `systemctl restart` from `systemctl stop`, which send the same signal. */
import { readFile } from 'node:fs/promises';
import type { Command } from './command.js';

/** False without systemd, and if it does not answer. */
export async function isServiceRestarting(command: Command, env: NodeJS.ProcessEnv): Promise<boolean> {
  // systemd sets this variable for every service.
  if (env['INVOCATION_ID'] === undefined) return false;
  try {
    const own = (await readFile('/proc/self/cgroup', 'utf8')).split(/[/\n]/);
    const { stdout } = await command.run('systemctl', ['list-jobs', '--no-legend', '--plain'], { timeoutMs: 3_000 });
    const jobs = stdout.split('\n').map((line) => line.split(' ').filter((word) => word !== ''));
    return jobs.some(([, unit = '', type]) => type === 'restart' && unit.endsWith('.service') && own.includes(unit));
  } catch {
    return false;
  }
}
