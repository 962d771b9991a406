/**
 * Recognizes a shell that runs a program and has no trap. A stop signal never reaches that program. As process 1 the
 * shell ignores the signal. Otherwise the shell ends, and the kernel kills the program.
 */
import { readFile, readlink } from 'node:fs/promises';
import { basename } from 'node:path';

const SHELLS = new Set(['sh', 'ash', 'dash', 'bash', 'zsh', 'busybox']);
/** These pass a signal on to their one child only. */
const INITS = /^(?:tini(?:-static.*)?|docker-init|catatonit)$/;
/** QUIT, USR1, USR2 and TERM. Shells catch INT without a trap. */
const STOP_SIGNALS = [3, 10, 12, 15].reduce((mask, signal) => mask | (1 << (signal - 1)), 0);
const MAX_DEPTH = 3;

/** False for a process that cannot be read. */
export async function swallowsSignals(pid: number, proc = '/proc', depth = 0): Promise<boolean> {
  const read = (file: string) => readFile(`${proc}/${pid}/${file}`, 'utf8').catch(() => '');
  const program = basename(await readlink(`${proc}/${pid}/exe`).catch(() => ''));
  const [child] = (await read(`task/${pid}/children`)).match(/\d+/) ?? [];
  if (child === undefined) return false;
  if (INITS.test(program)) return depth < MAX_DEPTH && swallowsSignals(Number(child), proc, depth + 1);
  const [, caught] = /^SigCgt:\s*[0-9a-f]*([0-9a-f]{4})$/m.exec(await read('status')) ?? [];
  return SHELLS.has(program) && caught !== undefined && (Number.parseInt(caught, 16) & STOP_SIGNALS) === 0;
}
