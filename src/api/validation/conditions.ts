/** Rules of `metav1.Condition`, the conditions that newer kinds share. */
import { conditionReason, qualifiedName } from '../names.js';
import type { Condition } from '../types/meta-v1.js';
import type { FieldErrors } from './field-errors.js';
import type { Sent } from './sent.js';

const MAX_REASON = 1024;
const MAX_MESSAGE = 32 * 1024;

export function validateConditions(errors: FieldErrors, at: string, conditions: readonly Sent<Condition>[] = []): void {
  errors.unique(
    conditions.map(({ type = '' }) => type),
    (index) => `${at}[${index}].type`,
  );
  conditions.forEach(({ type = '', status = '', reason = '', message = '', ...condition }, index) => {
    const field = `${at}[${index}]`;
    errors.check(`${field}.type`, type, qualifiedName);
    errors.oneOf(`${field}.status`, status, ['False', 'True', 'Unknown']);
    const { observedGeneration = 0, lastTransitionTime } = condition;
    if (observedGeneration < 0) {
      errors.invalid(`${field}.observedGeneration`, observedGeneration, 'must be greater than or equal to zero');
    }
    if (!lastTransitionTime) errors.required(`${field}.lastTransitionTime`);
    errors.requiredName(`${field}.reason`, reason, conditionReason);
    if (reason.length > MAX_REASON) errors.tooLong(`${field}.reason`, MAX_REASON);
    if (message.length > MAX_MESSAGE) errors.tooLong(`${field}.message`, MAX_MESSAGE);
  });
}
