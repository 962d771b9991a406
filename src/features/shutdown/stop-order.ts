/**
 * Keeps the drop-ins that decide when the agent stops and what is reserved for it. The agent does this itself, because
 * `skein upgrade` replaces only the program.
 */
import { existsSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import type { Command } from '../../platform/host/command.js';
import { applyAction } from '../../installation/actions.js';
import { UNIT_NAME } from '../../installation/layout.js';
import { OPTIONAL_DROP_INS, DROP_INS } from '../../installation/unit.js';

const textOf = (path: string) => readFile(path, 'utf8').catch(() => '');

/** Does nothing unless this process belongs to skein's own service. */
export async function ensureStopOrder(command: Command): Promise<void> {
  const groups = (await textOf('/proc/self/cgroup')).split('\n');
  if (!groups.some((line) => line.endsWith(`/${UNIT_NAME}`))) return;
  let isChanged = false;
  for (const { path, text } of [...DROP_INS, ...OPTIONAL_DROP_INS.filter(({ where }) => existsSync(where))]) {
    if ((await textOf(path)) === text) continue;
    await applyAction(command, { do: 'write', path, text, mode: 0o644 });
    isChanged = true;
  }
  const ask = ['show', '--value', '--property=NeedDaemonReload', UNIT_NAME];
  // An earlier agent may have been stopped between its writes and the reload.
  if (isChanged || (await command.run('systemctl', ask, { timeoutMs: 60_000 })).stdout.trim() === 'yes')
    await applyAction(command, { do: 'run', argv: ['systemctl', 'daemon-reload'] });
}
