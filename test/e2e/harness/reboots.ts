/**
 * `skein reboot` on real hosts. An agent's reboot command only creates a file, and the test plays the init system: it
 * shuts that agent down, reboots its host in the lab and starts the agent again.
 */
import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Json } from './api.js';
import type { Cluster } from './cluster.js';
import { run } from './command.js';
import { commandLine, MAIN } from './program.js';
import { eventually } from '../../support/eventually.js';

export const fileOf = (cluster: Cluster, host: number, name: string) => join(cluster.logDir, `h${host}.${name}`);

export function giveHarmlessCommands(cluster: Cluster): void {
  for (const { env, host } of cluster.agents) env['SKEIN_REBOOT_COMMAND'] = `touch ${fileOf(cluster, host, 'reboot')}`;
}

/** Runs the CLI outside the hosts. It asks the first peer, which reboots too. */
export function skein(cluster: Cluster, args: readonly string[], input = '') {
  const [program, ...rest] = commandLine(MAIN, ...args, '--kubeconfig', cluster.kubeconfig);
  return run(program, rest, { input, timeoutMs: 500_000 });
}

interface Hooks {
  down?(host: number): Promise<void>;
  off?(): Promise<void>;
  up?(host: number): Promise<void>;
}

/** Reboots the hosts that ask for it until `work` ends. Resolves with its result and the hosts in their order. */
export async function withInit<T>(cluster: Cluster, work: Promise<T>, hooks: Hooks = {}) {
  const ended = new AbortController();
  const end = () => ended.abort();
  work.then(end, end);
  const asking = () => cluster.agents.filter(({ host }) => existsSync(fileOf(cluster, host, 'reboot')));
  const order: number[] = [];
  while (!ended.signal.aborted) {
    const [agent] = asking();
    if (!agent) {
      await sleep(100);
      continue;
    }
    order.push(agent.host);
    await hooks.down?.(agent.host);
    await agent.shutDown();
    await cluster.lab.run('reboot', agent.host);
    await hooks.off?.();
    assert.deepEqual(asking(), [agent], 'one machine at a time');
    await rm(fileOf(cluster, agent.host, 'reboot'));
    await agent.start();
    await hooks.up?.(agent.host);
  }
  return { result: await work, order };
}

export const nodesAreClean = (cluster: Cluster) =>
  eventually('no cordon, mark or failure is left', 30_000, async () => {
    for (const { metadata, spec, status } of await (await cluster.api(1)).list('/api/v1/nodes')) {
      const marks = Object.keys(metadata.annotations ?? {}).filter((key) => /reboot|maintenance/.test(key));
      const conditions = status.conditions.filter(({ type }: Json) => type.startsWith('Reboot'));
      assert.deepEqual([spec.unschedulable, marks, conditions], [undefined, [], []], metadata.name);
    }
    return true;
  });
