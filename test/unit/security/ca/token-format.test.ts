import assert from 'node:assert/strict';
import { parseLinkToken } from '../../../../src/features/federation/links/tokens.js';
import { hasExpired, TokenFormat } from '../../../../src/security/ca/token-format.js';
import { checkToken, parseToken } from '../../../../src/security/ca/token.js';

const encoded = (json: string) => Buffer.from(json).toString('base64url');
const JOIN = `skein1.${encoded('{"a":["192.0.2.1:6443"],"h":"ca","i":"abcdef","s":"abc","e":2}')}`;
const LINK = `skeinlink1.${encoded('{"id":"abcdef","secret":"abc","caHash":"ca","addresses":["192.0.2.1:6443"]}')}`;
/** The SHA-256 of `abc`, from FIPS 180-2. */
const HASH = 'ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad';

describe('join tokens and link tokens', () => {
  it('are read in the released formats, also with white space around them', () => {
    const common = { id: 'abcdef', secret: 'abc', caHash: 'ca', addresses: ['192.0.2.1:6443'] };
    assert.deepEqual(parseToken(` ${JOIN}\r\n`, 0), { ...common, expiresMs: 2_000 });
    assert.deepEqual(parseLinkToken(` ${LINK}\r\n`), common);
    checkToken({ id: 'abcdef', secretHash: `sha256:${HASH}`, expiresMs: 2_000 }, 'abc', 0);
  });

  it('are not taken for each other, or for a later version', () => {
    assert.throws(() => parseToken(LINK, 0), /not a join token: it does not begin with/);
    assert.throws(() => parseLinkToken(JOIN), /not a link token/);
    assert.throws(() => parseToken(JOIN.replace('1.', '2.'), 0), /of a version/);
    assert.throws(() => parseLinkToken(LINK.replace('1.', '2.')), /of a version/);
  });

  it('are called damaged unless they hold a JSON object', () => {
    for (const json of ['null', '[]', '7', '{', '']) {
      assert.throws(() => parseToken(`skein1.${encoded(json)}`, 0), { code: 'malformed-token', message: /damaged/ });
      assert.throws(() => parseLinkToken(`skeinlink1.${encoded(json)}`), { code: 400, message: /damaged/ });
    }
  });

  it('match only their own hash, and expire at their time or without one', () => {
    const format = new TokenFormat('test', (hash) => hash.toString('hex'));
    const stored = [HASH, HASH.slice(1), 'abc', '', undefined];
    assert.deepEqual(
      stored.map((hash) => format.matches('abc', hash)),
      [true, false, false, false, false],
    );
    assert.deepEqual(
      [11, 10, NaN, '11', undefined].map((ms) => hasExpired(ms, 10)),
      [false, true, true, true, true],
    );
  });
});
