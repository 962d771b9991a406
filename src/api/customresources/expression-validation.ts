/**
 * The expressions of `x-kubernetes-validations`: every one compiles, sees what it asks for, and costs no more than it
 * may.
 */
import type { JSONSchemaProps, ValidationRule } from '../types/apiextensions-v1.js';
import type { FieldErrors } from '../validation/field-errors.js';
import { mostValues, type CompiledRule } from '../cel/rules.js';
import { childCount, SchemaCost } from './expression-costs.js';
import { compiledRule } from './expressions.js';
import { structuralOf } from './structural.js';

interface Place {
  readonly isRoot: boolean;
  /** The list below which an old value cannot be found; undefined while it can. */
  readonly uncorrelatable: string | undefined;
  /** How often the schema's value can be in an object; undefined while nothing bounds it. */
  readonly count: number | undefined;
  readonly cost: SchemaCost;
}

/** Checks the rules of a structural schema and all below. */
export function validateExpressions(errors: FieldErrors, schema: JSONSchemaProps, path: string): void {
  if (!structuralOf(schema).hasRules) return;
  const cost = new SchemaCost(errors);
  visit(errors, schema, path, { isRoot: true, uncorrelatable: undefined, count: 1, cost });
  cost.check(path);
}

function visit(errors: FieldErrors, schema: JSONSchemaProps, path: string, place: Place): void {
  const structural = structuralOf(schema);
  if (!structural.hasRules) return;
  for (const [index, rule] of (schema['x-kubernetes-validations'] ?? []).entries()) {
    checkRule(errors, rule, schema, `${path}.x-kubernetes-validations[${index}]`, place);
  }
  const below = { ...place, isRoot: false, count: childCount(place.count, schema) };
  // The old parts of an atomic map or list have no counterparts.
  const inMap = structural.atomicMap ? { ...below, uncorrelatable: place.uncorrelatable ?? path } : below;
  for (const [name, child] of structural.properties) {
    visit(errors, child.raw, `${path}.properties[${name}]`, inMap);
  }
  const { items, additional } = structural;
  if (additional) visit(errors, additional.raw, `${path}.additionalProperties`, below);
  if (!items) return;
  const uncorrelatable = place.uncorrelatable ?? (structural.listType === 'map' ? undefined : path);
  visit(errors, items.raw, `${path}.items`, { ...below, uncorrelatable });
}

function checkRule(
  errors: FieldErrors,
  rule: ValidationRule,
  schema: JSONSchemaProps,
  path: string,
  place: Place,
): void {
  const compiled = compiledRule(rule, structuralOf(schema), place.isRoot);
  if (!compiled.rule.ok) errors.invalid(`${path}.rule`, rule.rule, compiled.rule.message);
  else {
    addCost(compiled.rule.rule, schema, `${path}.rule`, place);
    checkOldSelf(errors, rule, compiled.rule.rule.usesOldSelf, path, place);
  }
  if (compiled.message?.ok === false) {
    errors.invalid(`${path}.messageExpression`, rule.messageExpression, compiled.message.message);
  } else if (compiled.message) {
    // Only the message of the first broken rule counts, whatever the number of values.
    place.cost.add(`${path}.messageExpression`, 'messageExpression', compiled.message.rule.maxCost());
  }
}

function addCost(
  { maxCost }: CompiledRule,
  schema: JSONSchemaProps,
  path: string,
  { isRoot, count, cost }: Place,
): void {
  const raw = schema as Parameters<typeof mostValues>[0];
  cost.add(path, 'rule', maxCost() * (count ?? mostValues(raw, isRoot)));
}

function checkOldSelf(
  errors: FieldErrors,
  rule: ValidationRule,
  uses: boolean,
  path: string,
  { uncorrelatable }: Place,
): void {
  if (uses && uncorrelatable !== undefined) {
    errors.invalid(
      `${path}.rule`,
      rule.rule,
      `oldSelf cannot be used on the uncorrelatable portion of the schema within ${uncorrelatable}`,
    );
  }
  if (!uses && rule.optionalOldSelf !== undefined) {
    errors.invalid(`${path}.optionalOldSelf`, rule.optionalOldSelf, 'may not be set if oldSelf is not used in rule');
  }
}
