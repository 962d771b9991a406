/** Decisions of the dashboard that need no page. */
import assert from 'node:assert/strict';
import { spansOf } from '../../../src/ui/model/ansi.js';
import { changesBetween } from '../../../src/ui/model/cluster-changes.js';
import { clusterState, type Status } from '../../../src/ui/model/cluster-state.js';
import { fieldPatch, fieldValue } from '../../../src/ui/model/field-patch.js';
import { matches } from '../../../src/ui/model/filter.js';
import { podState } from '../../../src/ui/model/pod-state.js';
import { bytesText } from '../../../src/base/bytes-text.js';
import { cpuOf, cpuText } from '../../../src/ui/model/quantities.js';
import { durationText, localTime, withLocalTimes } from '../../../src/ui/model/time.js';
import { homeOf } from '../../../src/ui/model/token.js';
import { claimsFullness } from '../../../src/api/summaries/volume-use.js';
import { volumesOf } from '../../../src/ui/model/volumes.js';
import { placeIn } from '../../../src/ui/model/kinds.js';

describe('the dashboard', () => {
  it('keeps the time in a command as it has to be typed', () => {
    const time = '2030-01-02T03:04:05Z';
    assert.equal(
      withLocalTimes(`Took ${time}; skein rewind --to ${time}`),
      `Took ${localTime(time)}; skein rewind --to ${time}`,
    );
  });

  it('finds the kind and namespace in the path of an object, and the value of a field', () => {
    const paths = [
      '/api/v1/namespaces/shop',
      '/api/v1/namespaces/shop/pods/web',
      '/apis/apps/v1/namespaces/shop/deployments/web',
    ];
    assert.deepEqual(paths.map(placeIn), [
      { group: '', resource: 'namespaces', namespace: '' },
      { group: '', resource: 'pods', namespace: 'shop' },
      { group: 'apps', resource: 'deployments', namespace: 'shop' },
    ]);
    const pod = { spec: { containers: [{ name: 'app', image: 'web:1' }] } };
    const fields = ['spec.containers[name=app].image', 'spec.containers[name=gone].image', 'spec.constructor'];
    assert.deepEqual(
      fields.map((field) => fieldValue(pod, field)),
      ['web:1', undefined, undefined],
    );
  });

  it('tells where volumes come from, and how full claims are', () => {
    const spec = {
      volumes: [
        { name: 'data', persistentVolumeClaim: { claimName: 'ledger' } },
        { name: 'kube-api-access-x2f', projected: {} },
      ],
      containers: [{ name: 'c', volumeMounts: [{ name: 'data', mountPath: '/data' }] }],
    };
    assert.deepEqual(volumesOf({ metadata: {}, spec }), [
      { name: 'data', text: 'claim', source: { kind: 'PersistentVolumeClaim', name: 'ledger' }, paths: ['/data'] },
    ]);
    const line = (which: string, namespace: string, value: number) =>
      `kubelet_volume_stats_${which}_bytes{namespace="${namespace}",persistentvolumeclaim="ledger"} ${value}\n`;
    const metrics = line('used', 'shop', 3) + line('capacity', 'shop', 5e7) + line('used', 'other', 9);
    assert.deepEqual(
      [...claimsFullness(metrics)],
      [
        ['shop/ledger', { usedBytes: 3, capacityBytes: 5e7 }],
        ['other/ledger', { usedBytes: 9, capacityBytes: 0 }],
      ],
    );
  });

  it('knows the namespace of a ServiceAccount by its token', () => {
    const token = (sub: string) => `e30.${Buffer.from(JSON.stringify({ sub })).toString('base64url')}.x`;
    assert.equal(homeOf(token('system:serviceaccount:shop:viewer')), 'shop');
    assert.equal(homeOf(token('admin')), undefined);
    assert.equal(homeOf('abc'), undefined);
  });

  it('names pods’ states as kubectl does', () => {
    const status = (state: object, ready = false) => ({
      name: 'c',
      image: '',
      imageID: '',
      ready,
      restartCount: 2,
      state,
    });
    const text = (pod: object) => podState({ metadata: {}, spec: { containers: [{ name: 'c' }] }, ...pod }).text;
    assert.equal(text({ status: { phase: 'Running', containerStatuses: [status({ running: {} }, true)] } }), 'Running');
    assert.equal(
      text({
        status: {
          phase: 'Succeeded',
          containerStatuses: [status({ terminated: { exitCode: 0, reason: 'Completed' } })],
        },
      }),
      'Completed',
    );
    assert.equal(
      text({
        status: { phase: 'Pending', initContainerStatuses: [status({ running: {} })] },
        spec: { initContainers: [{ name: 'c' }], containers: [] },
      }),
      'Init:0/1',
    );
    assert.equal(
      text({ metadata: { deletionTimestamp: '2026-01-31T12:00:00Z' }, status: { phase: 'Running' } }),
      'Terminating',
    );
  });

  it('finds objects by words and labels', () => {
    const object = { metadata: { name: 'web-1', namespace: 'shop', labels: { app: 'web' } } };
    assert(matches('WEB shop', object));
    assert(matches('app=web', object));
    assert(!matches('app=we', object));
    assert(matches('h2', object, ['h2']));
  });

  it('reads and writes quantities and durations', () => {
    assert.deepEqual([cpuOf('250m'), cpuOf('2'), cpuOf('1500000n')], [0.25, 2, 0.0015]);
    assert.deepEqual(
      [cpuText(0.25), cpuText(2.5), bytesText(1536), bytesText(64 * 2 ** 20)],
      ['250m', '2.5', '1.5 KiB', '64 MiB'],
    );
    assert.deepEqual(
      [45, 192, 5 * 3600, 2 * 86_400 + 4 * 3600].map((seconds) => durationText(seconds * 1000)),
      ['45s', '3m12s', '5h', '2d4h'],
    );
  });

  it('keeps colours of logs and drops what else is for terminals', () => {
    assert.deepEqual(spansOf('\u001b[1;31mfailed\u001b[0m\u001b[2K <b>'), [
      { text: 'failed', colour: 1, bold: true },
      { text: ' <b>' },
    ]);
  });

  it('takes a dropped value back where conflicts say it was', () => {
    const live = { spec: { template: { spec: { containers: [{ name: 'log' }, { name: 'app', image: 'a:1' }] } } } };
    assert.deepEqual(fieldPatch(live, 'spec.template.spec.containers[name=app].image', 'a:2'), [
      { op: 'add', path: '/spec/template/spec/containers/1/image', value: 'a:2' },
    ]);
    assert.deepEqual(fieldPatch({ metadata: {} }, 'metadata.annotations[shop.dev/owner]', 'ann'), [
      { op: 'add', path: '/metadata/annotations', value: {} },
      { op: 'add', path: '/metadata/annotations/shop.dev~1owner', value: 'ann' },
    ]);
    assert.equal(fieldPatch(live, 'spec.template.spec.containers[name=gone].image', 'x'), undefined);
  });
});

describe('the state of a cluster', () => {
  const peers = ['h1', 'h2', 'h3'].map((name) => ({ id: name, name, liveness: 'alive', sinceMs: 0 }));
  const status = (self: string, n: number, members: readonly string[], leader = members[0] ?? ''): Status => ({
    self: { id: self, name: self },
    leader,
    view: { epoch: { n, leader }, members, roles: { scheduler: { holder: leader, epoch: n } } },
    majority: { held: members.length > 1 },
    revision: 1,
    peers,
  });

  it('is whole, loses a peer, splits, and is one again', () => {
    const whole = clusterState([status('h1', 1, ['h1', 'h2', 'h3'])]);
    const lost = clusterState([status('h1', 2, ['h1', 'h2'])]);
    const split = clusterState([status('h1', 2, ['h1', 'h2']), status('h2', 2, ['h1', 'h2']), status('h3', 3, ['h3'])]);
    assert.deepEqual([whole.parts.length, whole.missing.length], [1, 0]);
    assert.deepEqual(
      lost.missing.map(({ name }) => name),
      ['h3'],
    );
    assert.deepEqual(
      split.parts.map(({ members }) => members),
      [['h1', 'h2'], ['h3']],
    );
    assert.deepEqual(changesBetween(whole, lost), ['h3 is unreachable']);
    assert.deepEqual(changesBetween(lost, split), ['The cluster is in 2 parts: h1, h2 | h3', 'h3 is back']);
    assert.deepEqual(changesBetween(split, whole), ['The partitions have reconnected and merged']);
  });

  it('does not take what a peer has not heard yet for a split', () => {
    const { parts } = clusterState([status('h2', 2, ['h2', 'h3']), status('h3', 1, ['h1', 'h2', 'h3'])]);
    assert.deepEqual(
      parts.map(({ members }) => members),
      [['h2', 'h3']],
    );
  });
});
