import assert from 'node:assert/strict';
import type { Pod } from '../../../../src/api/types/core-v1.js';
import { verifyNonRoot } from '../../../../src/node/kubelet/security.js';
import { idsOf } from '../../../../src/node/runtime/process/supervised-process.js';
import { stored } from '../../../support/stored.js';

describe('runAsNonRoot', () => {
  const spec = { name: 'c', securityContext: { runAsNonRoot: true } };
  const pod = stored({ metadata: { namespace: 'default', name: 'p' }, spec: { containers: [spec] } } as Pod);

  it("refuses every spelling of root in the image's USER", () => {
    for (const user of ['', '0', '00', '0:1', '4294967296']) {
      assert.throws(() => verifyNonRoot(pod, spec, { user }), /image will run as root/, user);
    }
    assert.doesNotThrow(() => verifyNonRoot(pod, spec, { user: '1000:0' }));
  });

  it('refuses a number that is no uid', () => {
    for (const user of ['4294967295', '99999999999999999999']) {
      assert.throws(() => verifyNonRoot(pod, spec, { user }), /cannot verify user is non-root/, user);
    }
  });

  it('holds in the process runtime when the group is a name', () => {
    assert.deepEqual(['1000:staff', '1000:', '1000:7', '1000', '1000x'].map(idsOf), [
      [1000],
      [1000],
      [1000, 7],
      [1000],
      [],
    ]);
  });
});
