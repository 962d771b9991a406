/**
 * Compares by code units, for sorting. `localeCompare` depends on each machine's locale, and keeps its tables in
 * memory.
 */
export const compareText = (a = '', b = ''): number => Number(a > b) - Number(a < b);
