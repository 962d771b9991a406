import assert from 'node:assert/strict';
import { PassThrough } from 'node:stream';
import { ONLY, sendTo } from '../../../../../src/node/volumes/replicated/transfer.js';

describe('a snapshot for a machine without an address', () => {
  it('is closed, so that the program that reads it ends', async () => {
    const content = new PassThrough();
    const request = () => assert.fail('nobody knows the address');
    await assert.rejects(sendTo(request, 'gone', 'v', ONLY, content), /address/);
    assert.ok(content.destroyed);
  });
});
