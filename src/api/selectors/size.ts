/** How much work a label selector is, for estimates of cost. Pure. */
import type { DeepReadonly, LabelSelector } from '../object.js';

/** This many values of a list count as much as one requirement. */
const VALUES_PER_TERM = 8;

/** 1, plus its requirements. */
export function selectorSize(selector: DeepReadonly<LabelSelector> | undefined): number {
  let size = 1 + Object.keys(selector?.matchLabels ?? {}).length;
  for (const { values } of selector?.matchExpressions ?? []) size += listSize(values);
  return size;
}

/** The size of one requirement with these values. */
export const listSize = (values: readonly string[] | undefined): number =>
  1 + Math.floor((values?.length ?? 0) / VALUES_PER_TERM);
