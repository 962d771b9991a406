import { Duplex, type Readable, type Writable } from 'node:stream';

/** Joins two streams into one. `Duplex.from` takes this pair, but its declared types allow only web streams in it. */
export const duplexOf = (pair: { readable: Readable; writable: Writable }): Duplex => Duplex.from(pair as never);
