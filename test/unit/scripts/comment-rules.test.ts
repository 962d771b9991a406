import assert from 'node:assert/strict';
import { commentProblems } from '../../../scripts/check/comments.mjs';

describe('the rule for comments', () => {
  it('refuses a long line and an unusual term', () => {
    const text = [`// ${'word '.repeat(25)}`, '/** 10 unless told. */', ' * It is read anew.'].join('\n');
    const lines = commentProblems('a.ts', text).map((problem) => problem.split(':')[1]);
    assert.deepEqual(lines, ['1', '2', '3']);
  });

  it('leaves tables and code alone', () => {
    assert.deepEqual(commentProblems('a.ts', ` * | ${'cell | '.repeat(25)}\nconst processor = 1;`), []);
  });
});
