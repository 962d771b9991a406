import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { base64ErrorAt } from '../../../src/base/base64.js';

describe('checking base64', () => {
  it('accepts every encoding', async () => {
    await fc.assert(
      fc.property(fc.uint8Array(), (bytes) => base64ErrorAt(Buffer.from(bytes).toString('base64')) === undefined),
    );
  });

  it('agrees with the grammar', async () => {
    const grammar = /^(?:[A-Za-z0-9+/]{4})*(?:[A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?$/;
    const texts = fc.string({ unit: fc.constantFrom('A', 'z', '9', '+', '/', '=', '=', '-', 'Ł'), maxLength: 9 });
    const agrees = fc.property(texts, (text) => (base64ErrorAt(text) === undefined) === grammar.test(text));
    await fc.assert(agrees, { numRuns: 5_000 });
  });

  it('names the first wrong character, or the start of an incomplete group', () => {
    assert.deepEqual(['AA!A', 'A===', 'AA==AAAA', 'AAAAAA'].map(base64ErrorAt), [2, 1, 2, 4]);
  });
});
