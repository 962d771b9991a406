import assert from 'node:assert/strict';
import type { Node } from '../../../../src/api/types/core-v1.js';
import { upstreamKubelets } from '../../../../src/security/admission/upstream-kubelets.js';
import { attributes, lookups } from './attributes.js';

const KUBELET = { name: 'system:node:n', groups: ['system:nodes', 'system:authenticated'] };
const LABEL = { 'skein.dev/kubelet': 'upstream' };
const node = (metadata: Node['metadata'] = {}, spec: Node['spec'] = {}): Node => ({
  metadata: { name: 'n', labels: LABEL, ...metadata },
  spec,
});

function write(next: Node, oldObject?: Node, subresource = '', user = KUBELET): Node {
  const update = oldObject ? ({ operation: 'UPDATE', oldObject } as const) : {};
  const request = attributes('nodes', next, { user, subresource, ...update });
  if (upstreamKubelets.handles(request)) upstreamKubelets.admit?.(request, lookups({}));
  return next;
}

describe('the Node of an upstream kubelet', () => {
  it('is labeled when it registers', () => {
    assert.deepEqual(write(node({ labels: { pool: 'web' } })).metadata.labels, { ...LABEL, pool: 'web' });
  });

  it("takes none of skein's labels and annotations from its kubelet", () => {
    for (const metadata of [
      { labels: { 'skein.dev/kubelet': 'other' } },
      { annotations: { 'skein.dev/cloud-provider': 'external' } },
      { annotations: { 'skein.dev/internal-ips': '192.168.1.1' } },
      { annotations: { 'volumes.skein.dev/any': '' } },
    ]) {
      assert.throws(() => write(node(metadata)), /not allowed to modify .*skein.dev/);
      for (const subresource of ['', 'status'])
        assert.throws(() => write(node(metadata), node(), subresource), /not allowed to modify .*skein.dev/);
    }
    assert.throws(() => write(node({ labels: {} }), node()), /modify skein.dev\/kubelet/);
  });

  it('takes no pod range from its kubelet', () => {
    for (const spec of [{ podCIDR: '10.244.0.0/24' }, { podCIDRs: ['10.244.0.0/24'] }])
      for (const old of [undefined, node()]) assert.throws(() => write(node({}, spec), old), /spec.podCIDR/);
  });

  it('keeps what others have set, and lets an administrator change it', () => {
    const [annotations, spec] = [{ 'skein.dev/holds-volumes': '' }, { podCIDR: '10.244.3.0/24' }];
    const next = node({ annotations: { ...annotations, 'csi.volume.kubernetes.io/nodeid': '{}' } }, spec);
    assert.doesNotThrow(() => write(next, node({ annotations }, spec)));
    assert.doesNotThrow(() => write(next, node(), '', { name: 'admin', groups: [] }));
  });
});
