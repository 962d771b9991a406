import assert from 'node:assert/strict';
import { errorProblems } from '../../../scripts/check/errors.mjs';

describe('the rule for errors', () => {
  const count = (text: string) => errorProblems('src/volumes/a.ts', text).length;

  it('refuses a handler that does not look at its error', () => {
    for (const text of [
      'try {} catch {}',
      'a.catch(() => 1)',
      'a.catch(\n async (_) => 1)',
      'a.then(\n() => true,\n() => false)',
    ])
      assert.equal(count(text), 1, text);
  });

  it('accepts one that does, or that says why not', () => {
    for (const text of ['a.catch(unlessMissing)', 'a.then(() => 1)', '// error-exempt: why\na.catch(() => 1)'])
      assert.equal(count(text), 0, text);
  });
});
