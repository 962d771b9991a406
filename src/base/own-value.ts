/** Looks up a key that a user chose. A plain index would find `constructor` or `__proto__` in every object. */
export const ownValue = <T>(record: Readonly<Partial<Record<string, T>>> | undefined, key: string): T | undefined =>
  record !== undefined && Object.hasOwn(record, key) ? record[key] : undefined;
