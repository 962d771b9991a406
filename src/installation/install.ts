/**
 * Makes the agent a service of this machine. Every step can be taken again: a second `skein install` brings another
 * build or other settings, and one that was broken off is finished by the next.
 */
import { join } from 'node:path';
import type { Command } from '../platform/host/command.js';
import { applyAction, STEP_TIMEOUT_MS, type Action } from './actions.js';
import {
  ORIGINAL_STATE,
  BUILDS,
  COMMAND,
  CONFIG,
  CURRENT,
  JOIN_TOKEN,
  NETWORKD,
  START,
  UNIT,
  UNIT_NAME,
} from './layout.js';
import { placeBuild } from './program.js';
import type { OriginalState } from './footprint.js';
import { NETWORKD_TEXT, DROP_INS, UNIT_TEXT } from './unit.js';
import { nativeScript } from '../platform/host/native.js';

export interface Installation {
  /** The whole text of the configuration file. */
  readonly config: string;
  readonly joinToken: string | undefined;
  /** The folder of the build to run. */
  readonly build: string;
  /** What the machine is like; undefined when that was written down already. */
  readonly before: OriginalState | undefined;
  /** Another program of this name is in the place of ours: left alone. */
  readonly hasOtherCommand: boolean;
}

/** Pure. The machine's original state is recorded first, and the service is set up last. */
export function planInstallation({ config, joinToken, build, before, hasOtherCommand }: Installation): Action[] {
  return [
    ...(before
      ? [{ do: 'write', path: ORIGINAL_STATE, text: `${JSON.stringify(before)}\n`, mode: 0o600 } as const]
      : []),
    ...(joinToken === undefined
      ? []
      : [{ do: 'write', path: JOIN_TOKEN, text: `${joinToken}\n`, mode: 0o600 } as const]),
    { do: 'write', path: CONFIG, text: config, mode: 0o600 },
    { do: 'write', path: START, text: nativeScript('shell/service-start.sh'), mode: 0o755 },
    { do: 'link', path: CURRENT, to: join('builds', build.slice(BUILDS.length + 1)) },
    ...(hasOtherCommand ? [] : [{ do: 'link', path: COMMAND, to: `${CURRENT}/bin/skein` } as const]),
    { do: 'write', path: NETWORKD, text: NETWORKD_TEXT, mode: 0o644 },
    { do: 'write', path: UNIT, text: UNIT_TEXT, mode: 0o644 },
    ...DROP_INS.map(({ path, text }) => ({ do: 'write', path, text, mode: 0o644 }) as const),
    { do: 'run', argv: ['systemctl', 'daemon-reload'] },
    { do: 'run', argv: ['systemctl', 'enable', '--quiet', UNIT_NAME] },
  ];
}

export interface InstallDeps {
  readonly command: Command;
  readonly say: (text: string) => void;
}

export async function install(
  { command, say }: InstallDeps,
  root: string,
  node: string,
  rest: Omit<Installation, 'build'>,
): Promise<void> {
  say('copying the program to /opt/skein');
  const build = await placeBuild(root, node);
  for (const action of planInstallation({ ...rest, build })) await applyAction(command, action);
  // networkd has to reload only if it is running.
  await command.run('systemctl', ['try-reload-or-restart', 'systemd-networkd.service'], { timeoutMs: STEP_TIMEOUT_MS });
}

/**
 * Restarts the service and waits until the agent is ready, or systemd gives up on it. Throws with the agent's last
 * error.
 */
export async function startService(command: Command, timeoutMs = 3_600_000): Promise<void> {
  const { code } = await command.run('systemctl', ['restart', UNIT_NAME], { timeoutMs });
  if (code === 0) return;
  const { stdout } = await command.run('journalctl', ['-u', UNIT_NAME, '-n', '40', '-o', 'cat', '--no-pager']);
  const said = stdout.split('\n').findLast((line) => line.startsWith('error: ') || / ERROR /.test(line));
  throw new Error(`the agent did not become ready: ${said?.replace(/^error: /, '') ?? 'see journalctl -u skein'}`);
}
