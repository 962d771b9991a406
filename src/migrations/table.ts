/** Every migration, in the order in which they run. A released row never changes, and levels never decrease. */
import type { Migration } from './migration.js';

export const MIGRATIONS: readonly Migration[] = [
  { number: 1, name: 'witness-secrets', level: 1, load: () => import('./0001-witness-secrets.js') },
  { number: 20, name: 'volume-lease-notes', level: 1, load: () => import('./0020-volume-lease-notes.js') },
  { number: 21, name: 'shell-guards', level: 1, load: () => import('./0021-shell-guards.js') },
  { number: 22, name: 'root-haproxy', level: 1, load: () => import('./0022-root-haproxy.js') },
  { number: 23, name: 'shared-memory', level: 1, load: () => import('./0023-shared-memory.js') },
  { number: 30, name: 'compose-marks', level: 1, load: () => import('./0030-compose-marks.js') },
  { number: 90, name: 'volume-groups', level: 2, load: () => import('./0024-volume-groups.js') },
];
