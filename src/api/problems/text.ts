/** Makes text from users and other programs safe to show. Pure. */

/** Returns one line of at most `max` UTF-16 units, without control characters, bidirectional marks and the like. */
export function oneLine(text: string, max: number): string {
  const cut = text.length > max ? text.slice(0, max - 1) : text;
  const line = cut.replaceAll(/[\p{Cc}\p{Cf}\p{Cs}\p{Zl}\p{Zp}]/gu, ' ').trim();
  return text.length > max ? `${line}…` : line;
}

/** Returns `a, b and 3 more`. */
export const someOf = (names: readonly string[], max: number): string =>
  names.slice(0, max).join(', ') + (names.length > max ? ` and ${names.length - max} more` : '');

export const counted = (count: number, noun: string): string => `${count} ${noun}${count === 1 ? '' : 's'}`;

export const someLabels = (labels: Readonly<Record<string, string>> = {}): string =>
  someOf(
    Object.keys(labels).map((key) => `${key}=${labels[key]}`),
    5,
  );
