/** `skein restart`: replaces the pods of Compose services as an update would, with the settings that are deployed. */
import type { Command } from 'commander';
import type { KubeObject } from '../../api/object.js';
import type { Pod } from '../../api/types/core-v1.js';
import { rfc3339Micro } from '../../base/clock.js';
import { containersOf, serviceOf, templateOf } from '../../compose/deploy/changes.js';
import { lossesOf, refuseLosses } from '../../compose/deploy/container-data.js';
import { restorable } from '../../compose/deploy/journal.js';
import { dataPathsOf, tiedNodesOf } from '../../compose/deploy/machines.js';
import { openProject } from '../compose/operations/deployed.js';
import { ProgressJudge } from '../../compose/deploy/progress.js';
import { POLL_MS, type ProjectClient } from '../../compose/deploy/project-client.js';
import { addProjectOptions, timeoutOf, type ProjectFlags } from '../compose/project-flags.js';
import { addConnectionOptions } from '../connection.js';
import type { CliContext } from '../context.js';
import { CliError } from '../failure.js';
import { printable } from '../printers/printable.js';
import { environmentOf } from '../compose/environment.js';

interface Flags extends ProjectFlags {
  readonly timeout: string;
  readonly discardContainerData?: true;
}

/** The annotation of `kubectl rollout restart`. */
const RESTARTED_AT = 'kubectl.kubernetes.io/restartedAt';
const MAX_RESTARTS = 2;

export function configure(command: Command, context: CliContext): void {
  addProjectOptions(command)
    .description(
      'Replace the containers of Compose services, and wait until they are healthy. Changes in the files are not applied. ' +
        'With -p, no file is needed.',
    )
    .argument('[services...]', 'The services (default: all but those that run to completion)')
    .option('--timeout <duration>', 'How long services may take to become healthy', '5m')
    .option('--discard-container-data', 'Replace containers although they hold data that is in no volume');
  addConnectionOptions(command).action((services: string[], flags: Flags) => restart(services, flags, context));
}

/** An earlier release did not tie a service to the machine of its host paths. */
async function refuseMoves(client: ProjectClient, workloads: readonly KubeObject[]): Promise<void> {
  const untied = workloads.find((one) => {
    const spec = templateOf(one)?.spec;
    return one.kind !== 'DaemonSet' && dataPathsOf(spec).length > 0 && tiedNodesOf(spec).length === 0;
  });
  if (!untied || (await client.nodes())?.length === 1) return;
  const text = 'its new pod could start on another machine, without the files in its host paths; run skein up first';
  throw new CliError(printable(`${serviceOf(untied)}: ${text}`));
}

async function restart(services: readonly string[], flags: Flags, context: CliContext): Promise<void> {
  const timeoutMs = timeoutOf(flags);
  const project = await openProject(flags, context);
  const { client } = project;
  const workloads = (await project.workloads(services)).filter(({ kind }) => services.length > 0 || kind !== 'Job');
  await refuseMoves(client, workloads);
  if (!flags.discardContainerData)
    refuseLosses(await lossesOf(client, workloads, [], environmentOf(context)), 'restart');
  const earlier = new Set((await client.pods()).map(({ metadata }) => metadata.uid));
  const annotations = { [RESTARTED_AT]: rfc3339Micro(context.clock.nowMs()) };
  const restarted: KubeObject[] = [];
  for (const workload of workloads) {
    const names = containersOf(workload).map(({ name }) => name);
    const isOff = (workload.spec as { replicas?: number }).replicas === 0;
    context.stdout.write(`${printable(names.join(', '))}: ${isOff ? 'has no replicas; see skein up' : 'restarting'}\n`);
    if (isOff) continue;
    if (workload.kind === 'Job') {
      await client.remove([workload], timeoutMs);
      await client.apply(restorable(workload));
    } else await client.patch(workload, { spec: { template: { metadata: { annotations } } } });
    restarted.push(workload);
  }
  await untilHealthy(client, restarted, (pod) => !earlier.has(pod.metadata.uid), timeoutMs, context);
}

async function untilHealthy(
  client: ProjectClient,
  workloads: readonly KubeObject[],
  isNew: (pod: Pod) => boolean,
  timeoutMs: number,
  { clock, stdout }: CliContext,
): Promise<void> {
  const expected = { mayFinish: true, mustFinish: true, unhealthySeconds: undefined, maxRestarts: MAX_RESTARTS };
  const judge = new ProgressJudge({ ...expected, earlier: new Map() });
  const waiting = new Map(workloads.map((workload) => [workload, '']));
  const deadlineMs = clock.monotonicMs() + timeoutMs;
  for (; waiting.size > 0; await clock.sleep(POLL_MS)) {
    const pods = (await client.pods()).filter(isNew);
    for (const [workload, said] of waiting) {
      const [name, live] = [printable(serviceOf(workload)), await client.find(workload)];
      if (!live) throw new CliError(`${name} was deleted by somebody else`);
      const { stage, text } = judge.judge(live, pods, clock.monotonicMs());
      const isOver = stage === 'done' || stage === 'finished';
      if (stage === 'failed' || (!isOver && clock.monotonicMs() > deadlineMs)) {
        const why = stage === 'failed' ? text : `timed out (${text})`;
        throw new CliError(`${name}: ${printable(why)}; see skein logs ${name}`);
      }
      if (text !== said) stdout.write(`${name}: ${printable(text)}\n`);
      if (isOver) waiting.delete(workload);
      else waiting.set(workload, text);
    }
  }
}
