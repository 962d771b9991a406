import assert from 'node:assert/strict';
import { sign } from 'node:crypto';
import { isForbidden } from '../../../../src/api/errors.js';
import { FENCED, PERMIT_ANSWER, PERMIT_REQUEST, PERMITS } from '../../../../src/api/federation/fencing.js';
import type { KubeObject } from '../../../../src/api/object.js';
import {
  CONFIGMAPS,
  CSINODES,
  EVENTS,
  LEASES,
  NODES,
  PERSISTENTVOLUMECLAIMS,
  PERSISTENTVOLUMES,
  PODS,
  STORAGECLASSES,
} from '../../../../src/api/resource.js';
import { ANNOTATION, COPIES, DATA_FINALIZER, POOL_BYTES, SKEIN_DRIVER } from '../../../../src/api/storage/claims.js';
import type { PersistentVolume } from '../../../../src/api/types/core-v1.js';
import {
  COPIES_LABEL,
  INGRESS_LABEL,
  isWorkerNode,
  NFS_LABEL,
  WORKER_ID,
  workerIdOf,
  workerUser,
} from '../../../../src/api/workers/nodes.js';
import type { WorkerName } from '../../../../src/api/workers/nodes.js';
import { workerRightFor } from '../../../../src/api/node-calls/routes.js';
import { createEventRecorder, nodeReference } from '../../../../src/client/event-recorder.js';
import { newWorkerKey, publicKeyOf } from '../../../../src/features/workers/machine/identity.js';
import { MEMBERS, RECORD } from '../../../../src/api/storage/lease-notes.js';
import { ensureNodeLease } from '../../../../src/node/kubelet/node-lease.js';
import { heldLease, pointerLease } from '../../../../src/volumes/replicated/lease-plan.js';
import type { CsiDriver } from '../../../../src/volumes/csi/driver-registry.js';
import { publishDrivers } from '../../../../src/volumes/csi/node-object.js';
import { registry } from '../../control/apiserver/setup.js';
import { clusterWithWorkers, mounting, type WorkerCluster } from './setup.js';

describe('a worker', () => {
  let cluster: WorkerCluster;
  beforeEach(async () => {
    cluster = await clusterWithWorkers();
  });

  /** `what` is `resource[.group] [namespace/]name`. */
  function may(worker: WorkerName, verb: string, what: string): boolean {
    const [kind = '', key = ''] = what.split(' ');
    const [resource = '', ...group] = kind.split('.');
    const [namespace = '', name = ''] = key.includes('/') ? key.split('/') : ['', key];
    const about = { group: group.join('.'), version: 'v1', resource, subresource: '', namespace, name };
    return cluster.pipeline.authorizer.authorize({ user: workerUser(worker), verb, ...about }).decision === 'allow';
  }

  function mayTransfer(worker: WorkerName, method: string, path: string): boolean {
    const transfer = workerRightFor(method, path);
    if (!transfer) return false;
    const attributes = { user: workerUser(worker), version: 'v1', subresource: '', namespace: '', ...transfer };
    return cluster.pipeline.authorizer.authorize(attributes).decision === 'allow';
  }

  describe('joins', () => {
    it('with a worker token, as a Node that holds its id', async () => {
      const node = await cluster.client.get(NODES, '', 'w1');
      assert.deepEqual([cluster.w1.status, isWorkerNode(node), workerIdOf(node)], [200, true, cluster.w1.id]);
      assert.equal((await cluster.join('w1', { keyPem: cluster.w1.keyPem })).status, 200);
    });

    it("not with another kind of token, a peer's name or another node's name", async () => {
      assert.equal((await cluster.join('w3', { with: await cluster.newToken({}) })).status, 401);
      assert.equal(
        (await cluster.join('w3', { with: await cluster.newToken({ worker: true, node: 'w4' }) })).status,
        401,
      );
      assert.equal((await cluster.join('peer')).status, 409);
      assert.equal((await cluster.join('w1')).status, 409);
    });

    it('not with a bad key, a protected label or a pod CIDR', async () => {
      const wrong = [
        { publicKey: 'AAAA' },
        { node: { metadata: { name: 'Not a name' } } },
        { node: { metadata: { name: 'w3', labels: { [INGRESS_LABEL]: 'true' } } } },
        { node: { metadata: { name: 'w3' }, spec: { podCIDR: '10.244.0.0/20' } } },
      ];
      for (const fields of wrong)
        assert.equal((await cluster.join('w3', { fields })).status, 400, JSON.stringify(fields));
    });

    it('again with a new key only if its earlier key signs that', async () => {
      const keyPem = newWorkerKey();
      const signedBy = (signer: string) => ({
        previous: {
          publicKey: publicKeyOf(cluster.w1.keyPem).toString('base64'),
          signature: sign('sha256', publicKeyOf(keyPem), signer).toString('base64'),
        },
      });
      assert.equal((await cluster.join('w1', { keyPem, fields: signedBy(keyPem) })).status, 409);
      const again = await cluster.join('w1', { keyPem, fields: signedBy(cluster.w1.keyPem) });
      assert.deepEqual([may(again, 'get', 'nodes w1'), may(cluster.w1, 'get', 'nodes w1')], [true, false]);
    });
  });

  it("reads its pods' Secrets and images, and no others", async () => {
    const { w1, w2 } = cluster;
    const containers = [
      { name: 'c', image: 'nginx' },
      { name: 'd', image: 'skein.internal/default/web:1' },
    ];
    await cluster.runPod('a', 'w1', { containers, ...mounting({ secret: { secretName: 'mine' } }) });
    const rights = (worker: WorkerName) => [
      may(worker, 'get', 'secrets default/mine'),
      may(worker, 'get', 'images.registry.skein.dev default/'),
      mayTransfer(worker, 'GET', '/skein/images/blob?ref=docker.io/library/nginx:latest'),
    ];
    assert.deepEqual(
      [rights(w1), rights(w2)],
      [
        [true, true, true],
        [false, false, false],
      ],
    );
    assert.ok(!may(w1, 'get', 'secrets default/another') && !may(w1, 'list', 'secrets /'));
    assert.ok(
      !may(w1, 'get', 'images.registry.skein.dev other/') && !may(w1, 'create', 'images.registry.skein.dev default/'),
    );
  });

  it("gets no right to another namespace's images from a pod that names one", async () => {
    const containers = ['other', 'kube-public'].map((name) => ({ name, image: `skein.internal/${name}/web:1` }));
    await cluster.runPod('a', 'w1', { containers });
    assert.ok(!may(cluster.w1, 'get', 'images.registry.skein.dev other/'));
    assert.ok(may(cluster.w1, 'get', 'images.registry.skein.dev kube-public/'));
  });

  it('has only these rights to what is not its own', async () => {
    await cluster.runPod('any', 'w2', {}, 'other');
    const verbs = ['get', 'list', 'watch', 'create', 'update', 'patch', 'delete', 'deletecollection'];
    const rights = registry.all().flatMap(({ group, resource, namespaced }) => {
      const kind = group === '' ? resource : `${resource}.${group}`;
      const allowed = verbs.filter((verb) => may(cluster.w1, verb, `${kind} ${namespaced ? 'other' : ''}/any`));
      return allowed.length > 0 ? [`${resource}: ${allowed.join(' ')}`] : [];
    });
    assert.deepEqual(rights.toSorted(), [
      'csidrivers: get list',
      'csinodes: create',
      'endpoints: get',
      'events: create update patch',
      'events: create update patch',
      'leases: create',
      'localsubjectaccessreviews: create',
      'persistentvolumes: create',
      'resourceslices: create',
      'runtimeclasses: get list',
      'services: get list',
      'subjectaccessreviews: create',
      'tokenreviews: create',
    ]);
  });

  it('has no way to outlive its removal', async () => {
    const { w1, client } = cluster;
    assert.ok(may(w1, 'list', 'services /') && !may(w1, 'watch', 'services /'));
    assert.ok(!may(w1, 'create', 'certificatesigningrequests.certificates.k8s.io '));
    await client.delete(NODES, '', 'w1');
    assert.ok(!may(w1, 'list', 'services /') && !may(w1, 'create', 'nodes '));
    await assert.rejects(cluster.as(w1).create(NODES, { metadata: { name: 'w1' } }), isForbidden);
  });

  it('changes on its Node nothing that others trust', async () => {
    const patch = (change: object) => cluster.as(cluster.w1).patch(NODES, '', 'w1', 'merge', change);
    await patch({ metadata: { labels: { disk: 'ssd' } } });
    await patch({ metadata: { annotations: { 'skein.dev/maintenance': 'shutdown until 2030-01-01T00:00:00Z' } } });
    const changes = [
      { metadata: { labels: { [INGRESS_LABEL]: 'true' } } },
      { metadata: { labels: { 'skein.dev/kubelet': null } } },
      { metadata: { labels: { 'kubernetes.io/hostname': 'w2' } } },
      { metadata: { annotations: { [WORKER_ID]: 'w0' } } },
      { metadata: { annotations: { 'skein.dev/cloud-provider': 'external' } } },
      { metadata: { finalizers: ['example.com/stay'] } },
      { metadata: { annotations: { 'skein.dev/holds-volumes': 'true' } } },
      { spec: { unschedulable: true } },
      { metadata: { annotations: { 'skein.dev/maintenance': 'reboot until 2030-01-01T00:00:00Z' } } },
      { metadata: { labels: Object.fromEntries(Array.from({ length: 1_001 }, (_, i) => [`l${i}`, ''])) } },
    ];
    for (const change of changes) await assert.rejects(patch(change), isForbidden, JSON.stringify(change));
  });

  it("cannot give its pod an address of another node's pods", async () => {
    await cluster.runPod('a', 'w1');
    const report = (ip: string) =>
      cluster
        .as(cluster.w1)
        .patch(PODS, 'default', 'a', 'merge', { status: { podIP: ip, podIPs: [{ ip }] } }, { subresource: 'status' });
    await assert.rejects(report('10.244.2.5'), isForbidden);
    await report('10.244.1.5');
  });

  it('asks for permits in its own Lease, and can neither answer nor fence a namespace', async () => {
    const own = cluster.as(cluster.w1);
    const request = { labels: { [PERMITS]: '' }, annotations: { [PERMIT_REQUEST]: '{}' } };
    const create = (name: string, metadata: object) =>
      own.create(LEASES, {
        metadata: { namespace: 'kube-system', name, ...metadata },
        spec: { holderIdentity: 'w1' },
      });
    await assert.rejects(create('fence-w2', request), isForbidden);
    await assert.rejects(create('fence-w1', { labels: { [FENCED]: 'default' } }), isForbidden);
    await create('fence-w1', request);
    const answer = { metadata: { annotations: { [PERMIT_ANSWER]: '{}' } } };
    await assert.rejects(own.patch(LEASES, 'kube-system', 'fence-w1', 'merge', answer), isForbidden);
    const mayPatch = (name: string) => may(cluster.w1, 'patch', `leases.coordination.k8s.io kube-system/${name}`);
    assert.deepEqual(['fence-w1', 'fence-w2', 'protection-default'].map(mayPatch), [true, false, false]);
  });

  describe('with a claim assigned to it', () => {
    let volume: PersistentVolume;
    let name: string;
    beforeEach(async () => {
      await cluster.create(STORAGECLASSES, 'own', { provisioner: SKEIN_DRIVER });
      const { metadata } = await cluster.create(PERSISTENTVOLUMECLAIMS, 'data', {
        metadata: { namespace: 'default', name: 'data', annotations: { [ANNOTATION.selectedNode]: 'w1' } },
        spec: { storageClassName: 'own', accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Mi' } } },
      });
      name = `pvc-${metadata.uid}`;
      volume = {
        metadata: { name, annotations: { [COPIES]: 'w1' }, finalizers: [DATA_FINALIZER] },
        spec: {
          capacity: { storage: '1Mi' },
          accessModes: ['ReadWriteOnce'],
          storageClassName: 'own',
          claimRef: { namespace: 'default', name: 'data', uid: metadata.uid ?? '' },
          csi: { driver: SKEIN_DRIVER, volumeHandle: name },
        },
      };
    });

    it('creates that volume and no other', async () => {
      const own = cluster.as(cluster.w1);
      const csi = { driver: SKEIN_DRIVER, volumeHandle: name };
      const wrong = [
        { ...csi, volumeHandle: 'pvc-of-another' },
        { ...csi, nodePublishSecretRef: { namespace: 'kube-system', name: 'any' } },
      ];
      for (const one of wrong) {
        await assert.rejects(
          own.create(PERSISTENTVOLUMES, { ...volume, spec: { ...volume.spec, csi: one } }),
          isForbidden,
        );
      }
      const labeled = { ...volume, metadata: { ...volume.metadata, labels: { tier: 'gold' } } };
      await assert.rejects(own.create(PERSISTENTVOLUMES, labeled), isForbidden);
      await assert.rejects(cluster.as(cluster.w2).create(PERSISTENTVOLUMES, volume), isForbidden);
      await own.create(PERSISTENTVOLUMES, volume);
      await own.patch(PERSISTENTVOLUMES, '', name, 'merge', { metadata: { annotations: { [COPIES]: 'peer,w1' } } });
      const rebound = { spec: { claimRef: { namespace: 'other' } } };
      await assert.rejects(own.patch(PERSISTENTVOLUMES, '', name, 'merge', rebound), isForbidden);
      await assert.rejects(own.delete(PERSISTENTVOLUMES, '', name), isForbidden);
    });

    it('hands it back with the size of its pool', async () => {
      const annotations = { [ANNOTATION.selectedNode]: null, [POOL_BYTES]: '1000' };
      await cluster
        .as(cluster.w1)
        .patch(PERSISTENTVOLUMECLAIMS, 'default', 'data', 'merge', { metadata: { annotations } });
    });

    it('adds no annotation, finalizer or owner to any of its objects, and writes no other kind', async () => {
      const own = cluster.as(cluster.w1);
      await cluster.runPod('a', 'w1');
      await own.create(PERSISTENTVOLUMES, volume);
      await ensureNodeLease(own, cluster.clock, await cluster.client.get(NODES, '', 'w1'));
      await publishDrivers(own, 'w1', [{ name: 'a.b', nodeId: '1', topology: {}, maxVolumes: 0 } as CsiDriver]);
      for (const lease of [`volume-${name}`, 'fence-w1'])
        await own.create(LEASES, { metadata: { namespace: 'kube-system', name: lease } });
      const objects = [
        [NODES, '', 'w1', ''],
        [NODES, '', 'w1', 'status'],
        [PODS, 'default', 'a', 'status'],
        [PERSISTENTVOLUMES, '', name, ''],
        [PERSISTENTVOLUMECLAIMS, 'default', 'data', 'status'],
        [CSINODES, '', 'w1', ''],
        [LEASES, 'kube-node-lease', 'w1', ''],
        [LEASES, 'kube-system', 'fence-w1', ''],
        [LEASES, 'kube-system', `volume-${name}`, ''],
      ] as const;
      const changes = [
        { annotations: { 'skein.dev/partition': 'replicate' } },
        { annotations: { 'example.com/new': '' } },
        { finalizers: ['example.com/stay'] },
        { ownerReferences: [{ apiVersion: 'apps/v1', kind: 'Deployment', name: 'd', uid: 'd', controller: true }] },
      ];
      for (const [kind, namespace, key, subresource] of objects) {
        const read = async () => (await cluster.client.get<KubeObject>(kind, namespace, key)).metadata;
        const before = await read();
        // The API ignores some changes of metadata through `status`.
        for (const metadata of changes)
          await own
            .patch<KubeObject>(kind, namespace, key, 'merge', { metadata }, { subresource })
            .catch((error: unknown) => assert.ok(isForbidden(error), String(error)));
        assert.deepEqual(await read(), before);
      }
      await assert.rejects(own.create(CONFIGMAPS, { metadata: { namespace: 'default', name: 'c' } }), isForbidden);
    });

    it("writes Events about its own Node, pods and claims, and changes nobody else's", async () => {
      const [own, other] = [cluster.as(cluster.w1), cluster.as(cluster.w2)];
      await cluster.runPod('a', 'w1');
      await own.create(PERSISTENTVOLUMES, volume);
      const bound = { metadata: { annotations: { [ANNOTATION.bindCompleted]: 'yes' } }, spec: { volumeName: name } };
      await cluster.client.patch(PERSISTENTVOLUMECLAIMS, 'default', 'data', 'merge', bound);
      const about = (kind: string, subject: string, reason = 'VolumeFailedOver') => ({
        metadata: { namespace: 'default', name: subject },
        involvedObject: { kind, name: subject, ...(kind === 'Node' ? {} : { namespace: 'default' }) },
        reason,
      });
      for (const event of [about('Node', 'w1'), about('Pod', 'a'), about('PersistentVolumeClaim', 'data')]) {
        await assert.rejects(other.create(EVENTS, event), /its own Node, pods and volumes/);
        await assert.rejects(own.create(EVENTS, { ...event, source: { host: 'peer' } }), /whose source it is/);
        await own.create(EVENTS, event);
        const patch = (client: typeof own, change: object) =>
          client.patch(EVENTS, 'default', event.metadata.name, 'merge', change);
        await patch(own, { count: 2, message: 'again' });
        await assert.rejects(patch(other, { message: 'all is well' }), /whose source it is/);
        await assert.rejects(patch(own, { involvedObject: { name: 'w2' } }), /may not change involvedObject/);
      }
      for (const event of [about('Protection', 'p', 'FailedOver'), about('Service', 's', 'Quarantined')])
        await assert.rejects(own.create(EVENTS, event), isForbidden);
      const newApi = { ...EVENTS, group: 'events.k8s.io' };
      await assert.rejects(other.patch(newApi, 'default', 'w1', 'merge', { deprecatedCount: 2 }), isForbidden);
      const recorder = createEventRecorder({ ...cluster, client: other }, { component: 'kubelet', host: 'w2' });
      for (const _ of [1, 2]) {
        recorder.event(nodeReference('w2'), 'Warning', 'Recorded', 'twice');
        await recorder.flush();
      }
      const { items } = await cluster.client.list(EVENTS);
      assert.equal(items.find(({ reason }) => reason === 'Recorded')?.count, 2);
    });

    it('makes it no larger than the claim asks', async () => {
      const own = cluster.as(cluster.w1);
      const capacity = { storage: '2Mi' };
      await assert.rejects(
        own.create(PERSISTENTVOLUMES, { ...volume, spec: { ...volume.spec, capacity } }),
        isForbidden,
      );
      await own.create(PERSISTENTVOLUMES, volume);
      const grow = (storage: string) =>
        own.patch(PERSISTENTVOLUMES, '', name, 'merge', { spec: { capacity: { storage } } });
      await assert.rejects(grow('2Mi'), /larger than its claim asks/);
      const { client } = cluster;
      await client.patch(STORAGECLASSES, '', 'own', 'merge', { allowVolumeExpansion: true });
      const patchClaim = (change: object, options = {}) =>
        client.patch(PERSISTENTVOLUMECLAIMS, 'default', 'data', 'merge', change, options);
      await patchClaim({ spec: { volumeName: name } });
      await patchClaim({ status: { phase: 'Bound' } }, { subresource: 'status' });
      await patchClaim({ spec: { resources: { requests: capacity } } });
      await assert.rejects(grow('3Mi'), isForbidden);
      await grow('2Mi');
    });

    it('shows it and its Lease to another worker only if that keeps copies', async () => {
      await cluster.as(cluster.w1).create(PERSISTENTVOLUMES, volume);
      const verbsFor = (lease: string) =>
        ['get', 'update', 'patch'].filter((verb) => may(cluster.w2, verb, `leases.coordination.k8s.io ${lease}`));
      const leases = [`kube-system/volume-${name}`, 'kube-system/volume-other', `default/volume-${name}`];
      assert.deepEqual(leases.map(verbsFor), [[], [], []]);
      assert.ok(!may(cluster.w2, 'get', `persistentvolumes ${name}`));
      await cluster.client.patch(NODES, '', 'w2', 'merge', { metadata: { labels: { [COPIES_LABEL]: 'true' } } });
      assert.ok(
        may(cluster.w2, 'get', `persistentvolumes ${name}`) && !may(cluster.w2, 'get', 'persistentvolumes other'),
      );
      assert.deepEqual(leases.map(verbsFor), [['get'], [], []]);
    });

    it('mounts it over NFS only with the label, and while one of its pods uses it', async () => {
      const { w1, w2 } = cluster;
      await cluster.as(w1).create(PERSISTENTVOLUMES, volume);
      const { namespace = '', name: claimName = '' } = volume.spec?.claimRef ?? {};
      await cluster.client.patch(PERSISTENTVOLUMECLAIMS, namespace, claimName, 'merge', { spec: { volumeName: name } });
      const rights = () => ['', '/connection'].map((rest) => mayTransfer(w2, 'POST', `/skein/v1/nfs/${name}${rest}`));
      const label = (value: string | null) =>
        cluster.client.patch(NODES, '', 'w2', 'merge', { metadata: { labels: { [NFS_LABEL]: value } } });
      await label('true');
      assert.deepEqual(rights(), [false, false]);
      await cluster.runPod('reader', 'w2', mounting({ persistentVolumeClaim: { claimName } }));
      assert.deepEqual(rights(), [true, true]);
      assert.ok(!mayTransfer(w2, 'POST', '/skein/v1/nfs/pvc-of-another'));
      await label(null);
      assert.deepEqual(rights(), [false, false]);
    });

    it('writes the Leases of its group, but gains none by naming it', async () => {
      const { w1, client } = cluster;
      await cluster.as(w1).create(PERSISTENTVOLUMES, volume);
      const lease = (of: string, annotations: Record<string, string>) => ({
        metadata: { namespace: 'kube-system', name: `volume-${of}`, annotations },
      });
      const patch = (of: string, metadata: object, as: Pick<typeof client, 'patch'> = cluster.as(w1)) =>
        as.patch(LEASES, 'kube-system', `volume-${of}`, 'merge', { metadata });
      const rights = () =>
        ['a', 'z'].map((of) => may(w1, 'update', `leases.coordination.k8s.io kube-system/volume-${of}`));
      for (const other of ['a', 'z']) await client.create(LEASES, lease(other, {}));
      await cluster.as(w1).create(LEASES, lease(name, { [RECORD]: 'a', [MEMBERS]: 'z=' }));
      assert.deepEqual(rights(), [false, false]);
      await patch('a', { annotations: { [MEMBERS]: `${name}=` } }, client);
      assert.deepEqual(rights(), [true, false]);
      const own = await client.get(LEASES, 'kube-system', `volume-${name}`);
      const terms = { node: 'w1', instance: 'boot', renewTime: '2026-01-01T00:00:00.000000Z', term: 1, lineage: [] };
      const standby = heldLease(own, { ...terms, least: undefined, isUnfenced: false, records: ['a'], owners: [] });
      await cluster.as(w1).update(LEASES, pointerLease(await cluster.as(w1).update(LEASES, standby), 'a'));
      const owner = { apiVersion: 'v1', kind: 'PersistentVolume', name, uid: 'uid' };
      await patch('a', { ownerReferences: [owner] });
      for (const more of [{ name: 'z' }, { controller: true }, { blockOwnerDeletion: true }])
        await assert.rejects(patch('a', { ownerReferences: [{ ...owner, ...more }] }), isForbidden);
    });

    it('takes its lease and sends its copies, which another worker cannot', async () => {
      const { w1, w2 } = cluster;
      await cluster.as(w1).create(PERSISTENTVOLUMES, volume);
      const take = (worker: WorkerName, lease = `volume-${name}`) =>
        cluster.as(worker).create(LEASES, {
          metadata: { namespace: 'kube-system', name: lease },
          spec: { holderIdentity: worker.name },
        });
      await assert.rejects(take(w2), isForbidden);
      await assert.rejects(take(w1, 'skein-scheduler'), isForbidden);
      await take(w1);
      const fence = { metadata: { labels: { [FENCED]: 'default' } } };
      await assert.rejects(cluster.as(w1).patch(LEASES, 'kube-system', `volume-${name}`, 'merge', fence), isForbidden);
      const note = (annotations: object) =>
        cluster.as(w1).patch(LEASES, 'kube-system', `volume-${name}`, 'merge', { metadata: { annotations } });
      const report = ({ name: node }: WorkerName) =>
        cluster.as(w1).patch(PERSISTENTVOLUMES, '', name, 'merge', {
          metadata: { annotations: { 'volumes.skein.dev/holders': `${node}/Damaged/` } },
        });
      await report(w1);
      await assert.rejects(report(w2), isForbidden);
      await note({ 'volumes.skein.dev/least-snapshot': '1.1' });
      await assert.rejects(note({ 'skein.dev/partition': 'replicate' }), isForbidden);
      const rights = (worker: WorkerName) => [
        may(worker, 'update', `leases.coordination.k8s.io kube-system/volume-${name}`),
        may(worker, 'patch', `persistentvolumes ${name}`),
        mayTransfer(worker, 'PUT', `/skein/v1/volumes/${name}/1.1`),
        mayTransfer(worker, 'GET', `/skein/v1/volumes/${name}/1.1`),
      ];
      assert.deepEqual([rights(w1), rights(w2)], [Array(4).fill(true), Array(4).fill(false)]);
      for (const path of ['/pods', '/logs/', `/skein/v1/volume-archives/${name}`, '/exec/default/a/c']) {
        assert.ok(!mayTransfer(w1, 'GET', path), path);
      }
    });
  });
});
