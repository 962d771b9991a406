import assert from 'node:assert/strict';
import type { Container } from '../../../../src/api/types/core-v1.js';
import { containerResources } from '../../../../src/node/kubelet/container-resources.js';

describe('the OOM score of a burstable container', () => {
  const asking = (name: string, memory: string): Container => ({ name, resources: { requests: { memory } } });
  const sidecar = (name: string, memory: string): Container => ({ ...asking(name, memory), restartPolicy: 'Always' });
  const scores = (containers: Container[], initContainers: Container[] = []) =>
    [...containers, ...initContainers].map(
      (one) => containerResources({ metadata: {}, spec: { containers, initContainers } }, one, 1e9).oomScoreAdj,
    );

  it('is rounded up, and stays between those of the other classes', () => {
    assert.deepEqual(scores([asking('a', '50500k'), asking('b', '1'), asking('c', '1G')]), [950, 999, 3]);
  });

  it("is for a sidecar at most that of the pod's smallest container", () => {
    const init = [sidecar('small', '1M'), sidecar('large', '200M'), asking('once', '1M')];
    assert.deepEqual(scores([asking('a', '50M'), asking('b', '100M')], init), [950, 900, 950, 800, 999]);
  });
});
