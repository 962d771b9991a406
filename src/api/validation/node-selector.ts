/** Rules of node selectors, wherever they appear: affinity of pods and volumes, topologies of storage. */
import { dns1123Subdomain, labelValue, qualifiedName } from '../names.js';
import type {
  NodeSelector,
  NodeSelectorRequirement,
  NodeSelectorTerm,
  TopologySelectorTerm,
} from '../types/core-v1.js';
import type { FieldErrors } from './field-errors.js';
import { validateSetOperator } from './selectors.js';
import type { Sent } from './sent.js';

function validateRequirement(errors: FieldErrors, at: string, requirement: Sent<NodeSelectorRequirement>): void {
  const { key = '', operator = '', values = [] } = requirement;
  if (operator !== 'Gt' && operator !== 'Lt') validateSetOperator(errors, at, operator, values);
  else if (values.length !== 1)
    errors.required(`${at}.values`, "must be specified single value when `operator` is 'Lt' or 'Gt'");
  errors.check(`${at}.key`, key, qualifiedName);
}

function validateFieldRequirement(errors: FieldErrors, at: string, requirement: Sent<NodeSelectorRequirement>): void {
  const { key = '', operator = '', values = [] } = requirement;
  if (operator !== 'In' && operator !== 'NotIn') {
    errors.invalid(`${at}.operator`, operator, 'not a valid selector operator');
  } else if (values.length !== 1) {
    errors.required(
      `${at}.values`,
      "must be only one value when `operator` is 'In' or 'NotIn' for node field selector",
    );
  }
  if (key !== 'metadata.name') {
    errors.invalid(`${at}.key`, key, 'not a valid field selector key');
    return;
  }
  values.forEach((value, index) => errors.check(`${at}.values[${index}]`, value, dns1123Subdomain));
}

/** A preference may name values that no label can have: it only never applies. */
export function validateNodeSelectorTerm(
  errors: FieldErrors,
  at: string,
  term: Sent<NodeSelectorTerm>,
  accepts: 'label values' | 'any values' = 'label values',
): void {
  term.matchExpressions?.forEach((entry, index) => {
    const field = `${at}.matchExpressions[${index}]`;
    validateRequirement(errors, field, entry);
    if (accepts === 'any values') return;
    entry.values?.forEach((value, i) => errors.check(`${field}.values[${i}]`, value, labelValue));
  });
  term.matchFields?.forEach((entry, index) => validateFieldRequirement(errors, `${at}.matchFields[${index}]`, entry));
}

export function validateNodeSelector(errors: FieldErrors, at: string, selector: Sent<NodeSelector>): void {
  const terms = selector.nodeSelectorTerms ?? [];
  if (terms.length === 0) {
    errors.required(`${at}.nodeSelectorTerms`, 'must have at least one node selector term');
    return;
  }
  terms.forEach((term, index) => validateNodeSelectorTerm(errors, `${at}.nodeSelectorTerms[${index}]`, term));
}

/** `allowedTopologies` of a StorageClass. */
export function validateTopologies(
  errors: FieldErrors,
  at: string,
  terms: readonly Sent<TopologySelectorTerm>[] | undefined,
): void {
  const known = new Set<string>();
  (terms ?? []).forEach(({ matchLabelExpressions = [] }, index) => {
    const expressions = matchLabelExpressions.map(({ key, values = [] }) => JSON.stringify([key, values.toSorted()]));
    const term = expressions.toSorted().join();
    if (known.has(term)) errors.duplicate(`${at}[${index}].matchLabelExpressions`, '');
    known.add(term);
    if (expressions.length === 0) errors.required(`${at}[${index}].matchLabelExpressions`);
    const keys = new Set<string>();
    matchLabelExpressions.forEach(({ key = '', values = [] }, at2) => {
      const field = `${at}[${index}].matchLabelExpressions[${at2}]`;
      if (values.length === 0) errors.required(`${field}.values`);
      const seen = new Set<string>();
      values.forEach((value, at3) => {
        if (seen.has(value)) errors.duplicate(`${field}.values[${at3}]`, value);
        seen.add(value);
      });
      errors.check(`${field}.key`, key, qualifiedName);
      if (keys.has(key)) errors.duplicate(`${field}.key`, key);
      keys.add(key);
    });
  });
}
