/** The warnings about a project as one report: each once, equal ones together, and those about data first. */
import { located, type Place, type Subject } from './problems.js';

const MAX_GROUPS = 200;
const MAX_PLACES = 8;
/** Further places are shown for keys that would not be named otherwise. */
const MAX_KEYS = 100;

/** Data may be lost, or not be where the user expects it. */
export interface DataWarning {
  /** It begins with the first place that it is about. */
  readonly text: string;
  readonly furtherPlaces: readonly string[];
}

interface Group {
  readonly isAboutData: boolean;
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

function summaryOf({ text, places }: Group): DataWarning {
  const [first, ...others] = places;
  const shown = placesToShow([...places]).slice(1);
  const more = others.length > shown.length ? [`${others.length - shown.length} more`] : [];
  return { text: `${first}: ${text}`, furtherPlaces: [...shown, ...more] };
}

export class Warnings {
  private readonly groups = new Map<string, Group>();

  readonly add = (at: Place, whole: string, { key, isAboutData = false }: Subject = {}): void => {
    const text = key === undefined ? whole : whole.slice(`${key}: `.length);
    const group = this.groups.get(text) ?? { isAboutData, text, places: new Set() };
    this.groups.set(text, group);
    group.places.add(located(at, key ?? '').replace(/: $/, ''));
  };

  aboutData(): DataWarning[] {
    return [...this.groups.values()].filter(({ isAboutData }) => isAboutData).map(summaryOf);
  }

  /** Lines may contain the user's control characters. */
  lines(): string[] {
    const all = [...this.groups.values()].toSorted((a, b) => Number(b.isAboutData) - Number(a.isAboutData));
    const lines = all.slice(0, MAX_GROUPS).flatMap((group) => {
      const { text, furtherPlaces } = summaryOf(group);
      return [
        `Warning${group.isAboutData ? ' about data' : ''}: ${text}`,
        ...furtherPlaces.map((place) => `    also ${place}`),
      ];
    });
    return all.length > MAX_GROUPS ? [...lines, `Warning: ${all.length - MAX_GROUPS} more are not shown`] : lines;
  }
}
