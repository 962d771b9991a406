import assert from 'node:assert/strict';
import { forgetOldest } from '../../../src/base/oldest-first.js';

describe('forgetting the oldest entries', () => {
  for (const limit of [0, 1, 3, 640]) {
    it(`keeps the newest, never more than ${limit} and hardly fewer`, () => {
      const kept = new Set<number>();
      for (let next = 1; next <= 2 * limit + 5; next++) {
        forgetOldest(kept.add(next), limit);
        assert.ok(kept.size <= limit && kept.size >= Math.min(next, limit * 0.98), `${kept.size} of ${next}`);
        assert.ok([...kept].every((one) => one > next - kept.size));
      }
    });
  }
});
