/** The problems of nodes and witnesses, and the loss of the majority. Pure. */
import { FAULTS_UNKNOWN_TO_PREVIOUS } from '../previous-release.js';
import { NODES } from '../resource.js';
import { drainOf } from '../skein/drains.js';
import { isUpstreamKubelet } from '../skein/node-kinds.js';
import { isWorkerNode } from '../workers/nodes.js';
import { REBOOT_BLOCKED } from '../skein/reboots.js';
import type { Stored } from '../object.js';
import type { Node } from '../types/core-v1.js';
import { conditionTypeOf, NODE_FAULTS } from './node-faults.js';
import {
  CLUSTER,
  keyOf,
  named,
  problem,
  subjectOf,
  timeOf,
  type ConditionRule,
  type Problem,
  type World,
} from './problem.js';
import { PRESSURE_CAUSES, SHORTAGES } from './shortages.js';
import { someOf } from './text.js';

export const NODE_DOWN = 'NodeDown';
export const MAJORITY_LOST = 'MajorityLost';

export const nodeDownKey = (name: string): string => keyOf(NODE_DOWN, named('Node', name));

/** The conditions that are a problem when they are `True`. A command that ends with `NODE` gets the node's name. */
export const CONDITIONS = new Map<string, ConditionRule>([
  ['MemoryPressure', ['critical', 'has memory pressure', 'Give pods limits, move some elsewhere, or add memory.']],
  ['DiskPressure', ['critical', 'has disk pressure', 'Remove what is not needed from its disks.']],
  ['PIDPressure', ['critical', 'has PID pressure', 'Look for a pod that keeps forking.']],
  ['RebootFailed', ['critical', 'could not be rebooted', 'Remove the cause, then run `skein reboot NODE` again.']],
  [
    REBOOT_BLOCKED,
    ['warning', 'is not rebooted in its window', 'Remove the cause, or run `skein reboot --allow-downtime NODE`.'],
  ],
  [
    'skein.dev/StoreDamaged',
    ['critical', 'found its store damaged', 'Check its disk. Then delete the directory that was set aside.'],
  ],
  ...Object.entries(NODE_FAULTS).map(([fault, rule]) => [conditionTypeOf(fault), rule] as const),
]);

/** Only a peer's removal needs a majority, and `--force` also gives up data without asking. */
function removal(name: string, { majority, missing }: World): string {
  const needsForce = majority?.held === false && missing.some((peer) => peer.name === name);
  return `\`skein peer remove ${needsForce ? '--force ' : ''}${name}\``;
}

const unreachable = (name: string, world: World) =>
  ({
    rule: NODE_DOWN,
    about: named('Node', name),
    group: 'machines',
    severity: 'critical',
    summary: 'does not answer',
    cause: 'The machine is off, its agent has stopped, or the network to it is cut.',
    remedy: `Bring it back. Gone for good: ${removal(name, world)}.`,
  }) as const;

export function machineProblems(world: World): Problem[] {
  const found = world.list(NODES).flatMap((node) => [...readiness(node, world), ...conditions(node), ...cordon(node)]);
  const known = new Set(found.map(({ key }) => key));
  // The view loses a peer before its Node says so, and a witness has no Node.
  const missing = world.missing.map(({ name, witness }) =>
    problem({
      ...unreachable(name, world),
      ...(witness && {
        rule: 'WitnessDown',
        about: named('Witness', name),
        cause: 'It is off or cut off, and does not count for a majority now.',
      }),
    }),
  );
  return [...majorityProblems(world), ...found, ...missing.filter(({ key }) => !known.has(key))];
}

function readiness({ metadata, status }: Stored<Node>, world: World): Problem[] {
  const ready = status?.conditions?.find(({ type }) => type === 'Ready');
  if (ready?.status === 'True') return [];
  const down = { ...unreachable(metadata.name, world), sinceMs: timeOf(ready?.lastTransitionTime) };
  const hasOtherAgent = isWorkerNode({ metadata }) || isUpstreamKubelet(metadata.labels);
  if (world.removed?.includes(metadata.name) && !hasOtherAgent)
    return [
      problem({
        ...down,
        summary: 'is left over from a removed peer',
        cause: 'The peer was removed or demoted, but its Node still exists, so pods and volumes may wait for it.',
        remedy: `Finish the removal: ${removal(metadata.name, world)}. If you have demoted it, start its agent instead.`,
      }),
    ];
  if (ready?.status === 'Unknown') return [problem({ ...down, message: ready.message })];
  const cause = ready?.message ?? 'Its agent has not reported a status yet.';
  return [problem({ ...down, summary: 'is not ready', cause, remedy: 'Check the machine and the log of its agent.' })];
}

function conditions(node: Stored<Node>): Problem[] {
  const about = subjectOf('Node', node);
  const byType = new Map(node.status?.conditions?.map((one) => [one.type, one]));
  const renewed = byType.get('Ready')?.lastHeartbeatTime;
  for (const type of FAULTS_UNKNOWN_TO_PREVIOUS.map(conditionTypeOf))
    if (byType.get(type)?.lastHeartbeatTime !== renewed) byType.delete(type);
  // A pressure and the shortages behind it are one problem.
  const explained = new Map<string, { cause: string; remedy: string }>();
  for (const [pressure, shortages] of PRESSURE_CAUSES) {
    const open = shortages.filter((one) => byType.get(conditionTypeOf(one))?.status === 'True');
    if (byType.get(pressure)?.status !== 'True' || open.length === 0) continue;
    const causes = new Set(open.map((one) => byType.get(conditionTypeOf(one))?.message));
    explained.set(pressure, { cause: [...causes].join(' '), remedy: open.map((one) => SHORTAGES[one][2]).join(' ') });
    for (const one of open) byType.delete(conditionTypeOf(one));
  }
  return [...byType.values()].flatMap(({ type, status, reason, message, lastTransitionTime }) => {
    const known = CONDITIONS.get(type);
    if (status !== 'True' || !known) return [];
    const [severity, summary, remedy] = known;
    return problem({
      rule: `Node${type.replace('skein.dev/', '')}`,
      about,
      severity,
      summary,
      cause: message ?? type,
      remedy: remedy.replace(' NODE`', ` ${about.name}\``),
      ...explained.get(type),
      sinceMs: timeOf(lastTransitionTime),
      // A failed reboot is final, and is reported although its node may still be marked as away on purpose.
      ...(type === 'RebootFailed' ? { message: reason, afterMs: 0 } : { dependsOn: [[about.name]] }),
    });
  });
}

function cordon(node: Stored<Node>): Problem[] {
  if (!node.spec?.unschedulable) return [];
  const about = subjectOf('Node', node);
  return [
    problem({
      rule: 'NodeCordoned',
      about,
      severity: 'warning',
      summary: 'takes no new pods',
      cause: drainOf(node)
        ? `Somebody drains it: see \`skein drain --status ${about.name}\`.`
        : 'Somebody cordoned it.',
      remedy: `Uncordon it when the work there is done: \`kubectl uncordon ${about.name}\`.`,
      dependsOn: [[about.name]],
    }),
  ];
}

function majorityProblems(world: World): Problem[] {
  const { majority, missing } = world;
  if (majority?.held) return [];
  const names = missing.map(({ name }) => name);
  return [
    problem({
      rule: MAJORITY_LOST,
      about: CLUSTER,
      group: 'machines',
      severity: 'critical',
      summary: 'has lost its majority',
      cause: majority
        ? `This part has ${majority.present} of ${majority.registered} registered peers; it lacks ${someOf(names, 5)}. ` +
          'Leases and StatefulSets are read-only here, and replicated volumes cannot fail over.'
        : 'No sequencer is reachable, so all writes wait.',
      remedy: `Bring the missing machines back. Only if they are gone for good, and not just cut off: \`skein peer remove ${majority ? '--force ' : ''}NAME\`.`,
    }),
  ];
}
