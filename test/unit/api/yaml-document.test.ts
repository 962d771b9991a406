import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { stringify } from 'yaml';
import { parseYamlBody } from '../../../src/api/body.js';

const valueOf = (text: string) => parseYamlBody(text).value;
const lines = (count: number, line: (i: number) => string) => Array.from({ length: count }, (_, i) => line(i)).join('');

describe('YAML request bodies', () => {
  it('give back any JSON value that was written as YAML', async () => {
    await fc.assert(
      fc.property(fc.json(), (json) => {
        const value: unknown = JSON.parse(json);
        assert.equal(JSON.stringify(valueOf(stringify(value, { version: '1.1' }))), JSON.stringify(value));
      }),
    );
  });

  it('resolve an alias to the latest anchor of its name, as a separate copy', () => {
    const value = valueOf('a: &x {k: 1}\nb: *x\nc: &x 2\nd: *x\n') as Record<string, unknown>;
    assert.deepEqual(value, { a: { k: 1 }, b: { k: 1 }, c: 2, d: 2 });
    assert.notEqual(value['a'], value['b']);
  });

  it('merge mappings without overriding keys, and report no duplicates for that', () => {
    const text = 'x: &x {a: 1, b: 1}\nz: &z {b: 2, c: 2, d: 2}\nm:\n  c: 3\n  <<: [*x, *z]\n  a: 3\n';
    const { value, duplicates } = parseYamlBody(text);
    assert.deepEqual((value as { m: unknown }).m, { a: 3, b: 1, c: 3, d: 2 });
    assert.deepEqual(duplicates, []);
  });

  it('keep `__proto__` as an ordinary key', () => {
    assert.equal(JSON.stringify(valueOf('__proto__: {a: 1}')), '{"__proto__":{"a":1}}');
  });

  it('accept thousands of keys and anchors', () => {
    const value = valueOf(lines(3000, (i) => `k${i}: &a${i} v${i}\nr${i}: *a${i}\n`)) as Record<string, string>;
    assert.equal(Object.keys(value).length, 6000);
    assert.equal(value['r2999'], 'v2999');
  });

  it('report at most 100 duplicates', () => {
    assert.equal(parseYamlBody('a: 1\n'.repeat(500)).duplicates.length, 100);
  });

  const refused: readonly (readonly [string, string, RegExp])[] = [
    ['an unknown alias', 'a: *b', /unknown anchor 'b'/],
    ['an anchor that contains itself', 'a: &a [*a]', /contains itself/],
    ['aliases of a long string', `a: &a ${'x'.repeat(100_000)}\nb: [${'*a,'.repeat(40)}]`, /excessive aliasing/],
    ['depth built from aliases', lines(120, (i) => `k${i}: &a${i} [${i === 0 ? '' : `*a${i - 1}`}]\n`), /too deeply/],
    ['a collection as a key', '[a]: 1', /invalid map key/],
    ['a merge of a scalar', '<<: 1', /map merge requires map/],
    ['a set', '!!set {a, b}', /JSON cannot hold/],
    ['a syntax error, with its position', 'a: 1\nb: c: d\n', /at line 2, column 4/],
    ['too many tokens', `[${'a,'.repeat(131_072)}]`, /YAML tokens: send it as JSON/],
  ];
  for (const [what, text, message] of refused) {
    it(`refuse ${what}`, () => assert.throws(() => parseYamlBody(text), { code: 400, message }));
  }
});
