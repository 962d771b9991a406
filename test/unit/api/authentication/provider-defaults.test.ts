import assert from 'node:assert/strict';
import { authorizationUrl } from '../../../../src/api/authentication/login.js';
import {
  withProviderDefaults,
  type ConfiguredLogin,
  type ProviderFacts,
} from '../../../../src/api/authentication/provider-defaults.js';

/** The scope, the prompt and the access type that the provider is asked for. */
function asked(issuer: string, facts?: ProviderFacts, given: Partial<ConfiguredLogin> = {}) {
  const settings = withProviderDefaults({ issuer, clientID: 'skein', parameters: {}, ...given }, facts);
  const request = { redirectUri: 'http://127.0.0.1/callback', state: 's', nonce: 'n', challenge: 'c' };
  const { searchParams } = new URL(authorizationUrl('https://id.test/auth', settings, request));
  return ['scope', 'prompt', 'access_type'].map((name) => searchParams.get(name));
}

describe('the default sign-in', () => {
  const [basic, all] = ['openid email profile', 'openid email profile offline_access'];
  const without = { scopesSupported: ['openid', 'email', 'profile'] };

  it('asks for offline_access with consent, unless the provider lists scopes without it', () => {
    assert.deepEqual(asked('https://id.test'), [all, 'consent', null]);
    assert.deepEqual(asked('https://id.test', { scopesSupported: ['offline_access'] }), [all, 'consent', null]);
    assert.deepEqual(asked('https://id.test', without), [basic, 'consent', 'offline']);
    assert.deepEqual(asked('https://accounts.google.com'), [basic, 'consent', 'offline']);
  });

  it('forces no consent at Entra ID', () => {
    assert.deepEqual(asked('https://login.microsoftonline.com/tenant/v2.0'), [all, null, null]);
    assert.deepEqual(asked('https://id.test', { isEntra: true }), [all, null, null]);
  });

  it('gives way to login.yaml', () => {
    assert.deepEqual(asked('https://id.test', without, { scopes: all.split(' ') }), [all, 'consent', null]);
    assert.equal(asked('https://id.test', { isEntra: true }, { parameters: { prompt: 'login' } })[1], 'login');
  });
});
