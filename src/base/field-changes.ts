/** Changes of fields as lines of text. */
import { stringifyJson } from './json.js';

/** A changed field as the history endpoint reports it. A value is absent if the field did not, or does not, exist. */
export interface ShownField {
  readonly path: string;
  readonly old?: unknown;
  readonly new?: unknown;
}

const MAX_VALUE = 80;

function valueText(value: unknown): string {
  const text = stringifyJson(value);
  return text.length <= MAX_VALUE ? text : `${text.slice(0, MAX_VALUE - 1)}…`;
}

/** `+ path: new`, `- path: old`, `~ path: old -> new`. */
export function fieldLine(field: ShownField): string {
  // What has no path is the object itself.
  const path = field.path || 'the object';
  if (field.old === undefined) return `+ ${path}: ${valueText(field.new)}`;
  if (field.new === undefined) return `- ${path}: ${valueText(field.old)}`;
  return `~ ${path}: ${valueText(field.old)} -> ${valueText(field.new)}`;
}
