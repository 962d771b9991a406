/** Which version a rollback returns to, and which data is that version's. Histories have the newest first. Pure. */
import { DeployError } from '../environment.js';
import type { Moment } from '../plans/rewind-plan.js';
import { hasWorked, originOfEntry, type Entry } from './version-entry.js';

/**
 * The data as that version left it: the point from just before the change that followed it. A failure that was taken
 * back has left the version running, so a later change does not go back to the point of that.
 */
export function endOf(history: readonly Entry[], version: Entry, mark: string): Moment | undefined {
  const later = history.slice(0, history.indexOf(version));
  const changes = later.slice(Math.max(0, later.findLastIndex(hasWorked)));
  for (const [at, { outcome, point }] of changes.entries()) {
    // Without a summary, only the point says which version ran on it.
    if (outcome === undefined) return { type: 'version', mark };
    if (at > 0 && outcome === 'Undone') break;
    if (point?.version === mark) return { type: 'point', atMs: point.atMs };
  }
  return undefined;
}

export interface Wish {
  readonly to?: number | undefined;
  readonly withData: boolean;
  /** The project is not as its last successful deployment has left it. */
  readonly isEdited: boolean;
}

export function chooseVersion(history: readonly Entry[], { to, withData, isEdited }: Wish): Entry | undefined {
  const [last, ...earlier] = history.filter(hasWorked);
  if (to !== undefined) {
    const named = history.find(({ number }) => number === to);
    if (!named) throw new DeployError(`version ${to} is not recorded; see skein history`);
    if (!hasWorked(named)) throw new DeployError(`version ${to} has failed; see skein history`);
    return named;
  }
  if (!last || last !== history[0] || (isEdited && !withData)) return last;
  return withData ? earlier[0] : earlier.find((one) => originOfEntry(one) !== originOfEntry(last));
}
