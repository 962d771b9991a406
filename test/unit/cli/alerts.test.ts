import assert from 'node:assert/strict';
import { skein } from './terminal.js';

describe('skein alerts add', function () {
  this.timeout(60_000);
  const mail = ['--type', 'smtp', '--from', 'a@example.org', '--to', 'b@example.org'];
  const hook = ['--type', 'webhook'];
  const refusals: readonly (readonly [args: readonly string[], stdin: string, why: RegExp])[] = [
    [['r', ...hook], '', /URL on standard input/],
    [['http://127.0.0.1/SECRET', ...hook], '', /the name must be/],
    [['r', 'http://127.0.0.1/SECRET', ...hook], '', /standard input/],
    [['r', ...hook], 'file:///SECRET', /must begin with https/],
    [['r', ...hook], 'http://127.0.0.1/SECRET\nhttp://127.0.0.1/', /one line/],
    [['r', ...hook], 'SECRET'.repeat(10_000), /only the URL/],
    [['r', ...hook, '--to', 'b@example.org'], 'http://127.0.0.1/SECRET', /only for smtp/],
    [['r', ...hook, '--cluster-name', '<!here>'], 'http://127.0.0.1/SECRET', /cluster name/],
    [['r', '--type', 'ntfy'], 'http://u:SECRET@127.0.0.1/', /topic/],
    [['r', ...mail], 'smtp://u:1/SECRET@127.0.0.1', /Percent-encode/],
    [['r', ...mail], 'smtp://u:SECRET%@127.0.0.1', /Percent-encode/],
    [['r', ...mail, '--plaintext'], 'smtp://u:SECRET@127.0.0.1', /no login/],
    [['r', ...mail, 'c@example.org\r\nBcc: d@example.org'], 'smtp://127.0.0.1', /mail addresses/],
  ];

  it('refuses bad input before it connects, and quotes no secret', async () => {
    for (const [args, stdin, why] of refusals) {
      const { code, out, err } = await skein(['alerts', 'add', ...args], { stdin });
      assert.deepEqual([code, out], [2, ''], err);
      assert.match(err, why);
      assert.ok(!err.includes('SECRET'), err);
    }
  });
});
