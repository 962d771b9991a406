/**
 * The variables of a Git source, as JSON objects in the Secret with its keys: one for all its projects, and one for
 * each project, which wins. They are not in a project's namespace, because a variable can name another's files.
 */
import { isRecord } from '../../base/is-record.js';

const SHARED = 'variables';

/** Without a namespace, the key of those for all projects. */
export const variablesKey = (namespace?: string): string => (namespace ? `${SHARED}.${namespace}` : SHARED);
export const isVariablesKey = (key: string): boolean => key === SHARED || key.startsWith(`${SHARED}.`);
export const isVariableName = (name: string): boolean => /^[A-Za-z_][\w.-]{0,199}$/.test(name);

export function variablesIn(json = '{}'): Map<string, string> {
  const value: unknown = JSON.parse(json);
  const entries = Object.entries(isRecord(value) ? value : {});
  return new Map(entries.filter((entry): entry is [string, string] => typeof entry[1] === 'string'));
}

/** An undefined value removes its variable. */
export function withVariables(json: string | undefined, changes: ReadonlyMap<string, string | undefined>): string {
  return JSON.stringify(Object.fromEntries([...variablesIn(json), ...changes]));
}
