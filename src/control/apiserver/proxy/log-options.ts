/** Rules of the query of `pods/log` (`PodLogOptions`). */
import { invalid, type FieldError } from '../../../api/errors.js';

const MINIMUMS = [
  ['tailLines', 0, 'must be greater than or equal to 0'],
  ['limitBytes', 1, 'must be greater than 0'],
  ['sinceSeconds', 1, 'must be greater than 0'],
] as const;

/** Throws a 422 for a number that is out of range. */
export function checkLogOptions(pod: string, query: URLSearchParams): void {
  const errors = MINIMUMS.flatMap(([field, minimum, detail]): FieldError[] => {
    const text = query.get(field);
    if (!text || !(Number(text) < minimum)) return [];
    return [{ type: 'FieldValueInvalid', field, message: `Invalid value: ${Number(text)}: ${detail}` }];
  });
  if (errors.length > 0) throw invalid({ group: '', kind: 'PodLogOptions' }, pod, errors);
}
