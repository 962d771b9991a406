import assert from 'node:assert/strict';
import { invalid, notFound, type FieldError } from '../../../src/api/errors.js';

const POD = { group: '', kind: 'Pod' };
const errors = (count: number, message: string): FieldError[] =>
  Array.from({ length: count }, () => ({ type: 'FieldValueInvalid', field: 'metadata.labels', message }));

describe('the size of API errors', () => {
  it('is bounded for many causes, and the message counts the rest', () => {
    const status = invalid(POD, 'p', errors(50_000, 'Invalid value')).toStatus();
    assert.equal(status.details?.causes?.length, 100);
    assert.match(status.message ?? '', /, and 49900 more errors]$/);
  });

  it('is bounded for long values, and the reason at the end is kept', () => {
    const long = 'x'.repeat(1_000_000);
    const status = invalid(POD, long, errors(200, `Invalid value: "${long}": must be shorter`)).toStatus();
    assert.ok(JSON.stringify(status).length < 70_000);
    assert.match(
      status.details?.causes?.[0]?.message ?? '',
      /^Invalid value: "x+ \[\d+ characters omitted] x+": must be/,
    );
    assert.ok(JSON.stringify(notFound({ group: '', resource: 'pods' }, long).toStatus()).length < 40_000);
  });
});
