import assert from 'node:assert/strict';
import { FILLED_VOLUMES } from '../../../../src/api/skein/docker-annotations.js';
import type { Volume } from '../../../../src/api/types/core-v1.js';
import { containerConfig } from '../../../../src/node/kubelet/container-config.js';
import { objectSource } from '../../../../src/volumes/mounts/object-source.js';
import type { MountedVolume } from '../../../../src/volumes/mounts/pod-volumes.js';
import { harness } from '../../control/controllers/harness.js';
import { stored } from '../../../support/stored.js';

async function isFilled(source: Omit<Volume, 'name'>, mounted: Partial<MountedVolume> = {}): Promise<boolean> {
  const spec = { name: 'c', image: 'web:1', volumeMounts: [{ name: 'data', mountPath: '/data' }] };
  const { mounts } = await containerConfig({
    pod: stored({
      metadata: { namespace: 'n', name: 'p', uid: 'u', annotations: { [FILLED_VOLUMES]: 'data' } },
      spec: { containers: [spec], volumes: [{ name: 'data', ...source }] },
    }),
    start: { type: 'start', spec, kind: 'app', attempt: 0, backoffMs: 0, sandboxId: 's' },
    image: { id: 'sha256:1', user: '', tags: [], digests: [], sizeBytes: 1 },
    volumes: new Map([['data', { path: '/volume', readOnly: false, ...mounted }]]),
    objects: objectSource(harness().client),
    facts: { nodeName: 'a', hostIps: [], podIps: [], allocatable: {} },
    files: { write: () => Promise.resolve('/message'), subPath: () => assert.fail('there is no subPath') },
    hostsPath: undefined,
    memoryCapacityBytes: 2 ** 30,
    seccompDirectories: [],
  });
  return mounts.some(({ fromImage }) => fromImage);
}

describe('volumes that a pod wants filled from its image', () => {
  const claim = { persistentVolumeClaim: { claimName: 'data' } };

  it('are claims and emptyDir volumes on disk', async () => {
    assert.equal(await isFilled(claim), true);
    assert.equal(await isFilled({ emptyDir: {} }), true);
  });

  it("are never the machine's paths, memory, or read-only", async () => {
    assert.equal(await isFilled({ hostPath: { path: '/volume' } }), false);
    assert.equal(await isFilled(claim, { isUnmanaged: true }), false);
    assert.equal(await isFilled({ emptyDir: { medium: 'Memory' } }), false);
    assert.equal(await isFilled(claim, { readOnly: true }), false);
  });
});
