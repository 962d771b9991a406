import assert from 'node:assert/strict';
import { pastProblems } from '../../../scripts/check/past.mjs';

describe('the rule for other releases', () => {
  for (const text of [
    '// An older peer sends no name.',
    '/** Earlier releases stored it. */',
    '// 0.3.0 wrote this.',
  ]) {
    it(`refuses ${JSON.stringify(text)} outside the migrations`, () => {
      assert.match(pastProblems('src/a.ts', `\n${text}`).join(), /^src\/a\.ts:2: /);
      assert.deepEqual(pastProblems('src/migrations/0001-a.ts', text), []);
      assert.deepEqual(pastProblems('src/api/previous-release.ts', text), []);
    });
  }

  it('accepts addresses and the versions of protocols', () => {
    assert.deepEqual(pastProblems('src/a.ts', "const pods = '10.0.1.0/24', id = '/skein/sync/0.1.0';"), []);
  });
});
