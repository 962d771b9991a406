import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { jobsOf } from '../../../scripts/test.d/jobs.mjs';

type Test = { tier: string; file: string; seconds?: number | undefined };

describe('the jobs of a test run', () => {
  const isTogether = (file: string) => file.startsWith('shared');

  it('put short files of one tier together, and start with the longest', () => {
    const tests = Object.entries({ a: 30, shared1: 50, b: 200, c: 25, shared2: 50, d: 10 }).map(([file, seconds]) => ({
      tier: 'e2e',
      file,
      seconds,
    }));
    assert.deepEqual(
      jobsOf([...tests, { tier: 'contract', file: 'new' }], isTogether).map(({ files }) => files.join(' ')),
      ['b', 'shared1 shared2', 'a c', 'new', 'd'],
    );
  });

  it('run each file once in each of its tiers', async () => {
    const test = fc.record({
      tier: fc.constantFrom('e2e', 'containerd'),
      file: fc.constantFrom('a', 'b', 'c', 'd', 'shared1', 'shared2'),
      seconds: fc.option(fc.nat(200), { nil: undefined }),
    });
    const keyOf = ({ tier, file }: Test) => `${tier} ${file}`;
    await fc.assert(
      fc.property(fc.uniqueArray(test, { selector: keyOf }), (tests) => {
        const run = jobsOf(tests, isTogether).flatMap(({ tier, files }) => files.map((file) => keyOf({ tier, file })));
        assert.deepEqual(run.toSorted(), tests.map(keyOf).toSorted());
      }),
    );
  });
});
