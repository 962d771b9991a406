/** File permissions refuse nothing to root. This takes another process, because Debian 13's Node.js disables `seteuid`. */
import { statSync } from 'node:fs';
import { run, type Result } from '../e2e/harness/command.js';
import { ROOT } from '../e2e/harness/lab.js';

/** Runs Node.js on the sources. Root becomes the checkout's owner, who can read them, and loses its capabilities. */
export function nodeAsOrdinaryUser(...args: readonly string[]): Promise<Result> {
  const nodeArgs = ['--import', 'tsx', ...args];
  const options = { timeoutMs: 120_000 };
  if (process.getuid?.() !== 0) return run(process.execPath, nodeArgs, options);
  const limits = [`--reuid=${statSync(ROOT).uid}`, '--inh-caps=-all', '--bounding-set=-all'];
  return run('setpriv', [...limits, process.execPath, ...nodeArgs], options);
}
