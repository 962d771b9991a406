/** The warnings about a project as one report: each once, equal ones together, and those about data first. */
import { located, type Place, type Subject } from './problems.js';

const MAX_GROUPS = 200;
const MAX_PLACES = 8;

interface Group {
  readonly isAboutData: boolean;
  readonly text: string;
  readonly places: Set<string>;
}

export class Warnings {
  private readonly groups = new Map<string, Group>();

  readonly add = (at: Place, whole: string, { key, isAboutData = false }: Subject = {}): void => {
    const text = key === undefined ? whole : whole.slice(`${key}: `.length);
    const group = this.groups.get(text) ?? { isAboutData, text, places: new Set() };
    this.groups.set(text, group);
    group.places.add(located(at, key ?? '').replace(/: $/, ''));
  };

  /** Lines may contain the user's control characters. */
  lines(): string[] {
    const all = [...this.groups.values()].toSorted((a, b) => Number(b.isAboutData) - Number(a.isAboutData));
    const lines = all.slice(0, MAX_GROUPS).flatMap(({ isAboutData, text, places }) => {
      const [first, ...others] = places;
      const more = others.length > MAX_PLACES ? [`${others.length - MAX_PLACES} more`] : [];
      return [
        `Warning${isAboutData ? ' about data' : ''}: ${first}: ${text}`,
        ...[...others.slice(0, MAX_PLACES), ...more].map((place) => `    also ${place}`),
      ];
    });
    return all.length > MAX_GROUPS ? [...lines, `Warning: ${all.length - MAX_GROUPS} more are not shown`] : lines;
  }
}
