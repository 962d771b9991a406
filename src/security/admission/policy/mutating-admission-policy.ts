/**
 * MutatingAdmissionPolicy. Policies run in the write's own transaction, in the order of their names, after the built-in
 * plugins and before webhooks. When they change the object, the built-in plugins run again, and then the policies that
 * ask for it. All of a request's mutations share one cost budget, which also pays for copying the object. Without
 * bindings a write pays for one look-up.
 */
import { CostBudget } from '../../../api/cel/evaluation.js';
import { toJson } from '../../../api/cel/mutations.js';
import { policyValues } from '../../../api/cel/policies.js';
import { CelError } from '../../../api/cel/values.js';
import { DEFAULT_BODY_LIMITS } from '../../../api/body.js';
import type { KubeObject } from '../../../api/object.js';
import { MutationError, patchedByPolicy } from '../../../api/patch/policy-patches.js';
import type { KindInfo } from '../../../api/schema/registry.js';
import { stringifyJson } from '../../../base/json.js';
import { sameJson } from '../../../base/same-json.js';
import { compareText } from '../../../base/text-order.js';
import type { AdmissionAttributes, AdmissionLookups, AdmissionPlugin } from '../admission.js';
import { evaluateConditions } from './match-conditions.js';
import { isExempt, type ResourceVersion } from './matching.js';
import { bindingOf, policyOf, type CompiledBinding, type CompiledMutation, type CompiledPolicy } from './policy.js';
import {
  denial,
  GROUP,
  inputOf,
  matchedVersion,
  paramsOf,
  subjectOf,
  type PolicyDeps,
  type Subject,
} from './subject.js';

export interface MutatingPolicyDeps extends PolicyDeps {
  /**
   * The kind that a request shows under this version. Throws a {@link MutationError} when it cannot be converted back.
   */
  kindAs(attributes: AdmissionAttributes, as: ResourceVersion): KindInfo;
  /** The object to store for a changed view: a policy changes no more than the request itself could have. */
  prepare(attributes: AdmissionAttributes, view: KubeObject, nowMs: number): KubeObject;
}

/** One policy with one binding and one parameter object. */
interface Invocation {
  readonly policy: CompiledPolicy;
  readonly binding: CompiledBinding;
  readonly as: ResourceVersion;
  readonly params: KubeObject | undefined;
}

/** Steps that patching, decoding and comparing cost for each character of the object. */
const COST_PER_CHARACTER = 0.25;

export function mutatingAdmissionPolicy(deps: MutatingPolicyDeps): AdmissionPlugin {
  return {
    name: 'MutatingAdmissionPolicy',
    handles: (attributes) => attributes.object !== undefined && !isExempt(attributes),
    admit(attributes, lookups, reinvokeEarlier) {
      const bindings = lookups.list(GROUP, 'mutatingadmissionpolicybindings');
      if (bindings.length === 0) return;
      const invocations = invocationsOf(subjectOf(attributes, lookups, deps), bindings.map(bindingOf));
      if (invocations.length > 0) new Mutator(deps, attributes, lookups).run(invocations, reinvokeEarlier);
    },
  };
}

function invocationsOf(subject: Subject, bindings: readonly CompiledBinding[]): Invocation[] {
  const ordered = bindings.toSorted((a, b) => compareText(a.policyName, b.policyName) || compareText(a.name, b.name));
  return ordered.flatMap((binding) => {
    const object = subject.lookups.get(GROUP, 'mutatingadmissionpolicies', '', binding.policyName);
    const policy = object && policyOf(object);
    const as = policy && matchedVersion(subject, policy, binding);
    if (policy === undefined || as === undefined) return [];
    // These policies already ran before the webhooks.
    if (subject.attributes.isReinvocation && !policy.reinvoked) return [];
    const found = paramsOf(subject, policy, binding);
    if (typeof found !== 'string') return found.map((params) => ({ policy, binding, as, params }));
    if (policy.failsClosed)
      throw refusal(subject.attributes, { policy, binding }, `failed to configure binding: ${found}`);
    return [];
  });
}

const refusal = (
  attributes: AdmissionAttributes,
  { policy, binding }: Pick<Invocation, 'policy' | 'binding'>,
  why: string,
) => denial(attributes, `policy '${policy.name}' with binding '${binding.name}' denied request: ${why}`, '');

class Mutator {
  private readonly budget = new CostBudget();

  constructor(
    private readonly deps: MutatingPolicyDeps,
    private readonly attributes: AdmissionAttributes,
    private readonly lookups: AdmissionLookups,
  ) {}

  run(invocations: readonly Invocation[], reinvokeEarlier: () => void = () => undefined): void {
    const { attributes } = this;
    const lastChange = invocations.map((invocation) => this.invoke(invocation)).lastIndexOf(true);
    if (lastChange < 0) return;
    const before = structuredClone(attributes.object);
    reinvokeEarlier();
    if (attributes.isReinvocation) return;
    let hasChanged = !sameJson(before, attributes.object);
    for (const [i, invocation] of invocations.entries()) {
      if (invocation.policy.reinvoked && (hasChanged || i < lastChange) && this.invoke(invocation)) hasChanged = true;
    }
  }

  /** Whether it changed the object. */
  private invoke(invocation: Invocation): boolean {
    const { conditions, mutations } = invocation.policy;
    if (conditions.length > 0) {
      const met = evaluateConditions(conditions, policyValues(this.inputOf(invocation), this.budget), this.budget);
      if (met.error !== undefined) this.fail(invocation, met.error);
      if (!met.matches) return false;
    }
    let changed = false;
    for (const mutation of mutations) {
      try {
        if (this.mutate(invocation, mutation)) changed = true;
      } catch (error) {
        if (!(error instanceof MutationError || error instanceof CelError)) throw error;
        this.fail(invocation, error.message);
      }
    }
    return changed;
  }

  private fail(invocation: Invocation, why: string): void {
    if (invocation.policy.failsClosed) throw refusal(this.attributes, invocation, why);
  }

  private inputOf({ as, params }: Invocation) {
    return inputOf(subjectOf(this.attributes, this.lookups, this.deps), as, params);
  }

  private mutate(invocation: Invocation, { patchType, program }: CompiledMutation): boolean {
    const { attributes, lookups, deps, budget } = this;
    if (program === undefined) throw new MutationError('the expression does not compile');
    const kind = deps.kindAs(attributes, invocation.as);
    const input = this.inputOf(invocation);
    const result = program.evaluate(policyValues(input, budget, invocation.policy.variables), budget);
    if (!result.ok) throw new MutationError(`expression '${program.expression}' resulted in error: ${result.message}`);
    const patch = toJson(result.value, budget);
    const shown = input.object as KubeObject;
    this.payFor(shown);
    const patched = patchedByPolicy(kind, shown, patchType, patch);
    if (sameJson(patched, shown)) return false;
    if (stringifyJson(patched).length > DEFAULT_BODY_LIMITS.maxBytes) {
      throw new MutationError(`the object would be larger than ${DEFAULT_BODY_LIMITS.maxBytes} bytes`);
    }
    const prepared = deps.prepare(attributes, lookups.inVersion(patched, invocation.as, attributes), lookups.nowMs);
    // The write holds on to this very object.
    const object = attributes.object as KubeObject;
    for (const field of Object.keys(object)) Reflect.deleteProperty(object, field);
    Object.assign(object, prepared);
    return true;
  }

  private payFor(object: KubeObject): void {
    if (!this.budget.spent) this.budget.remaining -= stringifyJson(object).length * COST_PER_CHARACTER;
    if (this.budget.spent) throw new MutationError("the request's cost budget for mutations is used up");
  }
}
