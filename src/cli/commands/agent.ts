/** `skein agent`: every setting of the agent's schema is a flag, an environment variable and a key of the file. */
import { Option, type Command } from 'commander';
import { setMemoryBudget } from '../../base/memory-budget.js';
import { usableMemoryBytes } from '../../platform/host/machine-facts.js';
import { settingGroups } from '../../agent/config-groups.js';
import { runsPods } from '../../agent/config-values.js';
import { agentConfigSchema } from '../../agent/config.js';
import { ConfigError, environmentName, loadConfig } from '../../agent/config-loader.js';
import { reserveForAgent } from '../../platform/host/agent-reserve.js';
import { raisePriority } from '../../platform/host/priority.js';
import { systemClock } from '../../base/clock.js';
import { keepCompiledCode } from '../../platform/host/compiled-code.js';
import { returnFreeMemory } from '../../platform/host/free-memory.js';
import { keepAllocatorToItself, restartFrugal, saveMemory } from '../../platform/host/frugal-memory.js';
import type { CliContext } from '../context.js';
import { CliError, UsageError } from '../failure.js';
import { isRemoval } from '../../platform/host/removed.js';
import { systemCommand } from '../../platform/host/command.js';
import { SystemdNotifier } from '../../platform/host/systemd-notifier.js';
import { ensureGuard } from '../../platform/host/writer-guard.js';
import { CONFIG } from '../../installation/layout.js';
import { markRunningWorker } from '../../installation/running-agent.js';
import { listenForStop } from '../../features/shutdown/signals.js';
import { silentLogger } from '../../base/log.js';
import { migrateMachine } from '../../migrations/machine.js';
import { hasJoined } from '../../security/ca/has-identity.js';
import { takeRole } from '../../features/workers/role.js';

/** The placeholder for the value in help texts, if the type does not imply one. */
const PLACEHOLDERS: Readonly<Record<string, string>> = {
  name: 'name',
  dataDir: 'dir',
  address: 'ip',
  listenAddress: 'ip',
  tlsNames: 'name,…',
  join: 'token',
  dockerHost: 'url',
  containerdAddress: 'path',
  criEndpoint: 'url',
  cniBinDir: 'dir',
  cniConfDir: 'dir',
  ociRuntime: 'program',
  runtimeHandlers: 'handler=program,…',
  devices: 'name=path,…',
  clusterCidr: 'cidr',
  serviceCidr: 'cidr',
  clusterDomain: 'domain',
  rebootCommand: 'command',
  rebootWindow: 'window',
  rebootRequiredFile: 'file',
};

/** Defaults that depend on the machine. */
const MACHINE_DEFAULTS: Readonly<Record<string, string>> = { name: 'the host name' };

/** The parts of a zod type that are read here. */
interface SchemaType {
  readonly description?: string | undefined;
  readonly def: { readonly type: string; readonly innerType?: SchemaType; readonly defaultValue?: unknown };
  readonly options?: readonly unknown[];
}

interface Setting {
  readonly key: string;
  readonly doc: string;
  readonly fallback: string | undefined;
  readonly placeholder: string;
  readonly isBoolean: boolean;
}

export const kebab = (key: string) => key.replaceAll(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`);

function settingOf(key: string, type: SchemaType): Setting {
  let inner = type;
  let fallback = MACHINE_DEFAULTS[key];
  while (inner.def.innerType) {
    if (inner.def.type === 'default') fallback ??= String(inner.def.defaultValue);
    inner = inner.def.innerType;
  }
  const isBoolean = inner.def.type === 'union' || inner.def.type === 'boolean';
  const byType = inner.def.type === 'number' ? 'n' : 'value';
  const placeholder = inner.def.type === 'enum' ? (inner.options ?? []).join('|') : (PLACEHOLDERS[key] ?? byType);
  return { key, doc: type.description ?? '', fallback, placeholder, isBoolean };
}

function optionOf({ key, doc, fallback, placeholder, isBoolean }: Setting): Option {
  const value = isBoolean ? '[true|false]' : `<${placeholder}>`;
  const notes = [...(fallback === undefined ? [] : [`default: ${fallback}`]), environmentName(key)];
  return new Option(`--${kebab(key)} ${value}`, `${doc} (${notes.join('; ')})`);
}

/** A flag for every setting of the agent. */
export function addSettings(command: Command): Command {
  for (const [title, keys] of settingGroups()) {
    for (const key of keys) {
      const type = agentConfigSchema.shape[key as keyof typeof agentConfigSchema.shape] as unknown as SchemaType;
      command.addOption(optionOf(settingOf(key, type)).helpGroup(`${title}:`));
    }
  }
  return command;
}

export function configure(command: Command, context: CliContext): void {
  command.description(
    'Run the agent in the foreground. Without --join the first start creates a new cluster; ' +
      'later starts resume from the data directory.',
  );
  addSettings(command);
  command.option(
    '--config <file>',
    'YAML file with these settings, in camelCase; environment variables and flags override it (SKEIN_CONFIG)',
  );
  command.option('--dry-run', 'Only validate the settings');
  command.action(async (flags: Record<string, unknown>) => {
    const { config: given, dryRun, ...settings } = flags;
    const file = typeof given === 'string' ? given : context.env['SKEIN_CONFIG'];
    if (dryRun !== true) return runUntilStopped(settings, file, context);
    const config = readConfig(settings, file, context);
    if (file !== CONFIG) return;
    // This check is all that the running agent asks of a new build before it stops for the upgrade.
    const { encryptionProblem } = await import('../../installation/encryption.js');
    const problem = runsPods(config) ? await encryptionProblem(systemCommand, config, false) : undefined;
    const { runningClusterRefusal } = await import('../upgrade-check.js');
    const refusal = problem ?? (await runningClusterRefusal(config.dataDir, context));
    if (refusal !== undefined) throw new CliError(refusal);
  });
}

async function runUntilStopped(
  flags: Record<string, unknown>,
  file: string | undefined,
  context: CliContext,
): Promise<void> {
  const given = readConfig(flags, file, context);
  // The priority is raised before the agent is loaded, because loading takes longest when the machine is busy.
  if (runsPods(given)) raisePriority(given.niceness);
  if (runsPods(given)) reserveForAgent();
  await ensureGuard(given.dataDir);
  hideToken(flags['join']);
  const warn = (text: string) => void context.stderr.write(`warning: ${text}\n`);
  const hasRun = hasJoined(given.dataDir);
  const { isWorker, config } = await takeRole(given, warn).catch((error: unknown) => Promise.reject(oneLine(error)));
  if (config.witness || isWorker) {
    restartFrugal();
    saveMemory();
  }
  if (isWorker) markRunningWorker(config.dataDir, warn);
  const role = config.witness ? 'witness' : isWorker ? 'worker' : 'peer';
  const log = { ...silentLogger, warn: (text: string, fields = {}) => warn(`${text} ${JSON.stringify(fields)}`) };
  await migrateMachine({ role, dataDir: config.dataDir, command: systemCommand, log }, hasRun).catch((error: unknown) =>
    Promise.reject(oneLine(error)),
  );
  setMemoryBudget(usableMemoryBytes());
  keepAllocatorToItself();
  // A full agent does this in its own thread.
  if (config.witness || isWorker) keepCompiledCode(config.dataDir);
  const systemd = new SystemdNotifier({ clock: systemClock, command: systemCommand }, context.env['NOTIFY_SOCKET']);
  systemd.progress();
  const runAgent = config.witness
    ? (await import('../../agent/witness.js')).runWitness
    : isWorker
      ? (await import('../../agent/worker.js')).runWorker
      : (await import('../../agent/watched-agent.js')).runWatchedAgent;
  systemd.progress();
  const stop = listenForStop({ process, command: systemCommand, systemd, warn }, config.shutdownSeconds);
  const stopReturning = returnFreeMemory(systemClock);
  try {
    await runAgent(config, {
      signal: stop.signal,
      onProgress: () => systemd.progress(),
      onReady: () => {
        systemd.ready();
        if (given.join !== undefined) void forgetToken(given.join, flags, file, context);
      },
    });
  } catch (error) {
    throw oneLine(error);
  } finally {
    stopReturning();
    stop.close();
  }
}

/**
 * The agent reports an expected error in one line; SKEIN_DEBUG shows where it came from. After exit
 * status 2, systemd does not start it again.
 */
function oneLine(error: unknown): CliError {
  const text = error instanceof Error ? error.message : String(error);
  return new CliError(text.split('\n')[0] ?? text, isRemoval(error) ? 2 : 1, { cause: error });
}

async function forgetToken(
  token: string,
  flags: Record<string, unknown>,
  configFile: string | undefined,
  context: CliContext,
): Promise<void> {
  try {
    const { deleteTokenFile } = await import('../../installation/join-token-file.js');
    await deleteTokenFile({ token, given: flags['join'] ?? context.env['SKEIN_JOIN'], configFile });
  } catch (error) {
    context.stderr.write(`warning: the join token's file may still exist: ${(error as Error).message}\n`);
  }
}

/** A token on the command line is a secret that everybody on the machine could read by `ps`. */
function hideToken(token: unknown): void {
  if (typeof token !== 'string' || token.startsWith('@')) return;
  process.title = [process.argv0, ...process.argv.slice(1)].join(' ').replaceAll(token, 'skein1.…');
}

function readConfig(flags: Record<string, unknown>, file: string | undefined, context: CliContext) {
  try {
    return loadConfig(flags, context.env, file);
  } catch (error) {
    if (error instanceof ConfigError) throw new UsageError(error.message, { cause: error });
    throw error;
  }
}
