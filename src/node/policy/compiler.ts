/**
 * Compiles a node's {@link PolicyTable} repeatedly, namespace by namespace. What a change does not affect is kept: in a
 * large cluster most changes are pods that start and end on other nodes, and cost this node only a check of its
 * selectors.
 */
import { atOnce } from '../../base/steps.js';
import type { Stored } from '../../api/object.js';
import { namespaceOf } from '../../api/skein/namespace-budget.js';
import type { NetworkPolicy } from '../../api/types/networking-v1.js';
import type { Problem } from '../../client/problem-reporter.js';
import {
  mainSuspect,
  NONE_QUARANTINED,
  type IsQuarantined,
  type ObjectSteps,
  type Suspect,
} from '../../client/shared-work.js';
import { compileRules, type PolicyRules } from './compile.js';
import { admitPolicies, subjectOf, type AdmittedPolicies } from './cost.js';
import type { PolicyPod } from './pod-directory.js';
import { elementsOf, namesProxies, selects, type Population, type Selection } from './selection.js';
import type { AddressSet, PolicyTable } from './table.js';

export interface PolicyWorld extends Population {
  readonly node: string;
  readonly policies: readonly Stored<NetworkPolicy>[];
}

export interface Compiled {
  readonly table: PolicyTable;
  /** The problems of the policies that are left out. */
  readonly problems: readonly Problem[];
  readonly suspect: Suspect | undefined;
}

/** What the rules of one namespace are made from. */
interface Inputs {
  readonly policies: readonly Stored<NetworkPolicy>[];
  readonly quarantined: readonly NetworkPolicy[];
  /** The pods on this node that have an address. */
  readonly pods: readonly PolicyPod[];
}

interface CompiledNamespace extends Inputs {
  readonly admitted: AdmittedPolicies;
  readonly rules: PolicyRules;
}

/**
 * The cost of a policy grows with the pods that it names elsewhere, so it is estimated again after this many changes of
 * pods.
 */
const CHANGES_PER_ESTIMATE = 50;

export class PolicyCompiler {
  private namespaces = new Map<string, CompiledNamespace>();
  private last: { readonly world: PolicyWorld; readonly sets: ReadonlyMap<string, AddressSet> } | undefined;
  private changesSinceEstimate = 0;

  /** Takes the changes out of the world's directory of pods, which is for this compiler alone. */
  compile(world: PolicyWorld): PolicyTable {
    return atOnce(this.steps(world, world.pods.takeChanges())).table;
  }

  /**
   * `changed`: the pods that changed since the last pass began. Those that change between two steps are left for the
   * next.
   */
  *steps(world: PolicyWorld, changed: readonly PolicyPod[], isQuarantined = NONE_QUARANTINED): ObjectSteps<Compiled> {
    const { last } = this;
    // A pass that fails has used up its changes.
    this.last = undefined;
    const sameNamespaces = last !== undefined && isSame(last.world.namespaces, world.namespaces);
    this.changesSinceEstimate += changed.length;
    const estimateAll = !sameNamespaces || this.changesSinceEstimate >= CHANGES_PER_ESTIMATE;
    if (estimateAll) this.changesSinceEstimate = 0;
    const namespaces = new Map<string, CompiledNamespace>();
    for (const [name, inputs] of inputsOf(world, isQuarantined)) {
      const before = this.namespaces.get(name);
      const mayFitNow = changed.length > 0 && before?.admitted.problems.length !== 0;
      const isCurrent = before && !estimateAll && !mayFitNow && hasInputs(before, inputs);
      namespaces.set(name, isCurrent ? before : yield* compileNamespace(inputs, world, before));
    }
    this.namespaces = namespaces;
    const all = [...namespaces.values()];
    const sets = yield* fillSets(all, world, sameNamespaces ? last.sets : new Map(), changed);
    yield;
    this.last = { world, sets };
    return {
      table: {
        sets,
        chains: new Map(all.flatMap(({ rules }) => [...rules.chains])),
        ingress: new Map(all.flatMap(({ rules }) => [...rules.ingress])),
        egress: new Map(all.flatMap(({ rules }) => [...rules.egress])),
      },
      problems: all.flatMap(({ admitted }) => admitted.problems),
      suspect: mainSuspect(all.map(({ admitted }) => admitted.suspect)),
    };
  }
}

/** The inputs of the namespaces that have both policies and pods on this node. */
function inputsOf(
  { node, policies: all, pods: directory }: PolicyWorld,
  isQuarantined: IsQuarantined,
): Map<string, Inputs> {
  const here = Map.groupBy(
    [...directory.ofNode(node)].filter(({ addresses }) => addresses.length > 0),
    ({ namespace }) => namespace,
  );
  const inputs = new Map<string, Inputs>();
  for (const [namespace, policies] of Map.groupBy(all, namespaceOf)) {
    const pods = here.get(namespace);
    if (!pods) continue;
    inputs.set(namespace, { policies, pods, quarantined: policies.filter((one) => isQuarantined(subjectOf(one))) });
  }
  return inputs;
}

const hasInputs = (a: Inputs, b: Inputs) =>
  isSame(a.policies, b.policies) && isSame(a.quarantined, b.quarantined) && isSame(a.pods, b.pods);

function* compileNamespace(
  inputs: Inputs,
  world: PolicyWorld,
  before: CompiledNamespace | undefined,
): ObjectSteps<CompiledNamespace> {
  const { policies, pods } = inputs;
  const quarantined = new Set<object>(inputs.quarantined);
  const admitted = yield* admitPolicies(policies, pods, world, ({ object }) => quarantined.has(object));
  const leftOut = ({ problems }: AdmittedPolicies) => problems.flatMap(({ object, message }) => [object, message]);
  if (before && hasInputs(before, inputs) && isSame(leftOut(before.admitted), leftOut(admitted))) {
    return { ...before, admitted };
  }
  return { ...inputs, admitted, rules: yield* compileRules(admitted.enforced, pods, admitted.costliest) };
}

function* fillSets(
  namespaces: readonly CompiledNamespace[],
  world: PolicyWorld,
  before: ReadonlyMap<string, AddressSet>,
  changed: readonly PolicyPod[],
): ObjectSteps<Map<string, AddressSet>> {
  const homes = new Map(world.namespaces.map(({ metadata }) => [metadata.name, metadata.labels]));
  // Nodes change often, but are seldom selected.
  const isStale = ({ selected }: Selection) =>
    selected.some(namesProxies) ||
    changed.some((pod) => selected.some((one) => selects(one, pod, homes.get(pod.namespace))));
  const sets = new Map<string, AddressSet>();
  for (const { rules, admitted } of namespaces) {
    for (const [name, selection] of rules.selections) {
      if (sets.has(name)) continue;
      yield admitted.costliest;
      const present = before.get(name);
      sets.set(name, present && !isStale(selection) ? present : filled(selection, world));
    }
  }
  return sets;
}

const filled = (selection: Selection, world: PolicyWorld): AddressSet => ({
  family: selection.family,
  withPorts: selection.port !== undefined,
  elements: elementsOf(selection, world),
});

const isSame = <T>(a: readonly T[], b: readonly T[]) => a.length === b.length && a.every((one, i) => one === b[i]);
