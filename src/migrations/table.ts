/** Every migration, in the order in which they run. A released row never changes, and levels never decrease. */
import type { Migration } from './migration.js';

export const MIGRATIONS: readonly Migration[] = [
  { number: 30, name: 'compose-marks', level: 1, load: () => import('./0030-compose-marks.js') },
];
