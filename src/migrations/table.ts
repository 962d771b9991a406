/** Every migration, in the order in which they run. A released row never changes, and levels never decrease. */
import type { Migration } from './migration.js';

export const MIGRATIONS: readonly Migration[] = [
  { number: 1, name: 'witness-secrets', level: 1, load: () => import('./0001-witness-secrets.js') },
  { number: 2, name: 'volume-lease-notes', level: 1, load: () => import('./0002-volume-lease-notes.js') },
  { number: 3, name: 'shell-guards', level: 1, load: () => import('./0003-shell-guards.js') },
  { number: 4, name: 'root-haproxy', level: 1, load: () => import('./0004-root-haproxy.js') },
  { number: 5, name: 'shared-memory', level: 1, load: () => import('./0005-shared-memory.js') },
  { number: 6, name: 'compose-marks', level: 1, load: () => import('./0006-compose-marks.js') },
  { number: 7, name: 'project-objects', level: 1, load: () => import('./0007-project-objects.js') },
  { number: 8, name: 'volume-groups', level: 2, load: () => import('./0008-volume-groups.js') },
];
