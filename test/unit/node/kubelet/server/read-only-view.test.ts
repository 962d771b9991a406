import assert from 'node:assert/strict';
import {
  isLocal,
  publicPod,
  visibilityFor,
  visiblePods,
  visibleSummary,
} from '../../../../../src/node/kubelet/server/read-only-view.js';

describe('the read-only port', () => {
  it('tells other machines nothing that people put secrets into', () => {
    const exec = { exec: { command: ['check', 'SECRET'] } };
    const container = {
      name: 'c',
      image: 'db:1',
      args: ['SECRET'],
      command: ['SECRET'],
      env: [{ name: 'A', value: 'SECRET' }],
    };
    const pod = {
      metadata: { name: 'p', labels: { app: 'db' }, annotations: { note: 'SECRET' } },
      spec: {
        nodeName: 'n',
        containers: [{ ...container, livenessProbe: exec, lifecycle: { preStop: exec } }],
        initContainers: [container],
        ephemeralContainers: [container],
      },
      status: { phase: 'Running' as const },
    };
    const shown = publicPod(pod);
    assert.ok(!JSON.stringify(shown).includes('SECRET'));
    assert.deepEqual(shown, {
      metadata: { name: 'p', labels: { app: 'db' } },
      spec: {
        nodeName: 'n',
        containers: [{ name: 'c', image: 'db:1' }],
        initContainers: [{ name: 'c', image: 'db:1' }],
        ephemeralContainers: [{ name: 'c', image: 'db:1' }],
      },
      status: { phase: 'Running' as const },
    });
  });

  it('shows a pod its own namespace only, and other machines every namespace', () => {
    const at = (namespace: string, podIP: string, phase: 'Running' | 'Succeeded' = 'Running') => ({
      metadata: { namespace, name: podIP },
      status: { podIP, phase },
    });
    const pods = [
      at('old', '10.244.1.2', 'Succeeded'),
      at('a', '10.244.1.2'),
      at('a', '10.244.1.3'),
      at('b', '10.244.1.4'),
    ];
    const summary = { pods: pods.map(({ metadata }) => ({ podRef: metadata })) };
    const shownTo = (remoteAddress: string) => {
      const options = { readOnlyDetails: true, isPodAddress: (address: string) => address.startsWith('10.244.') };
      const visibility = visibilityFor({ remoteAddress, localAddress: '10.0.0.1' }, pods, options);
      const shown = visiblePods(pods, visibility).map(({ metadata }) => metadata);
      assert.deepEqual(visibleSummary(summary, visibility), { pods: shown.map((podRef) => ({ podRef })) });
      return shown.map(({ namespace }) => namespace).join();
    };
    assert.equal(shownTo('10.244.1.2'), 'a,a');
    assert.equal(shownTo('::ffff:10.244.1.4'), 'b');
    assert.equal(shownTo('10.244.2.9'), '');
    assert.equal(shownTo('10.0.0.2'), 'old,a,a,b');
  });

  it('shows the users of its own machine no details unless that is set', () => {
    const socket = { remoteAddress: '127.0.0.1', localAddress: '127.0.0.1' };
    assert.equal(visibilityFor(socket, [], {}).details, false);
    assert.equal(visibilityFor(socket, [], { readOnlyDetails: true }).details, true);
  });

  it('knows its own machine, and pods are not it', () => {
    assert.ok(isLocal({ remoteAddress: '10.0.0.1', localAddress: '10.0.0.1' }));
    assert.ok(isLocal({ remoteAddress: '127.0.0.1', localAddress: '127.0.0.2' }));
    assert.ok(!isLocal({ remoteAddress: '10.0.0.2', localAddress: '10.0.0.1' }));
    assert.ok(!isLocal({ remoteAddress: '10.244.1.2', localAddress: '10.0.0.1' }));
  });
});
