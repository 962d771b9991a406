import assert from 'node:assert/strict';
import { brokenBy, longestMs, overlapMs, tally, type Findings, type Sample } from '../../chaos/crowd/findings.js';

const writesOf = (node: string, life: string, ...times: number[]) =>
  times.map((ms) => ({ id: `${life}/${ms}`, node, life, fromMs: ms, toMs: ms + 10 }));

const KEPT: Findings = {
  resource: 'memory',
  fault: 'none',
  twoWritersMs: 0,
  writes: { database: { written: 9, excused: 0, lost: 0 } },
  frozenMs: 0,
  database: 'stayed',
  longestPauseMs: 500,
  namedMs: 9_000,
};

describe('the checks of a crowded machine', () => {
  it('find a write on the old machine after the first on the new one', () => {
    const next = writesOf('h2', 'b', 500, 600);
    assert.equal(overlapMs([...writesOf('h1', 'a', 100, 490), ...next]), 0);
    assert.equal(overlapMs([...writesOf('h1', 'a', 100, 560), ...next]), 50);
    assert.ok(overlapMs([...writesOf('h1', 'a', 100, 9_000), ...next]) > 0, 'a writer that was thawed');
  });

  it('accept a volume that has moved back', () => {
    assert.equal(overlapMs([...writesOf('h1', 'a', 100), ...writesOf('h2', 'b', 200), ...writesOf('h1', 'c', 300)]), 0);
  });

  it('tell lost writes from those that may be missing', () => {
    const counted = tally(writesOf('h1', 'a', 1, 2, 3, 4), new Set(['a/1', 'a/4']), ({ fromMs }) => fromMs >= 3);
    assert.deepEqual(counted, { written: 4, excused: 1, lost: 1 });
  });

  it('measure the longest freeze, and not the sum of brief ones', () => {
    const states = ['frozen', 'runs', 'frozen', 'frozen', 'frozen', 'runs', 'frozen'] as const;
    const samples: Sample[] = states.map((state, index) => ({ state, atMs: index * 200 }));
    assert.equal(longestMs(samples, 'frozen'), 400);
  });

  it('allow a disturbed database only after a second fault', () => {
    assert.deepEqual(brokenBy(KEPT), []);
    const changes = [
      { frozenMs: 1_000 },
      { database: 'evicted' },
      { database: 'moved' },
      { database: 'restarted' },
      { namedMs: undefined },
    ] as const;
    for (const change of changes) {
      assert.equal(brokenBy({ ...KEPT, ...change }).length, 1, JSON.stringify(change));
      assert.deepEqual(brokenBy({ ...KEPT, ...change, fault: 'cut' }), []);
    }
  });

  it('never allow two writers, a lost write or a case without writes', () => {
    const writes = { database: { written: 9, excused: 0, lost: 1 }, volume: { written: 0, excused: 0, lost: 0 } };
    assert.equal(brokenBy({ ...KEPT, fault: 'power', twoWritersMs: 1, writes }).length, 3);
  });
});
