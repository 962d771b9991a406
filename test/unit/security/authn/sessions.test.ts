/** Tokens that stand for a user with a certificate. */
import assert from 'node:assert/strict';
import { Authenticator } from '../../../../src/security/authn/authenticator.js';
import { Sessions, SESSION_SECONDS } from '../../../../src/security/authn/sessions.js';
import { ManualClock } from '../../../simulator/manual-clock.js';

const ANN = { commonName: 'ann', organizations: ['team'], fingerprint: 'ab12', peer: 'p1' };

describe('sessions', () => {
  const clock = new ManualClock();
  const revoked = new Set<string>();
  const make = (secret: number) =>
    new Sessions({ clock, clusterSecret: new Uint8Array(32).fill(secret), isRevoked: (peer) => revoked.has(peer) });
  const sessions = make(1);
  const user = (token: string, of = sessions) => new Authenticator([of]).authenticate({ bearerToken: token });

  it('stand for the user of the certificate, at every peer', async () => {
    const { token, expiresMs } = await sessions.issue(ANN);
    const { name, groups } = await user(token, make(1));
    assert.deepEqual([name, groups], ['ann', ['team', 'system:authenticated']]);
    assert.equal(expiresMs - clock.nowMs() <= SESSION_SECONDS * 1000, true);
  });

  it('end: by time, with their peer, and in another cluster', async () => {
    const { token } = await sessions.issue(ANN);
    await assert.rejects(user(token, make(2)), /Unauthorized/);
    revoked.add('p1');
    await assert.rejects(user(token), /Unauthorized/);
    revoked.clear();
    await user(token);
    await clock.advance((SESSION_SECONDS + 120) * 1000);
    await assert.rejects(user(token), /Unauthorized/);
  });

  it('are for the API alone', async () => {
    const { token } = await sessions.issue(ANN);
    const verdict = await new Authenticator([sessions]).review(token, ['somebody-else']);
    assert.equal(verdict.authenticated, false);
  });
});
