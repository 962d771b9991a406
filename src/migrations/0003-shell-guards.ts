/** Before the native guard, shell scripts fenced the writers of volumes. They outlive their agents. */
import {
  closeSync,
  existsSync,
  fstatSync,
  openSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  realpathSync,
  statSync,
} from 'node:fs';
import { basename } from 'node:path';
import { guardDirectoryIn, moveState } from '../platform/host/guard-directory.js';
import { GuardProcess } from '../platform/host/guard-process.js';
import type { MachinePart } from './migration.js';

/** Each with a descriptor of its directory, which a mount may hide. */
function scriptsIn(directory: string): { readonly pid: number; readonly descriptor: number }[] {
  return readdirSync('/proc').flatMap((pid) => {
    try {
      if (!Number(pid) || readlinkSync(`/proc/${pid}/cwd`) !== directory) return [];
      const [program = '', ...words] = readFileSync(`/proc/${pid}/cmdline`, 'utf8').split('\0');
      if (basename(program) !== 'sh' || !words.includes('watch')) return [];
      return { pid: Number(pid), descriptor: openSync(`/proc/${pid}/cwd`, 'r') };
    } catch {
      // The process has exited, or belongs to another user.
      return [];
    }
  });
}

/** The native guard starts first, so the writers always have one. */
export const machine: MachinePart = async ({ command, dataDir }) => {
  const directory = guardDirectoryIn(dataDir);
  const scripts = existsSync(directory) ? scriptsIn(realpathSync(directory)) : [];
  if (scripts.length === 0) return;
  const guard = new GuardProcess(command, directory);
  try {
    await guard.start();
    await command.run('kill', ['-KILL', ...scripts.map(({ pid }) => String(pid))]);
    for (const { descriptor } of scripts)
      if (fstatSync(descriptor).dev !== statSync(directory).dev) moveState(`/proc/self/fd/${descriptor}`, directory);
  } finally {
    guard.disconnect();
    for (const { descriptor } of scripts) closeSync(descriptor);
  }
};
