import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import {
  compareLines,
  foundedRegistry,
  holderOf,
  levelOf,
  nextRegistry,
  type PeerFacts,
  type PeerRegistry,
  type MajorityStanding,
} from '../../../src/store/replication/peer-registry.js';
import { raiseRefusal } from '../../../src/cluster/level-raise.js';
import { holdsMajority } from '../../../src/store/replication/quorum.js';

const epoch = { n: 1, leader: 'a' };
const named = (id: string) => ({ id, name: `node-${id}` });
const facts: PeerFacts = {
  nameOf: (id) => `node-${id.replace(/\d+$/, '')}`,
  formatsOf: () => undefined,
  isRevoked: () => false,
};

function registry(ids: string, change: Partial<PeerRegistry> = {}): PeerRegistry {
  const one = foundedRegistry(ids.split('').map(named), epoch);
  return { ...one, metadata: { ...one.metadata, resourceVersion: '10' }, ...change };
}

const standing = (voters: readonly string[], change: Partial<MajorityStanding> = {}): MajorityStanding => ({
  self: voters[0] ?? '',
  epoch,
  voters,
  majorityRevision: 10,
  ...change,
});

const ids = (next: PeerRegistry | undefined) => next?.peers.map(({ id }) => id).join('');

describe('the register of peers', () => {
  it('begins with the founder alone, who is a majority of one', () => {
    const next = nextRegistry(undefined, standing(['a', 'b']), facts);
    assert.deepEqual(next?.peers, [named('a')]);
    assert.equal(holdsMajority(next, ['a']), true);
    assert.equal(holdsMajority(undefined, ['a']), false);
  });

  it('counts half of the peers for no majority', () => {
    assert.equal(holdsMajority(registry('ab'), ['a']), false);
    assert.equal(holdsMajority(registry('abcd'), ['a', 'b', 'x', 'y']), false);
    assert.equal(holdsMajority(registry('abc'), ['b', 'c']), true);
  });

  it('notes a new term that holds a majority before anything else', () => {
    const later = { n: 2, leader: 'b' };
    const next = nextRegistry(registry('abc'), standing(['b', 'c', 'd'], { epoch: later }), facts);
    assert.deepEqual([ids(next), next?.epoch], ['abc', later]);
    assert.equal(nextRegistry(registry('abc'), standing(['b'], { epoch: later }), facts), undefined);
  });

  it('adds one peer at a time, and the next when a majority has the last', () => {
    assert.equal(ids(nextRegistry(registry('a'), standing(['a', 'b', 'c']), facts)), 'ab');
    assert.equal(nextRegistry(registry('ab'), standing(['a', 'b', 'c'], { majorityRevision: 9 }), facts), undefined);
    assert.equal(nextRegistry(registry('abc'), standing(['a', 'b', 'c']), facts), undefined);
  });

  it('gives a name to one machine: not to who comes back after another took its place, until that one is gone', () => {
    const settle = (next: PeerRegistry | undefined) => ({ ...next, metadata: registry('a').metadata }) as PeerRegistry;
    const step = (from: PeerRegistry, voters: string[]) => settle(nextRegistry(from, standing(voters), facts));
    // c was off when c2 came under its name.
    const replaced = step(step(registry('abc'), ['a', 'b', 'c2']), ['a', 'b', 'c2']);
    const old = { id: 'c', name: 'node-c' };
    assert.equal(holderOf(replaced, { id: 'c2', name: 'node-c' }), undefined);
    assert.equal(holderOf(replaced, old)?.id, 'c2');
    // It comes back, also while the other is off for a moment: it is a peer, and no node.
    const back = step(replaced, ['a', 'b', 'c']);
    assert.deepEqual([ids(back), holderOf(back, old)?.id], ['abcc2', 'c2']);
    // The other is removed.
    const alone = { ...back, peers: back.peers.filter(({ id }) => id !== 'c2') };
    assert.equal(holderOf(alone, old), undefined);
    assert.deepEqual(step(alone, ['a', 'b', 'c']).displaced, []);
    // Or it is called otherwise.
    const nameOf = (id: string) => (id === 'c' ? 'other' : facts.nameOf(id));
    const renamed = settle(nextRegistry(back, standing(['a', 'b', 'c', 'c2']), { ...facts, nameOf }));
    assert.equal(holderOf(renamed, { id: 'c', name: 'other' }), undefined);
  });

  it('replaces a machine that came anew under its old name in two steps', () => {
    const one = nextRegistry(registry('abc'), standing(['a', 'b', 'c2']), facts) as PeerRegistry;
    assert.equal(ids(one), 'ab');
    const settled = { ...one, metadata: { ...one.metadata, resourceVersion: '10' } };
    assert.equal(ids(nextRegistry(settled, standing(['a', 'b', 'c2']), facts)), 'abc2');
  });

  describe('and the level of formats', () => {
    const knowing = (formats: Readonly<Record<string, number>>): PeerFacts => ({
      ...facts,
      formatsOf: (id) => (formats[id] === undefined ? undefined : { oldest: 1, newest: formats[id] }),
    });
    /** Takes every step there is, as if each was on the disks of a majority at once. */
    const settled = (from: PeerRegistry, view: MajorityStanding, known: PeerFacts): PeerRegistry => {
      const next = nextRegistry(from, view, known);
      return next ? settled({ ...next, metadata: { ...next.metadata, resourceVersion: '10' } }, view, known) : from;
    };

    const mayRise = (one: PeerRegistry, voters: string[], level = 2) =>
      raiseRefusal(one, standing(voters), level) === undefined;

    it('begins with the newest that the founder knows', () => {
      assert.equal(levelOf(nextRegistry(undefined, standing(['a']), knowing({ a: 3 }))), 3);
    });

    it('may rise when the last registered peer knows it, those that are away as they were known last', () => {
      const two = settled(registry('abc'), standing(['a', 'b', 'c']), knowing({ a: 2, b: 2, c: 1 }));
      assert.equal(raiseRefusal(two, standing(['a', 'b', 'c']), 2), 'the peer node-c does not know it');
      const away = settled(two, standing(['a', 'b']), knowing({ a: 2, b: 2 }));
      assert.equal(mayRise(away, ['a', 'b']), false);
      const all = settled(two, standing(['a', 'b', 'c']), knowing({ a: 3, b: 2, c: 2 }));
      assert.equal(mayRise(all, ['a', 'b']), true);
      assert.equal(levelOf(all), 1, 'it rises only on request');
      const later = settled(all, standing(['a', 'b']), knowing({ a: 3, b: 3 }));
      assert.equal(mayRise(later, ['a', 'b'], 3), false, 'c was known to know 2');
    });

    it('notes a peer that went back before it rises, and never falls', () => {
      const upgraded = settled(registry('ab'), standing(['a', 'b']), knowing({ a: 1, b: 2 }));
      const back = settled(upgraded, standing(['a', 'b']), knowing({ a: 2, b: 1 }));
      assert.equal(mayRise(back, ['a', 'b']), false);
      const risen = { ...settled(back, standing(['a', 'b']), knowing({ a: 2, b: 2 })), level: 2 };
      assert.equal(levelOf(settled(risen, standing(['a', 'b']), knowing({ a: 1, b: 1 }))), 2);
    });

    it('stays without a majority, and while a peer is being added', () => {
      const all = settled(registry('abc'), standing(['a', 'b', 'c']), knowing({ a: 2, b: 2, c: 2 }));
      assert.equal(mayRise(all, ['a']), false);
      assert.equal(mayRise(all, ['a', 'b', 'd']), false);
      assert.ok(raiseRefusal(all, standing(['a', 'b'], { majorityRevision: 9 }), 2));
    });
  });

  it('keeps out who was revoked, and strikes off who came in by a merge', () => {
    const barred: PeerFacts = { ...facts, isRevoked: (id) => id === 'c' };
    assert.equal(nextRegistry(registry('ab'), standing(['a', 'b', 'c']), barred), undefined);
    assert.equal(ids(nextRegistry(registry('abc'), standing(['a', 'b', 'c']), barred)), 'ab');
  });

  it('tells which of two lines had the newer majority', () => {
    const newer = registry('abc', { epoch: { n: 2, leader: 'c' } });
    assert.ok(compareLines(newer, registry('abc')) > 0);
    assert.ok(compareLines(registry('abc'), newer) < 0);
    assert.ok(compareLines(undefined, newer) < 0);
    assert.equal(compareLines(newer, newer), 0);
  });

  it('never leaves room for two majorities, whoever joins', async () => {
    const voters = fc.uniqueArray(fc.constantFrom('a', 'b', 'c', 'd', 'e', 'c2', 'd2', 'f', 'g'), { minLength: 1 });
    await fc.assert(
      fc.property(fc.array(voters, { minLength: 1, maxLength: 20 }), voters, (views, part) => {
        let now = registry('abc');
        for (const view of views) {
          const next = nextRegistry(now, standing(view), facts);
          if (!next) continue;
          const rest = [...now.peers, ...next.peers]
            .map(({ id }) => id)
            .filter((id) => !(part as string[]).includes(id));
          assert.ok(!holdsMajority(now, part) || !holdsMajority(next, rest), `${ids(now)} ${ids(next)} ${part.join()}`);
          assert.ok(!holdsMajority(next, part) || !holdsMajority(now, rest), `${ids(now)} ${ids(next)} ${part.join()}`);
          now = { ...next, metadata: { ...next.metadata, resourceVersion: '10' } };
        }
      }),
    );
  });
});
