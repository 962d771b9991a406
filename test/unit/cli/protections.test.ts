import assert from 'node:assert/strict';
import { skein } from './terminal.js';

describe('the commands for protections', () => {
  const MISTAKES: readonly (readonly [string, RegExp])[] = [
    ['protect shop --standby b --witness w', /--witness needs --exclusive/],
    ['protect shop --standby b --exclusive --available', /cannot be used with/],
    ['move shop', /one of --to, --here and --abort is needed/],
    ['move shop --to b --here', /cannot be used with/],
    ['move shop --to b --timeout soon', /--timeout takes a duration/],
  ];
  for (const [line, message] of MISTAKES) {
    it(`refuse "${line}" before they connect`, async () => {
      const { code, err } = await skein(line.split(' '));
      assert.notEqual(code, 0);
      assert.match(err, message);
    });
  }
});
