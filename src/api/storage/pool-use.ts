/** What takes the room in the volume pool of a node. Nodes work it out, and `skein volume list` shows it. */

/** The path on the node server. */
export const POOL_USE_PATH = '/skein/v1/volume-pool';

/** In the order in which they are shown. Data that several of them share counts for the first. */
export const POOL_PARTS = ['volumes', 'snapshots', 'copies', 'loading', 'trash', 'other'] as const;
export type PoolPart = (typeof POOL_PARTS)[number];

/** All in bytes. The parts add up to `used`. */
export type PoolUse = Readonly<Record<PoolPart | 'used' | 'free', number>>;
