import assert from 'node:assert/strict';
import type { Stored } from '../../../../src/api/object.js';
import type { Node, Pod } from '../../../../src/api/types/core-v1.js';
import { podInfoOf } from '../../../../src/control/scheduler/pod-info.js';
import { featureStatus } from '../../../../src/node/kubelet/node-features.js';
import { Cluster } from './decisions.js';
import { node, pod } from './objects.js';
import { stored } from '../../../support/stored.js';

const ALL = {
  userNamespaces: true,
  recursiveReadOnly: true,
  imageVolumes: true,
  strictGroups: true,
  resize: true,
  podLimits: true,
};

function nodeWith(name: string, kubeletVersion: string, features: Partial<typeof ALL>): Stored<Node> {
  const plain = node(name);
  const status = { ...plain.status, ...featureStatus({ ...ALL, ...features }), nodeInfo: { kubeletVersion } };
  return { ...plain, status } as Stored<Node>;
}

describe('the scheduler and the features of nodes', () => {
  const docker = nodeWith('docker', 'v1.36.4+skein', { userNamespaces: false, imageVolumes: false });
  // What a newer release declared is still there after a rollback.
  const old = nodeWith('old', 'v1.32.3+skein', {});
  const cluster = new Cluster(nodeWith('containerd', 'v1.36.4+skein', {}), docker, old);

  it('places a pod only where its settings take effect', () => {
    assert.deepEqual(cluster.fit(pod('p')), ['containerd', 'docker', 'old']);
    assert.deepEqual(cluster.fit(pod('p', {}, { hostUsers: false })), ['containerd']);
    assert.deepEqual(cluster.fit(pod('p', {}, { volumes: [{ name: 'v', image: { reference: 'a' } }] })), [
      'containerd',
    ]);
    assert.deepEqual(cluster.fit(pod('p', {}, { hostnameOverride: 'a' })), ['containerd', 'docker']);
  });

  it('goes by the release of an upstream kubelet for what it does not declare', () => {
    const upstream = new Cluster(
      nodeWith('a', 'v1.34.3', { podLimits: false }),
      nodeWith('b', 'v1.35.0', { imageVolumes: false }),
    );
    assert.deepEqual(upstream.fit(pod('p', {}, { resources: { requests: { cpu: '1m' } } })), ['a', 'b']);
    assert.deepEqual(upstream.fit(pod('p', {}, { volumes: [{ name: 'v', image: { reference: 'a' } }] })), ['b']);
  });

  it('names the setting when no node has it', () => {
    assert.match(
      new Cluster(docker, old).place(pod('p', {}, { hostUsers: false })),
      /2 node\(s\) didn't match Pod's required features \(hostUsers: false\)/,
    );
  });
});

describe('the scheduler and a pod that is being resized', () => {
  function counted(desired: string, actual: string, conditions: object[] = []): number {
    const resized = pod('p', { cpu: desired });
    const { name } = resized.spec!.containers[0]!;
    const status = { conditions, containerStatuses: [{ name, resources: { requests: { cpu: actual } } }] };
    return podInfoOf(stored({ ...resized, metadata: { ...resized.metadata, generation: 3 }, status } as unknown as Pod))
      .requests.cpu;
  }
  const infeasible = (observedGeneration: number) => [
    { type: 'PodResizePending', reason: 'Infeasible', observedGeneration },
  ];

  it('counts the larger of what it has and what it asks for', () => {
    assert.deepEqual([counted('1', '2'), counted('2', '1')], [2000, 2000]);
  });

  it('does not count a request that its node will never grant', () => {
    assert.deepEqual([counted('9', '1', infeasible(3)), counted('9', '1', infeasible(2))], [1000, 9000]);
  });
});
