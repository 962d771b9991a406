/**
 * The times that skein promises on real hosts. `scripts/release-check timing` fails on each of them on an idle machine, and CI
 * checks those of the e2e tier against a wider bound.
 */
export interface Figure {
  /** The time that is measured. */
  readonly what: string;
  readonly limitMs: number;
  /** The file that compares a measurement with the limit. */
  readonly checkedIn: string;
  /** The row of the README's table "What happens when" that states the figure, and its words there. */
  readonly readme?: { readonly event: string; readonly words: string };
}

const FAILOVER = 'test/e2e/failover.test.ts';

/** Where the README says "about", the limit is half as much again. */
export const FIGURES = {
  detection: {
    what: 'from a cut cable until the other peers have dropped the machine',
    limitMs: 1_500,
    checkedIn: FAILOVER,
    readme: { event: 'a peer dies', words: 'about a second' },
  },
  eviction: {
    what: "from then until the replacement of the machine's pod is created",
    // The pod's toleration, and a second for the controllers.
    limitMs: 6_000,
    checkedIn: FAILOVER,
    readme: { event: 'a peer dies', words: '5 s' },
  },
  worker: {
    what: "from a worker's cut cable until its node is not ready",
    // The grace period of its Lease, and a second for the controllers.
    limitMs: 51_000,
    checkedIn: 'test/release/worker-timing.test.ts',
    readme: { event: 'a [worker](docs/install/workers.md) dies', words: '50 s' },
  },
  database: {
    what: 'the longest time in which a database commits no row when its machine dies',
    limitMs: 20_000,
    checkedIn: 'test/release/database-failover.test.ts',
    readme: { event: "a database's machine dies", words: '20 s' },
  },
  takeover: {
    what: 'from the loss of a cluster until its protected namespace answers in the standby',
    limitMs: 45_000,
    checkedIn: 'test/chaos/federation/rounds.ts',
    readme: { event: 'a whole cluster dies', words: 'about 30 s' },
  },
  writesAfterKill: {
    what: 'the longest gap in writes when the sequencer of three is killed',
    limitMs: 500,
    checkedIn: FAILOVER,
  },
  writesAfterKillOfTwo: {
    what: 'the longest gap in writes when the sequencer of two is killed',
    limitMs: 500,
    checkedIn: 'test/e2e/two-peers.test.ts',
  },
  writesAfterCut: {
    what: "the longest gap in writes when the sequencer's cable is cut",
    limitMs: 2_000,
    checkedIn: FAILOVER,
  },
  service: { what: 'from a cut cable until the last failed request to a Service', limitMs: 3_000, checkedIn: FAILOVER },
  replicas: { what: 'from a cut cable until all replicas are ready elsewhere', limitMs: 15_000, checkedIn: FAILOVER },
  merge: {
    what: 'from the end of a partition until all peers show the same objects',
    limitMs: 5_000,
    checkedIn: FAILOVER,
  },
  rollout: { what: 'the rollout of three replicas', limitMs: 10_000, checkedIn: 'test/e2e/services.test.ts' },
} as const satisfies Record<string, Figure>;

export type FigureName = keyof typeof FIGURES;
