import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { parseBody, parseJsonBody, parseYamlBody, strictFindings } from '../../../src/api/body.js';

describe('request bodies', () => {
  it('report keys that JSON.parse would swallow, with their path', () => {
    const { value, duplicates } = parseJsonBody('{"a":1,"a":2,"s":{"l":[{"x":"}"},{"y":1,"y\\u0020":2,"\\u0079":3}]}}');
    assert.deepEqual((value as { a: number }).a, 2);
    assert.deepEqual(duplicates, ['duplicate field "a"', 'duplicate field "s.l[1].y"']);
  });

  it('tell what strict decoding finds in the order of the document', () => {
    const json = '{"spec":{"replicas":1,"unknownField":{"a":1,"a":2},"replicas":2},"unknownField":1,"unknownField":2}';
    const unknown = ['unknown field "spec.unknownField"', 'unknown field "unknownField"'];
    assert.deepEqual(strictFindings(parseJsonBody(json), unknown), [
      'unknown field "spec.unknownField"',
      'duplicate field "spec.replicas"',
      'unknown field "unknownField"',
    ]);
    // YAML is compared key by key before it is decoded.
    const yaml = parseYamlBody('b: 1\na: 1\na: 2\n');
    assert.deepEqual(strictFindings(yaml, ['unknown field "b"']), [...yaml.duplicates, 'unknown field "b"']);
  });

  it('keep 64-bit integers exact in JSON and YAML', () => {
    const body = '{"a": "9007199254740993", "b": [9007199254740992, -9007199254740993, 9223372036854775807]}';
    const value = { a: '9007199254740993', b: [9_007_199_254_740_992, -9_007_199_254_740_993n, 2n ** 63n - 1n] };
    assert.deepEqual(parseJsonBody(body).value, value);
    assert.deepEqual(parseYamlBody(` ${body}`).value, value);
    const forms = '[0x7fffffffffffffff, +9_223_372_036_854_775_807, 0777777777777777777777, 1.0e+19]';
    assert.deepEqual(parseYamlBody(forms).value, [2n ** 63n - 1n, 2n ** 63n - 1n, 2n ** 63n - 1n, 1e19]);
  });

  it('find nothing in any value that has no duplicates', async () => {
    await fc.assert(
      fc.property(fc.json({ maxDepth: 4 }), (text) => {
        assert.deepEqual(parseJsonBody(JSON.stringify(JSON.parse(text))).duplicates, []);
      }),
    );
  });

  it('are limited in depth and size', () => {
    assert.throws(() => parseJsonBody('['.repeat(200) + ']'.repeat(200)), { code: 400 });
    assert.throws(() => parseJsonBody('[1,2,3]', { maxBytes: 3, maxDepth: 9 }), { code: 413 });
    assert.throws(
      () =>
        parseYamlBody(
          'a: &a [1,1]\nb: &b [*a,*a]\nc: &c [*b,*b]\nd: &d [*c,*c]\ne: &e [*d,*d,*d,*d]\nf: &f [*e,*e,*e,*e,*e]\ng: [*f,*f,*f,*f,*f]',
        ),
      {
        code: 400,
      },
    );
    assert.throws(() => parseJsonBody('{'), /json parse error/);
    assert.throws(() => parseBody(Buffer.from('x'), 'text/html'), { code: 415 });
  });

  it('read YAML by the rules of kubectl', () => {
    const { value } = parseYamlBody('a: yes\nb: 0644\nt: 2020-01-01T00:00:00Z\nport: "80"\nc: 1:30\nd: ~\n');
    assert.deepEqual(value, { a: true, b: 420, t: '2020-01-01T00:00:00Z', port: '80', c: '1:30', d: null });
    assert.match(parseYamlBody('a: 1\na: 2\n').duplicates[0] ?? '', /line 2: key "a" already set in map/);
    assert.throws(() => parseYamlBody('a: [1'), { code: 400 });
    assert.throws(() => parseYamlBody('a: .nan'), { code: 400 });
  });
});
