/** Objects that an earlier release stored, and that today's validation would refuse. */
import assert from 'node:assert/strict';
import { isInvalid, isNotFound } from '../../../../src/api/errors.js';
import { DEPLOYMENTS, REPLICASETS } from '../../../../src/api/resource.js';
import type { Deployment } from '../../../../src/api/types/apps-v1.js';
import { setUp } from './setup.js';

const labels = { app: 'web' };
const specWith = (...ips: string[]) => ({
  selector: { matchLabels: labels },
  template: {
    metadata: { labels },
    spec: { containers: [{ name: 'c', image: 'i' }], hostAliases: ips.map((ip) => ({ ip })) },
  },
});
const INVALID = '192.0.2.01';

async function withInvalidDeployment() {
  const { client, store } = await setUp();
  const metadata = { namespace: 'default', name: 'web' };
  const valid = await client.create(DEPLOYMENTS, { metadata, spec: specWith('192.0.2.1') });
  const stored = JSON.parse(JSON.stringify(valid).replace('192.0.2.1', INVALID)) as Deployment;
  store.assign({ group: 'apps', resource: 'deployments', ...metadata }, stored);
  return { client, stored };
}

describe('a stored object that is now invalid', () => {
  it('can be changed in other fields and deleted', async () => {
    const { client, stored } = await withInvalidDeployment();
    const spec = { ...specWith('192.0.2.2', INVALID), replicas: 3 };
    assert.equal((await client.update(DEPLOYMENTS, { ...stored, spec })).spec?.replicas, 3);
    await client.delete(DEPLOYMENTS, 'default', 'web');
    await assert.rejects(client.get(DEPLOYMENTS, 'default', 'web'), isNotFound);
  });

  it('cannot gain another error', async () => {
    const { client, stored } = await withInvalidDeployment();
    const spec = specWith(INVALID, '192.0.2.02');
    await assert.rejects(client.update(DEPLOYMENTS, { ...stored, spec }), isInvalid);
  });

  it('passes its errors, and no others, on to what its controller makes of it', async () => {
    const { client, stored } = await withInvalidDeployment();
    const owner = { apiVersion: 'apps/v1', kind: 'Deployment', name: 'web', uid: stored.metadata.uid ?? '' };
    const create = (name: string, ip: string, controller: boolean) =>
      client.create(REPLICASETS, {
        metadata: { namespace: 'default', name, ownerReferences: [{ ...owner, controller }] },
        spec: specWith(ip),
      });
    await create('inherited', INVALID, true);
    await assert.rejects(create('other', '192.0.2.02', true), isInvalid);
    await assert.rejects(create('uncontrolled', INVALID, false), isInvalid);
  });
});
