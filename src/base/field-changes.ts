/** Changes of fields as lines of text. */
import { stringifyJson } from './json.js';

/** A changed field as the history endpoint reports it. A value is absent if the field did not, or does not, exist. */
export interface ShownField {
  readonly path: string;
  readonly old?: unknown;
  readonly new?: unknown;
}

const MAX_VALUE = 80;

/** How much of what two long values have in common is shown before their first difference. */
const CONTEXT = 20;

const cut = (text: string) => (text.length <= MAX_VALUE ? text : `${text.slice(0, MAX_VALUE - 1)}…`);
const valueText = (value: unknown) => cut(stringifyJson(value));

function changeText(old: string, now: string): string {
  let same = 0;
  while (same < old.length && old[same] === now[same]) same++;
  const isHidden = Math.max(old.length, now.length) > MAX_VALUE && same > MAX_VALUE - CONTEXT;
  return [old, now].map((text) => cut(isHidden ? `…${text.slice(same - CONTEXT)}` : text)).join(' -> ');
}

/** `+ path: new`, `- path: old`, `~ path: old -> new`. */
export function fieldLine(field: ShownField): string {
  // What has no path is the object itself.
  const path = field.path || 'the object';
  if (field.old === undefined) return `+ ${path}: ${valueText(field.new)}`;
  if (field.new === undefined) return `- ${path}: ${valueText(field.old)}`;
  return `~ ${path}: ${changeText(stringifyJson(field.old), stringifyJson(field.new))}`;
}
