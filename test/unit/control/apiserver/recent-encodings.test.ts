import assert from 'node:assert/strict';
import { shareOf } from '../../../../src/base/memory-budget.js';
import { ageCaches } from '../../../../src/base/recent-map.js';
import { RecentEncodings } from '../../../../src/control/apiserver/reads/recent-encodings.js';

describe('the bytes of objects that were sent', () => {
  const bytes = (text: string) => () => Buffer.from(text);

  it('are made once for each form of a frozen object, and each time of one that may change', () => {
    const recent = new RecentEncodings('json_encodings');
    const [frozen, open] = [Object.freeze({}), {}];
    const twice = (form: string, object: object) =>
      ['first', 'second'].map((text) => recent.of(form, object, bytes(`${form} ${text}`)).toString());
    assert.deepEqual(twice('a', frozen), ['a first', 'a first']);
    assert.deepEqual(twice('b', frozen), ['b first', 'b first']);
    assert.deepEqual(twice('a', open), ['a first', 'a second']);
  });

  it('are freed when the peer is at rest', () => {
    const recent = new RecentEncodings('json_encodings');
    const object = Object.freeze({});
    recent.of('', object, bytes('sent'));
    ageCaches();
    assert.equal(recent.known('', object)?.toString(), 'sent');
    ageCaches();
    assert.equal(recent.known('', object), undefined);
  });

  it('are not kept for all objects that live', () => {
    const recent = new RecentEncodings('json_encodings');
    const objects = Array.from({ length: 40 }, () => Object.freeze({}));
    for (const object of objects) recent.of('', object, () => Buffer.allocUnsafe(shareOf('json_encodings') / 8));
    assert.deepEqual(
      objects.map((object) => recent.known('', object) !== undefined),
      objects.map((_, at) => at >= 32),
    );
  });
});
