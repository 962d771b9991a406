import assert from 'node:assert/strict';
import { PassThrough } from 'node:stream';
import { CopyTransport, ONLY } from '../../../../src/volumes/replicated/transfer.js';
import { clientAt } from '../../../support/node-calls.js';

describe('a snapshot for a machine without an address', () => {
  it('is closed, so that the program that reads it ends', async () => {
    const content = new PassThrough();
    const transport = new CopyTransport(clientAt(() => assert.fail('nobody knows the address')));
    await assert.rejects(transport.send('gone', 'v', ONLY, content), /address/);
    assert.ok(content.destroyed);
  });
});
