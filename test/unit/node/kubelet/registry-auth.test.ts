import assert from 'node:assert/strict';
import { registryAuths } from '../../../../src/node/kubelet/registry-auth.js';

const secret = (...keys: string[]) => {
  const auths = Object.fromEntries(keys.map((key) => [key, { username: key, password: 'x' }]));
  return { metadata: {}, data: { '.dockerconfigjson': Buffer.from(JSON.stringify({ auths })).toString('base64') } };
};
const found = (reference: string, ...keys: string[]) =>
  registryAuths([secret(...keys)], reference).map(({ username }) => username);

describe('credentials of registries', () => {
  it('are all that match, the most specific path first', () => {
    const keys = ['gitlab.example', 'https://gitlab.example/team/app', 'gitlab.example/team', 'gitlab.example/other'];
    assert.deepEqual(found('gitlab.example/team/app/web:1', ...keys), [keys[1], keys[2], keys[0]]);
    assert.deepEqual(found('gitlab.example:5000/team/app', ...keys), []);
    assert.deepEqual(found('gitlab.example/v1/x', 'https://gitlab.example/v2/'), ['https://gitlab.example/v2/']);
  });

  it('match parts of a host by wildcards, never several at once', () => {
    assert.deepEqual(found('me.azurecr.io/web', '*.azurecr.io', '*.io', 'm?.azurecr.io'), [
      'm?.azurecr.io',
      '*.azurecr.io',
    ]);
    assert.deepEqual(found('a.b.azurecr.io/web', '*.azurecr.io'), []);
  });

  it('match many wildcards without backtracking', () => {
    const image = `${'a'.repeat(60)}.example/app`;
    assert.deepEqual(found(image, `${'*a'.repeat(30)}b.example`), []);
    assert.equal(found(image, `${'*a'.repeat(30)}*.example`).length, 1);
  });

  it('know Docker Hub by its older names', () => {
    const hub = 'https://index.docker.io/v1/';
    assert.deepEqual(found('busybox', hub, 'quay.io'), [hub]);
    assert.deepEqual(found('me/web:1', hub, 'docker.io/me'), ['docker.io/me']);
  });

  it('count what cannot be read as none', () => {
    assert.deepEqual(registryAuths([{ metadata: {}, data: { '.dockerconfigjson': 'e30=' } }], 'busybox'), []);
    for (const json of ['null', '{"busybox":null}', '{"docker.io":{"auth":1}}']) {
      const data = { '.dockercfg': Buffer.from(json).toString('base64') };
      assert.deepEqual(registryAuths([{ metadata: {}, data }], 'busybox'), []);
    }
    assert.deepEqual(registryAuths([{ metadata: {}, data: { '.dockercfg': '!' } }], 'busybox'), []);
  });
});
