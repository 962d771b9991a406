import assert from 'node:assert/strict';
import type { Pod } from '../../../../src/api/types/core-v1.js';
import { PodDirectory } from '../../../../src/node/policy/pod-directory.js';
import { stored } from '../../../support/stored.js';

const pod = (uid: string, ...ips: string[]) =>
  stored<Pod>({
    metadata: { name: uid, namespace: 'x', uid },
    spec: { nodeName: 'here', containers: [] },
    status: { phase: 'Running', podIPs: ips.map((ip) => ({ ip })) },
  });

describe('the directory of pods', () => {
  it('keeps the address of a pod that is shown without one, until somebody else has it', () => {
    const directory = new PodDirectory();
    directory.upsert(pod('a', '10.244.0.2'));
    directory.upsert(pod('a'));
    assert.deepEqual(directory.get('a')?.addresses, ['10.244.0.2']);
    directory.upsert(pod('b', '10.244.0.2'));
    assert.deepEqual(directory.get('a')?.addresses, []);
    assert.deepEqual(directory.get('b')?.addresses, ['10.244.0.2']);
  });
});
