/**
 * The warnings of a command. Each has a kind, and the kind decides whether the command may go on: see
 * `deploy/acceptance.ts`.
 */
import { shortHash } from '../api/skein/compose-names.js';
import { printable } from '../base/printable.js';
import { located, type Place, type Subject, type WarningKind } from './problems.js';

const MAX_GROUPS = 200;
const MAX_PLACES = 8;
/** Further places are shown for keys that would not be named otherwise. */
const MAX_KEYS = 100;

export interface Warning {
  readonly kind: WarningKind;
  /** It begins with the first place that it is about, and may contain the user's control characters. */
  readonly text: string;
  readonly furtherPlaces?: readonly string[];
  /** Lines that are shown below it. */
  readonly details?: readonly string[];
}

export const difference = (text: string): Warning => ({ kind: 'difference', text });
export const aboutData = (text: string): Warning => ({ kind: 'data', text });
export const aboutExposure = (text: string): Warning => ({ kind: 'exposure', text });

/** Whether the user must accept it first. */
export const isRisk = ({ kind }: Pick<Warning, 'kind'>): boolean => kind !== 'difference';

/** Risks come first. Lines may contain the user's control characters. */
export function linesOf(warnings: readonly Warning[]): string[] {
  const all = warnings.toSorted((a, b) => Number(isRisk(b)) - Number(isRisk(a)));
  const lines = all
    .slice(0, MAX_GROUPS)
    .flatMap((one) => [
      `Warning${isRisk(one) ? ` about ${one.kind}` : ''}: ${one.text}`,
      ...(one.furtherPlaces ?? []).map((place) => `    also ${place}`),
      ...(one.details ?? []).map((line) => `    ${line}`),
    ]);
  return all.length > MAX_GROUPS ? [...lines, `Warning: ${all.length - MAX_GROUPS} more are not shown`] : lines;
}

/** Line numbers and positions in lists change with unrelated edits. */
const withoutPositions = (text: string) => text.replace(/:\d{1,9}(?=: |$)/, '').replaceAll(/\[\d{1,9}\]/g, '');

/**
 * Returns the text of each warning by a hash that recognises it in a later deployment. Every further place counts as
 * another warning. Accepted hashes are stored, so what goes into them must stay as it is.
 */
export function byHash(namespace: string, warnings: readonly Warning[], mask = (text: string) => text) {
  const found = new Map<string, string>();
  for (const { text, furtherPlaces = [] } of warnings) {
    for (const place of ['', ...furtherPlaces.map((one) => `    also ${one}`)]) {
      const [shown = '', at = ''] = [text, place].map((one) => mask(printable(one)));
      found.set(shortHash([namespace, shown, at].map(withoutPositions)), shown);
    }
  }
  return found;
}

interface Group {
  readonly kind: WarningKind;
  readonly text: string;
  readonly places: Set<string>;
}

/** The first places, and the first of each key, whichever service has it. */
function placesToShow(places: readonly string[]): string[] {
  const keys = new Set<string>();
  return places.filter((place, index) => {
    const key = place.slice(place.lastIndexOf('.'));
    const isNew = !keys.has(key) && keys.size < MAX_KEYS;
    if (isNew) keys.add(key);
    return isNew || index <= MAX_PLACES;
  });
}

function summaryOf({ kind, text, places }: Group): Warning {
  const [first, ...others] = places;
  const shown = placesToShow([...places]).slice(1);
  const more = others.length > shown.length ? [`${others.length - shown.length} more`] : [];
  return { kind, text: `${first}: ${text}`, furtherPlaces: [...shown, ...more] };
}

/** Collects the warnings about a project's files: each once, and equal ones together. */
export class Warnings {
  private readonly groups = new Map<string, Group>();

  readonly add = (at: Place, whole: string, { key, kind }: Subject = { kind: 'difference' }): void => {
    const text = key === undefined ? whole : whole.slice(`${key}: `.length);
    const id = `${kind} ${text}`;
    const group = this.groups.get(id) ?? { kind, text, places: new Set() };
    this.groups.set(id, group);
    group.places.add(located(at, key ?? '').replace(/: $/, ''));
  };

  all(): Warning[] {
    return Array.from(this.groups.values(), summaryOf);
  }

  lines(): string[] {
    return linesOf(this.all());
  }
}
