import type { World } from '../../../../src/api/problems/problem.js';

/** A cluster with a majority and these objects, by resource. */
export const worldWith = (objects: Readonly<Record<string, readonly object[]>>, nowMs: number): World => ({
  nowMs,
  list: (({ resource }) => objects[resource] ?? []) as World['list'],
  missing: [],
  majority: { held: true, present: 1, registered: 1 },
});
