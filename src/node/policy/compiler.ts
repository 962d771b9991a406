/**
 * The {@link PolicyTable} of a node, over and over. What a change does not touch is kept: in a large cluster most changes are pods that come
 * and go on other nodes, and cost this one a look at its selectors.
 */
import type { NetworkPolicy } from '../../api/types/networking-v1.js';
import { compileRules, type PolicyRules } from './compile.js';
import type { PolicyPod } from './pod-directory.js';
import { elementsOf, namesProxies, selects, type Population, type Selection } from './selection.js';
import type { AddressSet, PolicyTable } from './table.js';

export interface PolicyWorld extends Population {
  readonly node: string;
  readonly policies: readonly NetworkPolicy[];
}

interface Last {
  readonly world: PolicyWorld;
  readonly rules: PolicyRules;
  readonly sets: ReadonlyMap<string, AddressSet>;
}

export class PolicyCompiler {
  private last: Last | undefined;

  /** Takes the changes out of the world's directory of pods, which is for this compiler alone. */
  compile(world: PolicyWorld): PolicyTable {
    const { last } = this;
    const changed = world.pods.takeChanges();
    const sameRules =
      last && isSame(last.world.policies, world.policies) && !changed.some(({ node }) => node === world.node);
    const rules = sameRules ? last.rules : compileRules(world.node, world.policies, world.pods);
    const before = last && isSame(last.world.namespaces, world.namespaces) ? last.sets : new Map<string, AddressSet>();
    const homes = new Map(world.namespaces.map(({ metadata }) => [metadata.name, metadata.labels]));
    const touches = (pod: PolicyPod, { selected }: Selection) =>
      selected.some((one) => selects(one, pod, homes.get(pod.namespace)));
    const sets = new Map(
      [...rules.selections].map(([name, selection]) => {
        const present = before.get(name);
        // Nodes change often, but are seldom looked for.
        const stale = selection.selected.some(namesProxies) || changed.some((pod) => touches(pod, selection));
        return [name, present && !stale ? present : filled(selection, world)];
      }),
    );
    this.last = { world, rules, sets };
    return { sets, chains: rules.chains, ingress: rules.ingress, egress: rules.egress };
  }
}

/** The table of a world, computed from nothing. */
export function compileOnce(world: PolicyWorld): PolicyTable {
  const { selections, ...rules } = compileRules(world.node, world.policies, world.pods);
  return { ...rules, sets: new Map([...selections].map(([name, selection]) => [name, filled(selection, world)])) };
}

const filled = (selection: Selection, world: PolicyWorld): AddressSet => ({
  family: selection.family,
  withPorts: selection.port !== undefined,
  elements: elementsOf(selection, world),
});

const isSame = <T>(a: readonly T[], b: readonly T[]) => a.length === b.length && a.every((one, i) => one === b[i]);
