/**
 * Removes an agent and what it created from this machine. It handles any state: a partial installation, a partial
 * removal, or no service at all. The program itself is removed last, and only when nothing else is left.
 */
import { join } from 'node:path';
import { realpath } from 'node:fs/promises';
import type { Clock } from '../base/clock.js';
import type { Command } from '../platform/host/command.js';
import { applyAll, STEP_TIMEOUT_MS } from './actions.js';
import { removeFromContainerd } from './containerd.js';
import { removeContainers, type EnginePlace } from './containers.js';
import { haproxyDirectory, removeHaproxy } from '../node/ingress/haproxy-process.js';
import { removeKeptLogs } from '../node/logs/pod-logs.js';
import { removeDataDirectory } from './data-directory.js';
import { UNIT_NAME } from './layout.js';
import { readOriginalState, readFootprint } from './observe.js';
import { planNetworkRemoval, planServiceRemoval, PROGRAM_REMOVAL } from './footprint.js';
import { stopAgentsOf } from './running-agent.js';
import { nodeOf } from '../security/ca/has-identity.js';
import { Ganesha } from '../volumes/nfs/ganesha.js';
import { exportedVolumes, exportsDirectory } from '../volumes/replicated/volume-users.js';

export interface RemovalDeps {
  readonly clock: Clock;
  readonly command: Command;
  readonly say: (text: string) => void;
}

export interface Removal {
  readonly engine: EnginePlace;
  /** Where the logs of its pods are kept. */
  readonly logs: string;
  /** Whether to remove the program, the unit and the configuration too. */
  readonly everything: boolean;
  readonly keepData: boolean;
}

async function removeFromRuntime(
  clock: Clock,
  { engine, keepData }: Removal,
  node: string | undefined,
  imagesBefore: readonly string[] | undefined,
): Promise<{ readonly containers: number; readonly images: number }> {
  if (engine.runtime === 'cri') return (await import('./cri.js')).removeFromCri(clock, engine, node, keepData);
  if (engine.runtime === 'containerd') return removeFromContainerd(clock, engine, node);
  return removeContainers(clock, {
    host: engine.dockerHost,
    dataDir: engine.dataDir,
    ...(node === undefined ? {} : { node }),
    ...(imagesBefore ? { imagesBefore } : {}),
  });
}

/** What could not be removed; empty when all is gone. */
export async function removeAgent(deps: RemovalDeps, removal: Removal): Promise<readonly string[]> {
  const { clock, command, say } = deps;
  const { engine, everything, keepData } = removal;
  const { dataDir } = engine;
  const node = await nodeOf(dataDir);
  const failures: string[] = [];
  const before = await readOriginalState();
  say('stopping the agent');
  await command
    .run('systemctl', ['disable', '--now', '--quiet', UNIT_NAME], { timeoutMs: STEP_TIMEOUT_MS })
    .catch(() => undefined);
  const running = await stopAgentsOf(clock, dataDir);
  if (running.length > 0) return [`the agent does not stop (process ${running.join(', ')})`];
  await removeHaproxy(deps, haproxyDirectory(dataDir)).catch((error: Error) => void failures.push(error.message));
  say('removing its containers');
  try {
    const found = await removeFromRuntime(clock, removal, node, before?.images);
    say(`removed ${found.containers} containers and ${found.images} images`);
  } catch (error) {
    if ((error as { code?: string }).code === 'ERR_RUNTIME_UNREACHABLE') {
      const other = engine.runtime === 'cri' ? engine.criEndpoint : engine.dockerHost;
      const at = engine.runtime === 'containerd' ? engine.containerdAddress : other;
      say(`no container engine answers at ${at}: skein's containers, if any, were not removed`);
    } else failures.push(`containers: ${(error as Error).message}`);
  }
  for (const volume of await exportedVolumes(dataDir)) {
    const server = new Ganesha(deps, volume, join(exportsDirectory(dataDir), volume));
    await server.stop().catch((error: Error) => void failures.push(error.message));
  }
  say('removing its network');
  const footprint = await readFootprint(command, await realpath(dataDir).catch(() => dataDir));
  failures.push(...(await applyAll(command, planNetworkRemoval(footprint, before))).map(({ message }) => message));
  if (!keepData) {
    say(`deleting ${dataDir}`);
    if (node !== undefined) {
      await removeKeptLogs(removal.logs, node).catch((error: Error) => void failures.push(error.message));
    }
    await removeDataDirectory(command, dataDir).catch((error: Error) => void failures.push(error.message));
  }
  if (!everything) return failures;
  say('removing the service');
  failures.push(
    ...(await applyAll(command, planServiceRemoval(footprint, before, keepData))).map(({ message }) => message),
  );
  if (failures.length === 0) failures.push(...(await applyAll(command, PROGRAM_REMOVAL)).map(({ message }) => message));
  return failures;
}

export { nodeOf };
