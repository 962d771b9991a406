/** What differs between two versions of a spec, for the texts of refused updates. */
import { stringifyJson } from '../../base/json.js';
import { strictEqual } from '../strategy/equality.js';
import { isRecord } from '../../base/is-record.js';

/**
 * The fields that differ, as deep as they can be named: the old value on a line, then the new one, where there is one.
 */
export function lineDifference(now: object, before: object): string {
  return [...differences('', now, before)].join('');
}

function* differences(path: string, now: unknown, before: unknown): Generator<string> {
  const name = path.slice(path.lastIndexOf('.') + 1);
  if (strictEqual({ [name]: now }, { [name]: before })) return;
  if (isRecord(now) && isRecord(before)) {
    for (const key of [...new Set([...Object.keys(now), ...Object.keys(before)])].toSorted()) {
      yield* differences(path === '' ? key : `${path}.${key}`, now[key], before[key]);
    }
  } else if (areRecords(now) && areRecords(before) && now.length === before.length) {
    for (const [index, item] of now.entries()) yield* differences(`${path}[${index}]`, item, before[index]);
  } else {
    if (before !== undefined) yield `-\t${path}: ${stringifyJson(before)}\n`;
    if (now !== undefined) yield `+\t${path}: ${stringifyJson(now)}\n`;
  }
}

const areRecords = (value: unknown): value is Record<string, unknown>[] =>
  Array.isArray(value) && value.every(isRecord);
