import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { exactInteger, jsonInteger, parseJson, stringifyJson } from '../../../src/base/json.js';

const int64 = fc.bigInt({ min: -(2n ** 63n), max: 2n ** 63n - 1n });

describe('JSON with exact integers', () => {
  it('keeps the digits of every int64, wherever it stands', async () => {
    await fc.assert(
      fc.property(int64, fc.string({ maxLength: 20 }), (value, text) => {
        const json = `{"a":${JSON.stringify(`${text}\\":${value}`)},"__proto__":[${value},{"b":${value}}]}`;
        assert.equal(stringifyJson(parseJson(json)), json);
        assert.equal(exactInteger(parseJson(` ${value}`) as bigint), value);
      }),
      {
        numRuns: 500,
        examples: [
          [2n ** 63n - 1n, ''],
          [-(2n ** 63n), ''],
          [2n ** 53n + 1n, ''],
          [2n ** 62n, ''],
        ],
      },
    );
  });

  it('reads what JSON.stringify wrote as JSON.parse does', async () => {
    await fc.assert(
      fc.property(fc.jsonValue(), int64.map(Number), (value, large) => {
        const json = JSON.stringify([value, large]);
        assert.deepEqual(parseJson(json), JSON.parse(json));
      }),
    );
  });

  it('reads fractions, exponents and integers beyond 64 bits as floats', () => {
    const json = '[9223372036854775808, 9007199254740993.0, 9007199254740993e0, 1e-9007199254740993]';
    assert.deepEqual(parseJson(json), JSON.parse(json));
  });

  it('writes everything beside a bigint as JSON.stringify does', async () => {
    const long = jsonInteger(9_007_199_254_740_993n);
    await fc.assert(
      fc.property(fc.jsonValue(), fc.constantFrom(0, 4), (value, indent) => {
        const rest = { value, absent: undefined, holes: [undefined], date: new Date(0) };
        const expected = JSON.stringify({ long: 7, ...rest }, undefined, indent).replace('7', String(long));
        assert.equal(stringifyJson({ long, ...rest }, indent), expected);
      }),
    );
  });

  it('lets JSON.stringify write the nearest number that is still an int64', () => {
    assert.equal(JSON.stringify([2n ** 63n - 1n]), '[9223372036854775000]');
  });
});
