/** Rules of MutatingAdmissionPolicy and its binding, as far as they do not concern the meaning of expressions. */
import type {
  MatchResources,
  MutatingAdmissionPolicy,
  MutatingAdmissionPolicyBinding,
  Mutation,
} from '../types/admissionregistration-v1.js';
import { validateBindingTarget, validatePolicyInputs } from './admission-policies.js';
import type { FieldErrors } from './field-errors.js';
import type { Sent } from './sent.js';

/** A deletion has no object to change. */
const OPERATIONS = ['*', 'CONNECT', 'CREATE', 'UPDATE'];
const PATCHES = [
  ['JSONPatch', 'jsonPatch'],
  ['ApplyConfiguration', 'applyConfiguration'],
] as const;

function validateOperations(errors: FieldErrors, at: string, match: Sent<MatchResources> | undefined): void {
  for (const { operations = [] } of match?.resourceRules ?? []) {
    for (const operation of operations) errors.oneOf(`${at}.resourceRules.operations`, operation, OPERATIONS);
  }
}

function validateMutation(errors: FieldErrors, at: string, mutation: Sent<Mutation>): void {
  const { patchType } = mutation;
  errors.requiredOneOf(`${at}.patchType`, patchType, ['ApplyConfiguration', 'JSONPatch']);
  const field = PATCHES.find(([type]) => type === patchType)?.[1];
  if (field === undefined) return;
  const patch = mutation[field];
  if (patch === undefined) errors.required(`${at}.${field}`, `must be specified when patchType is ${patchType}`);
  else errors.present(`${at}.${field}.expression`, patch.expression?.trim());
  for (const [, other] of PATCHES) {
    if (other === field || mutation[other] === undefined) continue;
    errors.invalid(`${at}.${other}`, `{${other}}`, `must not be specified when patchType is ${patchType}`);
  }
}

export function validateMutatingPolicy(errors: FieldErrors, { spec = {} }: Sent<MutatingAdmissionPolicy>): void {
  validatePolicyInputs(errors, spec);
  validateOperations(errors, 'spec.matchConstraints', spec.matchConstraints);
  const { mutations = [] } = spec;
  if (mutations.length === 0) errors.required('spec.mutations', 'mutations must contain at least one item');
  for (const [i, mutation] of mutations.entries()) validateMutation(errors, `spec.mutations[${i}]`, mutation);
  errors.requiredOneOf('spec.reinvocationPolicy', spec.reinvocationPolicy, ['IfNeeded', 'Never']);
}

export function validateMutatingPolicyBinding(
  errors: FieldErrors,
  { spec = {} }: Sent<MutatingAdmissionPolicyBinding>,
): void {
  validateBindingTarget(errors, spec);
  validateOperations(errors, 'spec.matchResources', spec.matchResources);
}
