/** About the length of a value's JSON; cheaper than making it. */
export function weightOf(value: unknown): number {
  if (typeof value === 'string') return value.length + 2;
  if (typeof value !== 'object' || value === null) return 8;
  let bytes = 2;
  for (const key in value) bytes += key.length + 4 + weightOf((value as Record<string, unknown>)[key]);
  return bytes;
}
