/** The {@link Host} that this agent runs on. */
import { readFile, stat } from 'node:fs/promises';
import { DEFAULT_REBOOT_COMMAND, DEFAULT_REBOOT_FILE } from '../../api/skein/reboots.js';
import type { Clock } from '../../base/clock.js';
import { CommandError, type Command } from '../../platform/host/command.js';
import type { MachineInstance } from '../../platform/host/machine-instance.js';
import { ownProgram } from '../../platform/host/programs.js';
import { UNIT_NAME } from '../../installation/layout.js';
import type { Host } from './machine.js';

/** The command may wait for the shutdown that it has started. */
const COMMAND_TIMEOUT_MS = 15 * 60_000;

const LOGIND = ['org.freedesktop.login1', '/org/freedesktop/login1', 'org.freedesktop.login1.Manager'];

export interface HostSettings {
  readonly runtime: string;
  readonly rebootCommand: string;
  readonly rebootRequiredFile: string;
}

export interface HostDeps {
  readonly clock: Clock;
  readonly command: Command;
  readonly instance: MachineInstance;
  /** The content of `/proc/self/cgroup`. */
  readonly cgroups: string;
  readonly isDebianFamily: boolean;
}

export const readCgroups = (): Promise<string> => readFile('/proc/self/cgroup', 'utf8').catch(() => '');

/** An agent that a developer or a test has started must not reboot the machine, and would not start again after it. */
function refusalOf(words: readonly string[], runtime: string, cgroups: string): string | undefined {
  if (words.join(' ') !== DEFAULT_REBOOT_COMMAND) return undefined;
  const fix = 'so it does not run the default reboot command: set rebootCommand';
  if (runtime === 'fake' || runtime === 'process') return `its agent uses the ${runtime} runtime, ${fix}`;
  const isService = cgroups.split('\n').some((line) => line.endsWith(`/system.slice/${UNIT_NAME}`));
  return isService ? undefined : `its agent is not the service that \`skein install\` creates, ${fix}`;
}

export function createHost(
  { clock, command, instance, cgroups, isDebianFamily }: HostDeps,
  settings: HostSettings,
): Host {
  const words = settings.rebootCommand.trim().split(/\s+/);
  const refusal = refusalOf(words, settings.runtime, cgroups);
  return {
    boot: instance.id,
    refusal,
    unasked:
      settings.rebootRequiredFile === DEFAULT_REBOOT_FILE && !isDebianFamily
        ? `the updates of its distribution do not create ${DEFAULT_REBOOT_FILE}: set rebootRequiredFile`
        : undefined,
    async isInhibited() {
      // Another command may be meant to override such locks. Without logind there are none.
      if (words.join(' ') !== DEFAULT_REBOOT_COMMAND || refusal !== undefined) return false;
      const asked = command.run('busctl', ['get-property', ...LOGIND, 'BlockInhibited'], { timeoutMs: 2_000 });
      return asked.then(
        ({ stdout }) => /\bshutdown\b/.test(stdout),
        () => false,
      );
    },
    async needsReboot() {
      const file = await stat(settings.rebootRequiredFile).catch(() => undefined);
      // A file that survives a reboot would otherwise cause one after the other.
      return file !== undefined && file.mtimeMs > clock.nowMs() - instance.uptimeMs();
    },
    async reboot() {
      if (refusal !== undefined) throw new Error(refusal);
      const [program = '', ...args] = words;
      const result = await command.run(ownProgram(program), args, { timeoutMs: COMMAND_TIMEOUT_MS });
      // The shutdown itself may end the command with a signal.
      if (result.code > 0) throw new CommandError(program, args, result);
    },
  };
}
