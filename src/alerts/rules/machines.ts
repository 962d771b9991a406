/** The problems of nodes and witnesses, and the loss of the majority. Pure. */
import { NODES } from '../../api/resource.js';
import { nodeTroubles, unreachable } from '../../api/troubles/node-troubles.js';
import type { Node } from '../../api/types/core-v1.js';
import { MINORITY_CONDITION } from '../../cluster/majority-conditions.js';
import { someOf } from '../text.js';
import { CLUSTER, keyOf, problem, subjectOf, type Problem, type World } from './problem.js';

export const NODE_DOWN = 'NodeDown';
export const MAJORITY_LOST = 'MajorityLost';

export const nodeDownKey = (name: string): string => keyOf(NODE_DOWN, { kind: 'Node', namespace: '', name });

export function machineProblems(world: World): Problem[] {
  const found = world.list<Node>(NODES).flatMap(nodeProblems);
  const known = new Set(found.map(({ key }) => key));
  // The view loses a peer before its Node says so, and a witness has no Node.
  const missing = world.missing.map(({ name, witness }) =>
    witness
      ? problem(
          'machines',
          'WitnessDown',
          { kind: 'Witness', namespace: '', name },
          { ...unreachable(name), why: 'It is off or cut off, and does not count for a majority now.' },
        )
      : problem('machines', NODE_DOWN, { kind: 'Node', namespace: '', name }, unreachable(name)),
  );
  return [...majorityProblems(world), ...found, ...missing.filter(({ key }) => !known.has(key))];
}

function nodeProblems(node: Node): Problem[] {
  const about = subjectOf('Node', node);
  return nodeTroubles(node).flatMap(({ condition, ...finding }) => {
    if (condition === 'Ready') return problem('machines', NODE_DOWN, about, finding);
    // The lost majority is one problem, and not one for each node.
    if (condition === MINORITY_CONDITION) return [];
    const rule = `Node${condition.replace('skein.dev/', '')}`;
    // A failed reboot is final, and is reported although its node may still be marked as away on purpose.
    if (condition === 'RebootFailed') return problem('nodes', rule, about, finding, { afterMs: 0 });
    return problem('nodes', rule, about, finding, { dependsOn: [[about.name]] });
  });
}

function majorityProblems({ majority, missing }: World): Problem[] {
  if (majority?.held) return [];
  const names = missing.map(({ name }) => name);
  const why = majority
    ? `This part has ${majority.present} of ${majority.registered} registered peers; it lacks ${someOf(names, 5)}. ` +
      'Leases and StatefulSets are read-only here, and replicated volumes cannot fail over.'
    : 'No sequencer is reachable, so all writes wait.';
  const wayOut = 'Bring the missing machines back; gone for good: `skein peer remove NAME`.';
  return [problem('machines', MAJORITY_LOST, CLUSTER, { what: 'has lost its majority', why, wayOut, tone: 'bad' })];
}
