/**
 * ValidatingAdmissionPolicy: policies are read in the write's own transaction, so a write is checked against exactly
 * the policies that were written before it. Without bindings a write costs one lookup.
 */
import { CostBudget } from '../../../api/cel/evaluation.js';
import { policyValues } from '../../../api/cel/policies.js';
import type { Value } from '../../../api/cel/values.js';
import type { KubeObject } from '../../../api/object.js';
import type { AdmissionPlugin } from '../admission.js';
import { evaluateConditions } from './match-conditions.js';
import { isExempt, type ResourceVersion } from './matching.js';
import { bindingOf, policyOf, type CompiledBinding, type CompiledPolicy } from './policy.js';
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

/** One validation that did not hold, or could not be decided. */
interface Finding {
  readonly message: string;
  readonly reason: string;
  /** Which of the policy's validations it is. */
  readonly index: number;
}

export function validatingAdmissionPolicy(deps: PolicyDeps): AdmissionPlugin {
  return {
    name: 'ValidatingAdmissionPolicy',
    handles: (attributes) => !isExempt(attributes),
    validate(attributes, lookups) {
      const bindings = lookups.list(GROUP, 'validatingadmissionpolicybindings');
      if (bindings.length === 0) return;
      judge(subjectOf(attributes, lookups, deps), bindings.map(bindingOf));
    },
  };
}

function judge(subject: Subject, bindings: readonly CompiledBinding[]): void {
  const budget = new CostBudget();
  const failures: object[] = [];
  const denials: { policy: string; binding: string; finding: Finding }[] = [];
  for (const binding of bindings) {
    const object = subject.lookups.get(GROUP, 'validatingadmissionpolicies', '', binding.policyName);
    if (object === undefined) continue;
    const policy = policyOf(object);
    const as = matchedVersion(subject, policy, binding);
    if (as === undefined) continue;
    for (const finding of evaluate(subject, policy, binding, as, budget)) {
      const named = { policy: policy.name, binding: binding.name, finding };
      if (binding.actions.includes('Deny') || binding.actions.length === 0) denials.push(named);
      if (binding.actions.includes('Audit')) failures.push(auditedFailure(policy, binding, finding));
      if (binding.actions.includes('Warn')) {
        subject.attributes.effects.warn(
          `Validation failed for ValidatingAdmissionPolicy '${policy.name}' with binding '${binding.name}': ${finding.message}`,
        );
      }
    }
  }
  if (failures.length > 0) subject.attributes.effects.annotate(FAILURE_ANNOTATION, JSON.stringify(failures));
  const [first] = denials;
  if (first === undefined) return;
  const { policy, binding, finding } = first;
  const text = `ValidatingAdmissionPolicy '${policy}' with binding '${binding}' denied request: ${finding.message}`;
  throw denial(subject.attributes, text, finding.reason);
}

const FAILURE_ANNOTATION = 'validation.policy.admission.k8s.io/validation_failure';

const auditedFailure = (policy: CompiledPolicy, binding: CompiledBinding, { message, index }: Finding) => ({
  message,
  policy: policy.name,
  binding: binding.name,
  expressionIndex: index,
  validationActions: binding.actions,
});

function evaluate(
  subject: Subject,
  policy: CompiledPolicy,
  binding: CompiledBinding,
  as: ResourceVersion,
  budget: CostBudget,
): Finding[] {
  const params = paramsOf(subject, policy, binding);
  if (typeof params === 'string') {
    return policy.failsClosed ? [{ message: `failed to configure binding: ${params}`, reason: '', index: 0 }] : [];
  }
  return params.flatMap((param) => evaluateWith(subject, policy, as, param, budget));
}

function evaluateWith(
  subject: Subject,
  policy: CompiledPolicy,
  as: ResourceVersion,
  params: KubeObject | undefined,
  budget: CostBudget,
): Finding[] {
  const values = policyValues(inputOf(subject, as, params), budget, policy.variables);
  const undecided = (message: string, index = 0): Finding[] =>
    policy.failsClosed ? [{ message, reason: '', index }] : [];
  if (policy.conditions.length > 0) {
    const met = evaluateConditions(policy.conditions, values, budget);
    if (met.error !== undefined) return undecided(met.error);
    if (!met.matches) return [];
  }
  const findings: Finding[] = [];
  for (const [index, validation] of policy.validations.entries()) {
    const { program, expression } = validation;
    const result = program?.evaluate(values, budget);
    if (result?.ok === true && result.value === true) continue;
    if (result?.ok === true && result.value === false) {
      findings.push({ message: messageOf(validation, values, budget), reason: validation.reason, index });
      continue;
    }
    const why = result === undefined ? 'compilation failed' : result.ok ? 'no such overload' : result.message;
    findings.push(...undecided(`expression '${expression.trim()}' resulted in error: ${why}`, index));
  }
  for (const { key, program } of policy.auditAnnotations) {
    const result = program?.evaluate(values, budget);
    if (result?.ok === true) {
      const text = typeof result.value === 'string' ? result.value.trim() : '';
      if (text !== '') subject.attributes.effects.annotate(`${policy.name}/${key}`, text.slice(0, MAX_ANNOTATION));
    } else findings.push(...undecided(`audit annotation '${key}' resulted in error: ${result?.message ?? ''}`));
  }
  return findings;
}

/** Characters of an audit annotation's value. */
const MAX_ANNOTATION = 10 * 1024;
/** Characters that a message expression may give. */
const MAX_MESSAGE = 5 * 1024;

function messageOf(
  { expression, message, messageProgram }: CompiledPolicy['validations'][number],
  values: (name: string) => Value,
  budget: CostBudget,
): string {
  const made = messageProgram?.evaluate(values, budget);
  if (made?.ok === true && typeof made.value === 'string') {
    const text = made.value.trim();
    if (text !== '' && !text.includes('\n') && text.length <= MAX_MESSAGE) return text;
  }
  return message === '' ? `failed expression: ${expression.trim()}` : message;
}
