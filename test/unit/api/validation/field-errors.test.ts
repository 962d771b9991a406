import assert from 'node:assert/strict';
import { FieldErrors } from '../../../../src/api/validation/field-errors.js';
import { validateClientConfig } from '../../../../src/api/validation/webhook-client.js';

describe('the errors of a value with many faults', () => {
  const validate = (errors: FieldErrors, at: string, slashes: number) =>
    errors.passes(() =>
      validateClientConfig(errors, at, { service: { name: 's', namespace: 'n', path: '/'.repeat(slashes) } }),
    );

  it('are all listed if it is short', () => {
    const errors = new FieldErrors();
    validate(errors, 'a', 30);
    assert.equal(errors.list.length, 29);
  });

  it('quote a long one ten times for each field, and still fail every check', () => {
    const errors = new FieldErrors();
    for (const at of ['a', 'a', 'b']) assert.equal(validate(errors, at, 3_000), false);
    assert.equal(errors.list.map(({ field }) => field[0]).join(''), 'a'.repeat(10) + 'b'.repeat(10));
  });
});
