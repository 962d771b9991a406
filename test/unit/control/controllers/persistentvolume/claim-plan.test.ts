import assert from 'node:assert/strict';
import type { Stored } from '../../../../../src/api/object.js';
import type { PersistentVolume, PersistentVolumeClaim, Pod } from '../../../../../src/api/types/core-v1.js';
import type { StorageClass } from '../../../../../src/api/types/storage-v1.js';
import { planClaim } from '../../../../../src/control/controllers/persistentvolume/claim-plan.js';
import { claim, podWith, refersTo, storageClass, volume } from '../../../api/storage/objects.js';

interface Cluster {
  readonly volumes?: Stored<PersistentVolume>[];
  readonly classes?: StorageClass[];
  readonly standard?: string;
  readonly consumer?: Stored<Pod>;
}

function plan(wanted: PersistentVolumeClaim, { volumes = [], classes = [], standard, consumer }: Cluster = {}): string {
  const step = planClaim(wanted, {
    volumes: () => volumes,
    volume: (name) => volumes.find(({ metadata }) => metadata.name === name),
    storageClass: (name) => classes.find(({ metadata }) => metadata.name === name),
    defaultClass: () => standard,
    consumer: () => consumer,
    anyNode: () => 'any',
  });
  const detail =
    step.type === 'bind'
      ? step.volume.metadata.name
      : step.type === 'select'
        ? step.node
        : step.type === 'classify'
          ? step.className
          : 'said' in step
            ? `${step.said?.type} ${step.said?.reason}: ${step.said?.message}`
            : '';
  return `${step.type} ${detail}`.trim();
}

const DONE = { 'pv.kubernetes.io/bind-completed': 'yes' };
const local = [storageClass('skein-local')];
const ofLocal = { storageClassName: 'skein-local' };

describe('what is done about a claim', () => {
  it('binds it to a volume that is there, though it has a class that makes some', () => {
    const volumes = [volume('v', '1Gi', { storageClassName: 'now' })];
    const classes = [storageClass('now', { volumeBindingMode: 'Immediate' })];
    assert.equal(plan(claim('c', '1Gi', { storageClassName: 'now' }), { volumes, classes }), 'bind v');
  });

  it('says that nothing can come when it has no class and there is no volume', () => {
    const text = 'no persistent volumes available for this claim and no storage class is set';
    assert.equal(plan(claim('c')), `wait Normal FailedBinding: ${text}`);
  });

  it('gives the default class to one that was made before there was any', () => {
    const old = claim('c');
    delete old.spec?.storageClassName;
    assert.equal(plan(old, { standard: 'skein-local' }), 'classify skein-local');
    assert.match(plan(claim('c'), { standard: 'skein-local' }), /FailedBinding/);
  });

  it('lets one wait for its consumer, and for the node of that', () => {
    const waits = (consumer?: Stored<Pod>) =>
      plan(claim('c', '1Gi', ofLocal), { classes: local, ...(consumer ? { consumer } : {}) });
    assert.equal(waits(), 'wait Normal WaitForFirstConsumer: waiting for first consumer to be created before binding');
    assert.equal(
      waits(podWith('web-0', 'c')),
      'wait Normal WaitForPodScheduled: waiting for pod web-0 to be scheduled',
    );
    const placed = podWith('web-0', 'c');
    assert.equal(waits({ ...placed, spec: { containers: [], ...placed.spec, nodeName: 'h2' } }), 'select h2');
  });

  it('has whoever the class names make the volume once the node is known', () => {
    const selected = claim('c', '1Gi', ofLocal, { 'volume.kubernetes.io/selected-node': 'h1' });
    assert.match(plan(selected, { classes: local }), /^provision Normal ExternalProvisioning: .*'volumes\.skein\.dev'/);
  });

  it('chooses a node for volumes that are made at once', () => {
    const classes = [storageClass('now', { volumeBindingMode: 'Immediate' })];
    assert.equal(plan(claim('c', '1Gi', { storageClassName: 'now' }), { classes }), 'select any');
    const foreign = [storageClass('now', { volumeBindingMode: 'Immediate', provisioner: 'example.com/disks' })];
    assert.match(
      plan(claim('c', '1Gi', { storageClassName: 'now' }), { classes: foreign }),
      /^provision .*example\.com/,
    );
  });

  it('names a class that is not there, and one that makes none', () => {
    assert.equal(
      plan(claim('c', '1Gi', { storageClassName: 'gold' })),
      'wait Warning ProvisioningFailed: storageclass.storage.k8s.io "gold" not found',
    );
    const classes = [
      storageClass('by-hand', { provisioner: 'kubernetes.io/no-provisioner', volumeBindingMode: 'Immediate' }),
    ];
    assert.equal(
      plan(claim('c', '1Gi', { storageClassName: 'by-hand' }), { classes }),
      'wait Warning ProvisioningFailed: no volume plugin matched name: kubernetes.io/no-provisioner',
    );
  });

  it('binds one that names a free volume, unless that lacks something', () => {
    const named = claim('c', '2Gi', { volumeName: 'v' });
    assert.equal(plan(named), 'wait');
    assert.equal(plan(named, { volumes: [volume('v', '2Gi')] }), 'bind v');
    const small = 'wait Warning VolumeMismatch: Cannot bind to requested volume "v": requested PV is too small';
    assert.equal(plan(named, { volumes: [volume('v')] }), small);
    const taken = 'wait Warning FailedBinding: volume "v" already bound to a different claim.';
    assert.equal(plan(named, { volumes: [volume('v', '2Gi', refersTo('d'))] }), taken);
  });

  it('calls one lost whose volume is gone or another’s, and completes a binding that was broken off', () => {
    const bound = claim('c', '1Gi', { volumeName: 'v' }, DONE);
    assert.match(plan(bound), /^lost Warning ClaimLost: Bound claim has lost its PersistentVolume/);
    assert.match(plan(claim('c', '1Gi', {}, DONE)), /^lost Warning ClaimLost: .*lost reference/);
    assert.match(plan(bound, { volumes: [volume('v', '1Gi', refersTo('d'))] }), /^lost Warning ClaimMisbound/);
    assert.equal(plan(bound, { volumes: [volume('v')] }), 'bind v');
    assert.equal(plan(bound, { volumes: [volume('v', '1Gi', refersTo('c'))] }), 'bind v');
  });
});
