/** The size of the smallest majority of `count` peers. `store/replication/quorum.ts` builds its rules on this. */
export const majoritySize = (count: number): number => Math.floor(count / 2) + 1;
