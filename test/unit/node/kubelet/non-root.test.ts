import assert from 'node:assert/strict';
import type { Pod } from '../../../../src/api/types/core-v1.js';
import { verifyNonRoot } from '../../../../src/node/kubelet/security.js';

describe('runAsNonRoot', () => {
  const spec = { name: 'c', securityContext: { runAsNonRoot: true } };
  const pod = { metadata: { name: 'p' }, spec: { containers: [spec] } } as Pod;

  it("refuses every spelling of root in the image's USER", () => {
    for (const user of ['', '0', '00', '0:1', '4294967296']) {
      assert.throws(() => verifyNonRoot(pod, spec, { user }), /image will run as root/, user);
    }
    assert.doesNotThrow(() => verifyNonRoot(pod, spec, { user: '1000:0' }));
  });
});
