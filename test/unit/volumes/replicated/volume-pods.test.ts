import assert from 'node:assert/strict';
import type { Stored } from '../../../../src/api/object.js';
import { STATEFULSETS } from '../../../../src/api/resource.js';
import { COPIES, SKEIN_DRIVER } from '../../../../src/api/storage/claims.js';
import type { Node, PersistentVolume, Pod } from '../../../../src/api/types/core-v1.js';
import { seededRandom } from '../../../../src/base/random.js';
import { VolumePods } from '../../../../src/volumes/replicated/volume-pods.js';
import { ManualClock } from '../../../simulator/manual-clock.js';
import { MemoryClient } from '../../../simulator/memory-client.js';
import { stored } from '../../../support/stored.js';

type Quantities = Record<string, string>;

const volumeOf = (name: string, annotations: Quantities = { [COPIES]: 'a,b' }): PersistentVolume => ({
  metadata: { name, annotations },
  spec: { claimRef: { namespace: 'ns', name }, csi: { driver: SKEIN_DRIVER, volumeHandle: name } },
});
const DATA = volumeOf('data');

const podOf = (requests: Quantities, owner = 'StatefulSet/db', claims = ['data']) => {
  const [kind = '', name = '', hash] = owner.split('/');
  return stored<Pod>({
    metadata: {
      namespace: 'ns',
      name: owner,
      labels: hash ? { 'pod-template-hash': hash } : {},
      ownerReferences: [
        { apiVersion: 'v1', kind, name: hash ? `${name}-${hash}` : name, uid: owner, controller: true },
      ],
    },
    spec: {
      nodeName: 'a',
      containers: [{ name: 'main', resources: { requests } }],
      volumes: claims.map((claimName) => ({ name: claimName, persistentVolumeClaim: { claimName } })),
    },
  });
};

const SMALL: Node = {
  metadata: { name: 'b' },
  status: {
    conditions: [{ type: 'Ready', status: 'True' }],
    capacity: { cpu: '2', memory: '2Gi', 'example.com/gpu': '1' },
    allocatable: { cpu: '2', memory: '1Gi', 'ephemeral-storage': '8Gi', 'example.com/gpu': '0' },
  },
};

const newClient = () => new MemoryClient({ clock: new ManualClock(), random: seededRandom(1) });

function usersOf(pods: Stored<Pod>[], volumes = [DATA], client = newClient()): VolumePods {
  const lister = <T>(all: T[]) => ({ get: () => all[0], list: () => all, byIndex: () => [] });
  return new VolumePods({ client, nodes: lister([SMALL]), volumes: lister(volumes), pods: lister(pods) });
}

describe('the pods of a replicated volume', () => {
  const tooMuch = {
    memory: '1025Mi',
    cpu: '2001m',
    'ephemeral-storage': '9Gi',
    'hugepages-2Mi': '2Mi',
    'a.b/fpga': '1',
  };
  for (const [resource, amount] of Object.entries(tooMuch)) {
    it(`cannot follow to a node with too little ${resource}`, () => {
      const users = usersOf([podOf({ [resource]: amount })]);
      assert.equal(users.obstacle(DATA, SMALL), `node b has too little ${resource} for its requests`);
      assert.equal(users.canMove(DATA), false);
      assert.equal(users.arePinnedTo(DATA, SMALL), false);
    });
  }

  it('can follow to a node that they fill, also while its device plugin restarts', () => {
    const users = usersOf([podOf({ memory: '1Gi', cpu: '2', 'example.com/gpu': '1', 'hugepages-2Mi': '0' })]);
    assert.deepEqual([users.suit(DATA, SMALL), users.canMove(DATA)], [true, true]);
  });

  it('must fit together, except those of a rollout or a Job', () => {
    const suits = (...owners: string[]) =>
      usersOf(owners.map((owner) => podOf({ memory: '600Mi' }, owner))).suit(DATA, SMALL);
    assert.equal(suits('ReplicaSet/web/1', 'ReplicaSet/worker/1'), false);
    assert.equal(suits('ReplicaSet/web/1', 'ReplicaSet/web/2', 'Job/dump'), true);
  });

  it('would return after an eviction only if their template names the node', async () => {
    const client = newClient();
    for (const [name, spec] of Object.entries({ pinned: { nodeName: 'a' }, moved: { nodeName: 'b' }, free: {} })) {
      const template = { metadata: {}, spec: { containers: [], ...spec } };
      client.seed(STATEFULSETS, { metadata: { namespace: 'ns', name }, spec: { selector: {}, template } });
    }
    const returns = (name: string) => usersOf([podOf({}, `StatefulSet/${name}`)], [DATA], client).wouldReturn(DATA);
    assert.deepEqual(await Promise.all(['pinned', 'moved', 'free', 'gone'].map(returns)), [true, false, false, false]);
  });

  it('cannot follow if they have a claim that stays behind', () => {
    const pods = [podOf({}, 'StatefulSet/db', ['data', 'more'])];
    assert.equal(usersOf(pods, [DATA, volumeOf('more', { [COPIES]: 'a' })]).obstacle(DATA, SMALL), undefined);
    assert.equal(usersOf(pods, [DATA, volumeOf('more', {})]).obstacle(DATA, SMALL), 'node b cannot get its claim more');
  });
});
