/** What happens to the machines of a Patroni cluster, aimed by the members' current roles. */
import type { Random } from '../../../src/base/random.js';

/** Hosts, by the role of the member that runs there. */
export interface Roles {
  readonly primary: number;
  readonly synchronous: number;
  readonly other: number;
}

export interface PatroniFault {
  readonly text: string;
  /** `isolate`: clients still reach the hosts, but the other hosts do not. `power`: a power cut. `kill`: kill -9 of the agents. */
  readonly action: 'isolate' | 'power' | 'kill';
  readonly hits: readonly (keyof Roles)[];
  readonly seconds: number;
}

export const PATRONI_FAULTS = {
  isolate: { text: 'the primary is isolated', action: 'isolate', hits: ['primary'], seconds: 90 },
  power: { text: 'the primary loses power', action: 'power', hits: ['primary'], seconds: 50 },
  blackout: { text: 'all machines lose power', action: 'power', hits: ['primary', 'synchronous', 'other'], seconds: 5 },
  both: {
    text: 'the primary and its synchronous standby lose power',
    action: 'power',
    hits: ['primary', 'synchronous'],
    seconds: 45,
  },
  standby: { text: 'the synchronous standby loses power', action: 'power', hits: ['synchronous'], seconds: 40 },
  lagging: { text: 'the synchronous standby is isolated', action: 'isolate', hits: ['synchronous'], seconds: 45 },
  kill: { text: "the primary's agent is killed", action: 'kill', hits: ['primary'], seconds: 10 },
} as const satisfies Record<string, PatroniFault>;

export type PatroniFaultName = keyof typeof PATRONI_FAULTS;

/** Endless: first in the given order, so that a short run has the first of them, then shuffled round by round. */
export function* planPatroniFaults(names: readonly PatroniFaultName[], random: Random): Generator<PatroniFault, never> {
  for (let round = 0; ; round++) {
    const left = [...names];
    while (left.length > 0) {
      for (const name of left.splice(round === 0 ? 0 : random.int(left.length), 1)) yield PATRONI_FAULTS[name];
    }
  }
}
