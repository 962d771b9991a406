import assert from 'node:assert/strict';
import { FAULTS_UNKNOWN_TO_PREVIOUS } from '../../../../src/api/previous-release.js';
import { salvageNote } from '../../../../src/api/skein/salvage.js';
import { answerProblems } from '../../../../src/admin/problems-endpoint.js';
import { peerProblems } from '../../../../src/api/problems/peer.js';
import { allRules } from '../../../../src/api/problems/rules.js';
import type { Target } from '../../../../src/control/apiserver/http/access.js';
import { worldWith } from './world.js';

const NOW = Date.parse('2026-01-31T12:00:00Z');
const [OLD, NEW] = ['v1.36.4+skein', 'v1.36.4+skein.0.3.0'];

const node = (name: string, kubeletVersion: string, ...faults: string[]) => ({
  metadata: { name },
  status: {
    nodeInfo: { kubeletVersion },
    conditions: ['Ready', ...faults.map((fault) => `skein.dev/${fault}`)].map((type) => ({ type, status: 'True' })),
  },
});
const found = (objects: Parameters<typeof worldWith>[0]) => allRules()(worldWith(objects, NOW));

const clash = (namespace: string) => ({
  services: [
    { metadata: { namespace, name: 'web', uid: namespace }, spec: { type: 'LoadBalancer', ports: [{ port: 80 }] } },
  ],
  events: [
    {
      metadata: { namespace },
      type: 'Warning',
      involvedObject: { namespace, uid: namespace },
      reason: 'AddressNotAssigned',
      message: 'taken',
    },
  ],
});

describe('the list of problems', () => {
  it('names the init container that made a pod fail, and not the sidecar that was stopped for it', () => {
    const ended = (name: string, exitCode: number) => ({ name, state: { terminated: { exitCode } } });
    const pod = {
      metadata: { namespace: 'shop', name: 'web' },
      spec: {
        initContainers: [{ name: 'proxy', restartPolicy: 'Always' }, { name: 'migrate' }],
        containers: [{ name: 'web' }],
      },
      status: { phase: 'Failed', initContainerStatuses: [ended('proxy', 137), ended('migrate', 3)] },
    };
    const [{ cause, log } = {}] = found({ pods: [pod] });
    assert.deepEqual([cause, log?.container], ['Its init container migrate exited with code 3.', 'migrate']);
  });

  it('names the releases of a half-finished upgrade, and ignores upstream kubelets', () => {
    const nodes = [node('a', NEW), node('k', 'v1.34.0')];
    assert.deepEqual(found({ nodes }), []);
    assert.equal(found({ nodes: [...nodes, node('b', OLD)] })[0]?.cause, 'It runs 0.3.0 on a; unnumbered on b.');
  });

  it('lowers a failover to a warning after an hour or when its machine is back, and says how to dismiss it', () => {
    const notice = (minutes: number, name: string, nodes: object[]) => {
      const event = {
        metadata: { namespace: 'shop', name },
        type: 'Warning',
        involvedObject: { kind: 'PersistentVolumeClaim', namespace: 'shop', name: 'data' },
        reason: 'VolumeFailedOver',
        message: 'when it is back',
        lastTimestamp: new Date(NOW - minutes * 60_000).toISOString(),
      };
      return found({ nodes, events: [event] }).find(({ rule }) => rule === 'VolumeFailedOver') ?? assert.fail();
    };
    const [up, down] = [[node('a', NEW)], [{ metadata: { name: 'a' } }]];
    assert.deepEqual([notice(59, 'e', up).severity, notice(61, 'e', up).severity], ['critical', 'warning']);
    assert.equal(notice(61, 'e', down).cause, 'when it is back');
    assert.match(notice(61, 'e', up).cause, /they are in the volume trash/);
    const lastTransitionTime = new Date(NOW - 60_000).toISOString();
    const back = [
      { metadata: { name: 'a' }, status: { conditions: [{ type: 'Ready', status: 'True', lastTransitionTime }] } },
    ];
    assert.deepEqual([notice(0, 'e', back).severity, notice(2, 'e', back).severity], ['critical', 'warning']);
    assert.match(notice(2, 'e', back).cause, /they are in the volume trash/);
    assert.match(notice(1, 'data.1', up).remedy, /`kubectl -n shop delete event data\.1`/);
    assert.doesNotMatch(notice(1, 'a;b', up).remedy, /kubectl/);
  });

  it('explains a pressure by its shortage', () => {
    const problems = (lastHeartbeatTime: string) => {
      const conditions = [
        { type: 'Ready', status: 'True', lastHeartbeatTime: 'now' },
        { type: 'DiskPressure', status: 'True', message: 'kubelet has disk pressure' },
        { type: 'skein.dev/ShortOfInodes', status: 'True', message: 'Pod a/b', lastHeartbeatTime },
        { type: 'skein.dev/ShortOfCPU', status: 'True', message: 'Pod a/c', lastHeartbeatTime },
      ];
      const nodes = [{ metadata: { name: 'a' }, status: { nodeInfo: { kubeletVersion: NEW }, conditions } }];
      return found({ nodes }).map(({ rule, cause }) => `${rule}: ${cause}`);
    };
    assert.deepEqual(problems('now'), ['NodeDiskPressure: Pod a/b', 'NodeShortOfCPU: Pod a/c']);
  });

  it('leaves out a fault that a node does not know after a rollback', () => {
    const rules = (lastHeartbeatTime: string) => {
      const conditions = [
        { type: 'Ready', status: 'True', lastHeartbeatTime: 'now' },
        ...FAULTS_UNKNOWN_TO_PREVIOUS.map((fault) => ({
          type: `skein.dev/${fault}`,
          status: 'True',
          lastHeartbeatTime,
        })),
      ];
      return found({ nodes: [{ metadata: { name: 'a' }, status: { conditions } }] }).map(({ rule }) => rule);
    };
    assert.deepEqual(rules('now').toSorted(), FAULTS_UNKNOWN_TO_PREVIOUS.map((fault) => `Node${fault}`).toSorted());
    assert.deepEqual(rules('earlier'), []);
  });

  it('asks for a confirmation after a salvage', () => {
    assert.match(found({ configmaps: [salvageNote('uid', '')] })[0]?.remedy ?? '', /skein store confirm/);
  });

  it('advises --force only without a majority', () => {
    const forces = (held: boolean) =>
      allRules()({
        ...worldWith({}, NOW),
        missing: [{ name: 'b' }],
        majority: { held, present: 1, registered: 2 },
      }).map(({ remedy }) => remedy.includes('skein peer remove --force'));
    assert.deepEqual([forces(true), forces(false)], [[false], [true, true]]);
  });

  it("advises to finish a peer's removal, and no --force for a node that has no vote", () => {
    const nodes = ['gone', 'edge'].map((name) => ({
      metadata: { name },
      status: { conditions: [{ type: 'Ready', status: 'Unknown' }] },
    }));
    const majority = { held: false, present: 1, registered: 2 };
    const all = allRules()({ ...worldWith({ nodes }, NOW), removed: ['gone'], majority });
    const remedyOf = (name: string) => all.find(({ about }) => about.name === name)?.remedy ?? '';
    assert.match(remedyOf('gone'), /^Finish the removal: `skein peer remove gone`/);
    assert.equal(remedyOf('edge'), 'Bring it back. Gone for good: `skein peer remove edge`.');
  });

  it('advises another port for a port clash, and addresses only where there are pools', () => {
    assert.equal(found(clash('shop'))[0]?.remedy, 'Publish another port, or remove what uses this one.');
    const configmaps = [{ metadata: { name: 'skein-address-pools' } }];
    assert.match(found({ ...clash('shop'), configmaps })[0]?.remedy ?? '', /^Add addresses to a pool/);
  });

  it('shows users only what they could read otherwise', () => {
    const all = [
      ...peerProblems([{ SafeMode: ['peer a'], repeated: ['for older clients'] }]),
      ...found({ nodes: [node('a', NEW, 'DNSUnavailable')], ...clash('shop') }),
      ...found(clash('bank')),
    ];
    const shown = (rights: readonly string[], query = '') => {
      const isAllowed = (target: Target | string) =>
        rights.includes(typeof target === 'string' ? target : `${target.path.resource}/${target.path.namespace}`);
      const { items, omitted } = answerProblems(all, { url: new URL(`https://peer/${query}`), isAllowed });
      assert.equal(omitted, 0);
      return items.map(({ about, message = '' }) => `${about.kind} ${about.namespace} ${message}`.trim());
    };
    assert.deepEqual(shown([]), []);
    assert.deepEqual(shown(['nodes/']), ['Node']);
    assert.deepEqual(shown(['/skein/v1/status']), ['Cluster', 'Node']);
    assert.deepEqual(shown(['services/shop', 'pods/bank']), ['Service shop']);
    assert.deepEqual(shown(['services/shop', 'events/shop']), ['Service shop taken']);
    assert.deepEqual(shown(['services/shop', 'services/bank'], '?namespace=bank'), ['Service bank']);
  });
});
