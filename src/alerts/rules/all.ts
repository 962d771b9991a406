/** Runs all rules. A rule that fails is a problem itself, and does not stop the others. */
import { ALERTS_ANNOTATION } from '../../api/alerts/objects.js';
import { EVENTS, NAMESPACES } from '../../api/resource.js';
import type { Event } from '../../api/types/core-v1.js';
import { errorText } from '../../base/log.js';
import { certificateRule } from './certificates.js';
import { backupProblems, copyProblems } from './data.js';
import { eventProblems } from './events.js';
import { machineProblems } from './machines.js';
import type { Placements } from './placements.js';
import { problem, type Problem, type World } from './problem.js';
import { workloadProblems } from './workloads.js';

/** The function's `fromMs` is the time at which the oldest receiver was added. */
export function allRules(): (world: World, placements: Placements, fromMs: number) => Problem[] {
  const certificates = certificateRule();
  return (world, placements, fromMs) => {
    const warnings = world.list<Event>(EVENTS).filter(isOwnWarning);
    const rules = {
      machines: () => machineProblems(world),
      backups: () => backupProblems(world),
      events: () => eventProblems(warnings, fromMs, world.nowMs),
      copies: () => copyProblems(world),
      workloads: () => workloadProblems(world, placements, warnings),
      certificates: () => certificates(world),
    };
    const muted = new Set(
      world
        .list(NAMESPACES)
        .flatMap(({ metadata }) => (metadata.annotations?.[ALERTS_ANNOTATION] === 'off' ? [metadata.name] : [])),
    );
    return Object.entries(rules)
      .flatMap(([name, rule]) => guarded(name, rule))
      .filter(({ about }) => !muted.has(about.namespace));
  };
}

/** A user can create an Event that claims to be about another namespace. Those of the cluster are in `default`. */
const isOwnWarning = ({ type, metadata, involvedObject }: Partial<Event>) =>
  type === 'Warning' && !!involvedObject && (involvedObject.namespace || 'default') === metadata?.namespace;

function guarded(name: string, rule: () => Problem[]): Problem[] {
  try {
    return rule();
  } catch (error) {
    const why = errorText(error);
    const wayOut = 'This is a bug in skein: please report it. Until then, these problems are not sent.';
    const about = { kind: 'Rule', namespace: '', name };
    return [problem('cluster', 'RuleFailed', about, { what: 'cannot be checked', why, wayOut, tone: 'bad' })];
  }
}
