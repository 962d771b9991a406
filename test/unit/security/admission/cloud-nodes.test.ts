import assert from 'node:assert/strict';
import { cloudNodes } from '../../../../src/security/admission/cloud-nodes.js';
import { attributes, lookups } from './attributes.js';

const PROVIDER = 'system:serviceaccount:kube-system:provider';
const cloud = { metadata: { name: 'cloud', annotations: { 'skein.dev/cloud-provider': 'external' } } };
const home = { metadata: { name: 'home' } };
const volume = (name: string, copies: string, behind = '') => ({
  metadata: { name, annotations: { 'volumes.skein.dev/copies': copies, 'volumes.skein.dev/behind': behind } },
  spec: { csi: { driver: 'volumes.skein.dev' } },
});

/** The warnings of the deletion; throws if it is refused. */
function remove(node: typeof home, user: string, state: Parameters<typeof lookups>[0] = {}): string[] {
  const warnings: string[] = [];
  const effects = { warn: (text: string) => void warnings.push(text), put: () => {}, annotate: () => {} };
  const request = { operation: 'DELETE', oldObject: node, user: { name: user, groups: [] }, effects } as const;
  cloudNodes.admit?.(attributes('nodes', undefined, request), lookups({ nodes: [cloud, home], ...state }));
  return warnings;
}

describe('deleting a Node in a cluster with a cloud provider', () => {
  it("is refused to automation for a machine that is not the cloud's", () => {
    assert.throws(() => remove(home, PROVIDER), /does not belong to a cloud provider/);
    assert.deepEqual(remove(home, 'admin'), []);
    assert.deepEqual(remove(home, PROVIDER, { nodes: [home] }), []);
  });

  it('is refused to automation while the machine has the only current copy of a volume', () => {
    for (const one of [volume('data', 'cloud'), volume('data', 'cloud,home', 'home')]) {
      assert.throws(() => remove(cloud, PROVIDER, { persistentvolumes: [one] }), /gives up the newest data of data;/);
      assert.deepEqual(remove(cloud, 'admin', { persistentvolumes: [one] }), [
        'deleting this Node gives up the newest data of data',
      ]);
    }
  });

  it('waits until another machine has taken over a replicated volume', () => {
    const writtenBy = (holderIdentity: string) => ({
      persistentvolumes: [volume('data', 'cloud,home')],
      leases: [{ metadata: { namespace: 'kube-system', name: 'volume-data' }, spec: { holderIdentity } }],
    });
    assert.throws(() => remove(cloud, PROVIDER, writtenBy('cloud')), /gives up the newest data/);
    assert.deepEqual(remove(cloud, PROVIDER, writtenBy('home')), []);
  });
});
