import assert from 'node:assert/strict';
import { bootstrapSecret } from '../../../src/api/bootstrap-token.js';
import type { Secret } from '../../../src/api/types/core-v1.js';
import { bootstrapTokenAuthenticator } from '../../../src/security/authn/bootstrap-tokens.js';
import { hashSecret, tokenFromSecret, tokenToSecret } from '../../../src/security/ca/token.js';
import { ManualClock } from '../../simulator/manual-clock.js';

const [ID, SECRET] = ['abcdef', '0123456789abcdef'];

describe('bootstrap tokens', () => {
  const clock = new ManualClock();
  const valid = bootstrapSecret(ID, SECRET, clock.nowMs() + 60_000);
  const changed = (key: string, text: string) => ({
    ...valid,
    data: { ...valid.data, [key]: Buffer.from(text).toString('base64') },
  });
  const userOf = async (secret: Secret, token = `${ID}.${SECRET}`) =>
    (await bootstrapTokenAuthenticator({ clock, get: () => secret }).authenticate(token))?.user;

  it('stand for a bootstrapper', async () => {
    assert.deepEqual(await userOf(valid), {
      name: 'system:bootstrap:abcdef',
      groups: ['system:bootstrappers', 'system:bootstrappers:kubeadm:default-node-token'],
    });
  });

  it('are refused when wrong, expired, not for authentication, or with a group of others', async () => {
    assert.equal(await userOf(valid, `${ID}.fedcba9876543210`), undefined);
    assert.equal(await userOf(bootstrapSecret(ID, SECRET, clock.nowMs() - 1_000)), undefined);
    assert.equal(await userOf(changed('expiration', 'soon')), undefined);
    assert.equal(await userOf(changed('usage-bootstrap-authentication', 'false')), undefined);
    assert.equal(await userOf(changed('auth-extra-groups', 'system:masters')), undefined);
    assert.equal(await userOf({ ...valid, type: 'Opaque' }), undefined);
  });

  it("are not peers' join tokens, and the other way round", async () => {
    assert.equal(tokenFromSecret(valid), undefined);
    const ofPeer = tokenToSecret({
      id: ID,
      secretHash: hashSecret(SECRET),
      expiresMs: clock.nowMs() + 60_000,
    }) as Secret;
    assert.equal(await userOf(ofPeer), undefined);
    assert.equal(await userOf(ofPeer, `${ID}.${hashSecret(SECRET)}`), undefined);
  });
});
