import assert from 'node:assert/strict';
import { commitIndex, holdsMajority, isQuorum, type CommitState } from '../../../src/store/replication/quorum.js';

/** Each letter is a peer. `W` is a witness, and sorts first. */
const isWitness = (peer: string) => peer === 'W';
const registryOf = (peers: string) => ({
  peers: peers.split('').map((id) => ({ id, name: id, ...(isWitness(id) && { witness: true as const }) })),
});

describe('enough peers', () => {
  for (const [peers, group, majority, quorum] of [
    ['', 'a', false, true],
    ['a', 'a', true, true],
    ['ab', 'a', false, true],
    ['ab', 'b', false, false],
    ['aW', 'W', false, false],
    ['abc', 'axy', false, false],
    ['abW', 'bW', true, true],
    ['abcd', 'a', false, false],
    ['abcd', 'ad', false, true],
    ['abcd', 'bc', false, false],
    ['abcd', 'bcd', true, true],
  ] as const) {
    it(`${group} of "${peers}": majority ${majority}, quorum ${quorum}`, () => {
      const counts = [holdsMajority, isQuorum].map((count) => count(registryOf(peers), group.split('')));
      assert.deepEqual(counts, [majority, quorum]);
    });
  }

  it('are not counted for an acknowledgement that commits nothing', () => {
    const persistedBy = (peer: string) => (peer === 'c' ? assert.fail('counted the registered peers') : 5);
    const view = { voters: ['a', 'b'], strict: true } as const;
    const state = { ack: 'majority', committed: 5, termStart: 1, isMerging: false } as const;
    assert.equal(commitIndex({ registry: registryOf('abc'), view, isWitness, persistedBy, ...state }), 5);
  });

  const cases: [title: string, peers: string, disks: Record<string, number>, Partial<CommitState>, index: number][] = [
    ['what a majority has', 'abc', { a: 9, b: 7, c: 5 }, {}, 7],
    ['what all have, if asked to', 'abc', { a: 9, b: 7, c: 5 }, { ack: 'all' }, 5],
    ['what one has, if asked to', 'ab', { a: 5, b: 9 }, { ack: 'one', view: { voters: ['a', 'b'] } }, 9],
    ['no more than a quorum has', 'abcde', { a: 9, b: 7, c: 5 }, {}, 5],
    ['with the tie-breaker alone', 'ab', { a: 9 }, {}, 9],
    ['nothing without a quorum', 'ab', { b: 9 }, {}, 0],
    ['without a quorum after the wait', 'ab', { b: 9 }, { view: { voters: ['b'] } }, 9],
    ['a merge that completes the quorum', 'ab', { b: 9 }, { isMerging: true }, 9],
    ['any other merge by a quorum', 'abcde', { a: 9, b: 7, c: 5 }, { isMerging: true }, 5],
    ['no earlier term by itself', 'abc', { a: 9, b: 7, c: 5 }, { termStart: 8 }, 0],
    ['on both full peers beside a witness', 'abW', { a: 9, b: 5, W: 9 }, {}, 5],
    ['on a witness in place of the second', 'abW', { a: 9, W: 7 }, {}, 7],
  ];
  for (const [title, peers, disks, more, index] of cases) {
    it(`commit ${title}`, () => {
      const view = { voters: Object.keys(disks), strict: true } as const;
      const persistedBy = (peer: string) => disks[peer] ?? 0;
      const usual = { ack: 'majority', committed: 0, termStart: 1, isMerging: false } as const;
      assert.equal(
        commitIndex({ registry: registryOf(peers), view, isWitness, persistedBy, ...usual, ...more }),
        index,
      );
    });
  }
});
