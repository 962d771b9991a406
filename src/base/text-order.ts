/**
 * For sorting, by code units. `localeCompare` sorts as each machine's language does, and keeps the tables for that in
 * memory.
 */
export const compareText = (a = '', b = ''): number => Number(a > b) - Number(a < b);
