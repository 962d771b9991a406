/**
 * HAProxy once ran as root in the data directory. It outlives its agent, and only processes of one user can share a
 * port, so it is ended before the agent starts its own.
 */
import { readdir, readFile, rm } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { unlessMissing } from '../base/expected-errors.js';
import type { MachinePart } from './migration.js';

const GENERATED = /\.(?:pem|map|list|lua|cfg|sock)$|^pid$/;
/** The agent's own certificate for unknown names. */
const KEPT = 'fallback.pem';

export const machine: MachinePart = async ({ command, dataDir }) => {
  const directory = join(dataDir, 'ingress');
  const files = await readdir(directory).catch(unlessMissing);
  if (!files) return;
  for (const pid of (await readdir('/proc')).filter(Number)) {
    // The process may have exited.
    const [program = '', ...args] = (await readFile(`/proc/${pid}/cmdline`, 'utf8').catch(() => '')).split('\0');
    if (basename(program) === 'haproxy' && args.includes(join(directory, 'haproxy.cfg')))
      await command.run('kill', ['-KILL', pid]);
  }
  for (const name of files) if (GENERATED.test(name) && name !== KEPT) await rm(join(directory, name), { force: true });
};
