import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { SLICE_BYTES, SlicedWriter } from '../../../../../src/control/apiserver/front/sliced-writer.js';

function recorded() {
  const written: Uint8Array[] = [];
  const pending: { length: number; callback: () => void }[] = [];
  const writer = new SlicedWriter({
    write(bytes, callback) {
      written.push(bytes);
      pending.push({ length: bytes.length, callback });
    },
  });
  return { writer, written, pending };
}

describe('a response that is written in slices', () => {
  it('arrives whole and in order, with at most one slice under way, before it ends', async () => {
    const step = fc.oneof(fc.nat(100), fc.nat(3 * SLICE_BYTES), fc.constant('taken' as const));
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 12 }), (steps) => {
        const { writer, written, pending } = recorded();
        const [given, done]: [Buffer[], number[]] = [[], []];
        const take = () => {
          assert.ok(pending.reduce((sum, { length }) => sum + length, 0) <= SLICE_BYTES);
          pending.shift()?.callback();
        };
        for (const one of steps) {
          if (one === 'taken') take();
          else {
            const place = given.push(Buffer.alloc(one, `piece ${given.length}`)) - 1;
            writer.write(given[place]!, () => done.push(place));
          }
        }
        const atEnd: Buffer[] = [];
        writer.afterAll(() => atEnd.push(Buffer.concat(written)));
        while (pending.length > 0) take();
        assert.equal(atEnd.length, 1);
        assert.ok(atEnd[0]!.equals(Buffer.concat(given)));
        assert.deepEqual(done, [...given.keys()]);
      }),
    );
  });

  it('hands over all that waits before others write to the response', () => {
    const { writer, written } = recorded();
    writer.write(Buffer.alloc(3 * SLICE_BYTES), () => undefined);
    writer.stopSlicing();
    writer.write(Buffer.alloc(2 * SLICE_BYTES), () => undefined);
    assert.equal(Buffer.concat(written).length, 5 * SLICE_BYTES);
  });
});
