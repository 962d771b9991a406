import assert from 'node:assert/strict';
import { fieldLine } from '../../../src/base/field-changes.js';

describe('the line for a changed field', () => {
  it('shows the first difference of two values, wherever it is', () => {
    for (let at = 0; at < 200; at++) {
      const [old, now] = ['A', 'B'].map((letter) => `${'x'.repeat(at)}${letter}${'y'.repeat(199 - at)}`);
      const line = fieldLine({ path: 'p', old, new: now });
      assert.match(line, /A.* -> .*B/);
      assert.ok(line.length <= 170, line);
    }
  });

  it('shows short values whole', () => {
    const same = 'x'.repeat(70);
    assert.equal(fieldLine({ path: 'p', old: `${same}1`, new: `${same}2` }), `~ p: "${same}1" -> "${same}2"`);
  });
});
