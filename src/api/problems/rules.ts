/**
 * The list of rules. A rule reads fields and reasons, and takes time linear in the size of the objects. It may quote a
 * message, but does not search one, because messages contain users' text.
 */
import { errorText } from '../../base/log.js';
import { certificateRule } from './certificates.js';
import {
  backupProblems,
  copyProblems,
  restoreProblems,
  salvageProblems,
  setAsideProblems,
  unsavedProblems,
} from './data.js';
import { eventProblems } from './events.js';
import { failoverProblems } from './failovers.js';
import { isolationProblems, releaseProblems } from './fleet.js';
import { gitProblems } from './git.js';
import { hostProblems } from './hosts.js';
import { machineProblems } from './machines.js';
import { named, problem, worstFirst, type Problem, type World } from './problem.js';
import { workloadProblems } from './workloads.js';
import { imageProblems } from './images.js';

export type Rule = (world: World) => readonly Problem[];

/** @param local What only this peer knows. */
export function allRules(local: Rule = () => []): Rule {
  const rules: Record<string, Rule> = {
    machines: machineProblems,
    releases: releaseProblems,
    isolation: isolationProblems,
    backups: backupProblems,
    unsaved: unsavedProblems,
    restores: restoreProblems,
    salvage: salvageProblems,
    setAside: setAsideProblems,
    events: eventProblems,
    failovers: failoverProblems,
    copies: copyProblems,
    workloads: workloadProblems,
    git: gitProblems,
    hosts: hostProblems,
    images: imageProblems,
    certificates: certificateRule(),
    peer: local,
  };
  return (world) => worstFirst(Object.entries(rules).flatMap(([name, rule]) => guarded(name, rule, world)));
}

/** A rule that fails is a problem itself, and does not stop the others. */
function guarded(name: string, rule: Rule, world: World): readonly Problem[] {
  try {
    return rule(world);
  } catch (error) {
    return [
      problem({
        rule: 'RuleFailed',
        about: named('Rule', name),
        severity: 'critical',
        summary: 'cannot be checked',
        cause: errorText(error),
        remedy: 'This is a bug in skein: please report it. Until then, its problems are not shown.',
      }),
    ];
  }
}
