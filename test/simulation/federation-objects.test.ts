/** What travels with a protected namespace, what a standby refuses, and what it says beforehand; on whole simulated agents. */
import assert from 'node:assert/strict';
import { CONTENT_HASH, contentHash } from '../../src/api/skein/definition-content.js';
import { PROTECTIONS, SERVING, STANDBY_FOR, type Protection } from '../../src/api/federation/protection.js';
import type { KubeObject } from '../../src/api/object.js';
import * as kinds from '../../src/api/resource.js';
import type { ResourceRef } from '../../src/api/resource.js';
import { CLUSTERROLES, RESOURCEQUOTAS, ROLEBINDINGS } from '../../src/features/federation/protection/objects/kinds.js';
import { OBJECTS_METHOD, REPORT_METHOD } from '../../src/features/federation/protection/messages.js';
import { bundleOf } from '../../src/features/federation/protection/objects/bundle.js';
import type { SimSite } from '../simulator/sim-federation.js';
import { deployment, object, SHOP, SHOP_OBJECTS, template, within, World } from './federation/world.js';

const SMALL = { a: 1, b: 1 };
const RBAC = 'rbac.authorization.k8s.io';
const WIDGETS: ResourceRef = {
  group: 'example.com',
  version: 'v1',
  resource: 'widgets',
  kind: 'Widget',
  namespaced: true,
};
const definition = (plural: string, kind: string, scope = 'Namespaced'): KubeObject => ({
  apiVersion: 'apiextensions.k8s.io/v1',
  kind: 'CustomResourceDefinition',
  metadata: { name: `${plural}.example.com` },
  spec: {
    group: 'example.com',
    scope,
    names: { plural, kind },
    versions: [
      {
        name: 'v1',
        served: true,
        storage: true,
        schema: { openAPIV3Schema: { type: 'object', 'x-kubernetes-preserve-unknown-fields': true } },
      },
    ],
  },
});
const binding = (name: string, role: string, subject: object) =>
  object(name, { roleRef: { apiGroup: RBAC, kind: 'ClusterRole', name: role }, subjects: [subject] });
const ROBOT = { kind: 'ServiceAccount', name: 'robot', namespace: SHOP };
const job = (name: string, script: string) =>
  object(name, { spec: { template: template(name, { command: ['sh', '-c', script] }, { restartPolicy: 'Never' }) } });
const patchSpec = (world: World, site: SimSite, spec: object) =>
  world.write(site, (client) => client.patch(PROTECTIONS, '', SHOP, 'merge', { spec }));
const says = (world: World, site: SimSite, text: RegExp) =>
  world.until(String(text), () => text.test(world.message(site)));

describe('the objects of a protected namespace', function () {
  this.timeout(300_000);

  it('move there and back, without what belongs to one cluster, and the overrides stay in the standby', () =>
    within(new World(11, SMALL), async (world) => {
      const { a, b } = world;
      const one = <T extends KubeObject>(site: SimSite, kind: ResourceRef<T>, name: string) =>
        world.list<T>(site, kind).find(({ metadata }) => metadata.name === name) as T;
      const backend = { service: { name: 'web', port: { number: 80 } } };
      const overrides = { replicas: { 'deployment/web': 1 }, hosts: { 'shop.example.com': 'standby.example.com' } };
      await world.open({ overrides }, [
        ...SHOP_OBJECTS,
        [kinds.CUSTOMRESOURCEDEFINITIONS, definition('widgets', 'Widget')],
        [kinds.SERVICEACCOUNTS, object('robot', {})],
        [ROLEBINDINGS, binding('robot-views', 'view', ROBOT)],
        [ROLEBINDINGS, binding('alice-edits', 'edit', { apiGroup: RBAC, kind: 'User', name: 'alice' })],
        [
          kinds.SERVICES,
          object('outside', { spec: { selector: { app: 'web' }, ports: [{ port: 81 }], externalIPs: ['192.0.2.7'] } }),
        ],
        [
          kinds.INGRESSES,
          object('web', {
            spec: {
              rules: [{ host: 'shop.example.com', http: { paths: [{ path: '/', pathType: 'Prefix', backend }] } }],
            },
          }),
        ],
        [kinds.JOBS, job('migration', 'exit 0')],
        [kinds.JOBS, job('import', 'sleep 100000')],
        [kinds.PODS, object('bare', { spec: template('bare').spec })],
        [kinds.CONFIGMAPS, object('site', {}, { labels: { 'federation.skein.dev/local': 'true' } })],
      ]);
      const widget = object(
        'gear',
        { apiVersion: 'example.com/v1', kind: 'Widget', spec: { teeth: 12 } },
        { finalizers: ['example.com/cleanup'] },
      );
      const { metadata } = await world.write(a, (client) => client.create(WIDGETS, widget));
      const owner = { apiVersion: 'example.com/v1', kind: 'Widget', name: 'gear', uid: metadata.uid, controller: true };
      await world.write(a, (client) =>
        client.create(kinds.SECRETS, object('generated', { data: { key: 'a2V5' } }, { ownerReferences: [owner] })),
      );
      await world.write(a, (client) =>
        client.create<KubeObject>(kinds.DEPLOYMENTS, {
          ...deployment('made', 0),
          metadata: { namespace: SHOP, name: 'made', ownerReferences: [owner] },
        } as KubeObject),
      );
      const installed = one(a, kinds.CUSTOMRESOURCEDEFINITIONS, 'protections.federation.skein.dev');
      assert.equal(
        installed.metadata.annotations?.[CONTENT_HASH],
        contentHash(installed.spec.versions),
        'a newer build may update it',
      );
      await says(world, a, /skein protect shop --accept-crd widgets\.example\.com/);
      await patchSpec(world, b, { acceptedKinds: ['widgets.example.com'] });
      await world.settleAt(a);
      assert.deepEqual(world.protection(a)?.status?.leftBehind, [
        'rolebinding/alice-edits has subjects other than ServiceAccounts of this namespace',
      ]);
      assert.ok(
        !world.names(b, kinds.CUSTOMRESOURCEDEFINITIONS).includes('widgets.example.com'),
        'a definition is dormant too',
      );

      await world.request(a, { to: 'Peer' });
      await world.settleAt(b);
      assert.equal(world.message(b, SERVING), 'this cluster is the home');
      assert.deepEqual(world.names(b, kinds.JOBS), ['import']);
      assert.deepEqual(world.names(b, kinds.DEPLOYMENTS), ['web']);
      assert.deepEqual(world.names(b, ROLEBINDINGS), ['robot-views']);
      assert.deepEqual(world.names(b, kinds.CONFIGMAPS), ['kube-root-ca.crt']);
      assert.ok(world.running(b).includes('bare'));
      assert.equal(one(b, kinds.DEPLOYMENTS, 'web').spec?.replicas, 1);
      assert.equal(one(b, kinds.INGRESSES, 'web').spec?.rules?.[0]?.host, 'standby.example.com');
      assert.equal(one(b, kinds.SERVICES, 'outside').spec?.externalIPs, undefined);
      assert.equal(
        one(b, kinds.SECRETS, 'generated').metadata.ownerReferences?.[0]?.uid,
        one(b, WIDGETS, 'gear').metadata.uid,
      );
      assert.deepEqual(
        [world.names(a, WIDGETS), world.names(a, kinds.JOBS), world.names(a, ROLEBINDINGS)],
        [[], ['migration'], ['alice-edits']],
      );

      await world.write(b, (client) => client.delete(kinds.SECRETS, SHOP, 'password'));
      await world.write(b, (client) =>
        client.patch(kinds.SECRETS, SHOP, 'generated', 'merge', { data: { key: 'bmV3' } }),
      );
      await world.request(b, { to: 'Peer' });
      await world.settleAt(a);
      const web = one(a, kinds.DEPLOYMENTS, 'web');
      assert.equal(web.spec?.replicas, 2);
      assert.deepEqual(Object.keys(web.metadata.annotations ?? {}), ['deployment.kubernetes.io/revision']);
      assert.equal(one(a, kinds.INGRESSES, 'web').spec?.rules?.[0]?.host, 'shop.example.com');
      assert.deepEqual(one(a, kinds.SERVICES, 'outside').spec?.externalIPs, ['192.0.2.7']);
      assert.deepEqual(
        world.list(a, kinds.SECRETS).map(({ data }) => data),
        [{ key: 'bmV3' }],
      );
      assert.deepEqual(one(a, WIDGETS, 'gear').spec, { teeth: 12 });
      assert.deepEqual(world.names(a, kinds.CONFIGMAPS), ['kube-root-ca.crt', 'site']);
    }));

  it('are checked against the standby beforehand, and one that is refused there is not lost', () =>
    within(new World(12, SMALL), async (world) => {
      const { a, b } = world;
      await world.open();
      await world.settleAt(a);
      const lacks = async (site: SimSite, kind: ResourceRef, added: KubeObject, text: RegExp) => {
        await world.write(site, (client) => client.create(kind, added));
        await says(world, a, text);
        await world.write(site, (client) => client.delete(kind, SHOP, added.metadata.name ?? ''));
      };
      const big = deployment('big', 3, { resources: { requests: { memory: '3Gi' } } });
      await lacks(a, kinds.DEPLOYMENTS, big, /^no capacity for 1 of 3 pods of deployment\/big: insufficient memory$/);
      await lacks(a, kinds.DEPLOYMENTS, deployment('other', 1, { image: 'other:1' }), /^image other:1 is missing$/);
      await lacks(
        a,
        kinds.DEPLOYMENTS,
        deployment('root', 1, {}, { hostPID: true }),
        /^pods of deployment\/root would be refused: violates PodSecurity "baseline/,
      );
      await lacks(
        b,
        RESOURCEQUOTAS,
        object('small', { spec: { hard: { pods: '2' } } }),
        /^quota small allows 2 of pods, and 3 are needed$/,
      );
      const claim = {
        storageClassName: 'fast',
        accessModes: ['ReadWriteOnce'],
        resources: { requests: { storage: '1Gi' } },
      };
      await lacks(a, kinds.PERSISTENTVOLUMECLAIMS, object('cache', { spec: claim }), /StorageClass fast is missing/);
      const annotations = { 'skein.dev/aliases': 'traefik' };
      const aliased = { metadata: { name: 'aliased', annotations }, spec: { controller: 'skein.dev/ingress' } };
      await world.write(b, (client) => client.create(kinds.INGRESSCLASSES, aliased));
      const defaultBackend = { service: { name: 'web', port: { number: 80 } } };
      const ingress = (name: string) => object(name, { spec: { ingressClassName: name, defaultBackend } });
      await world.write(a, (client) => client.create<KubeObject>(kinds.INGRESSES, ingress('traefik')));
      await lacks(a, kinds.INGRESSES, ingress('other'), /^IngressClass other is missing$/);

      await world.write(b, (client) =>
        client.create<KubeObject>(RESOURCEQUOTAS, object('none', { spec: { hard: { secrets: '0' } } })),
      );
      await says(world, a, /^secret\/password would be refused: .*exceeded quota/);
      await world.request(a, { to: 'Peer' });
      await world.until(
        'the rest runs',
        () => world.running(b).length === 3 && /cannot create secret\/password/.test(world.message(b, SERVING)),
      );
      await world.request(b, { to: 'Peer' });
      await world.until('it is back', () => world.running(a).length === 3);
      assert.deepEqual(world.names(a, kinds.SECRETS), ['password']);
    }));

  it('do not enter an existing namespace, or one that is not accepted, until an administrator says so', () =>
    within(new World(13, SMALL), async (world) => {
      const { a, b, internet } = world;
      internet.grants.set('b>a', []);
      await world.open();
      await says(world, a, /does not accept the namespace: run "skein link share a shop" there/);
      await world.write(b, (client) => client.create(kinds.NAMESPACES, { metadata: { name: SHOP } }));
      internet.grants.clear();
      // A real link tells its listeners of new grants.
      b.sim.peers[0]?.crash();
      await world.powerOn(b);
      await says(world, a, /has a namespace of this name/);
      await world.clock.run(15_000);
      assert.equal(world.protection(b), undefined);
      await world.write(b, (client) =>
        client.patch(kinds.NAMESPACES, '', SHOP, 'merge', { metadata: { annotations: { [STANDBY_FOR]: 'a' } } }),
      );
      await world.settleAt(a);
      await assert.rejects(patchSpec(world, a, { mode: 'Exclusive' }), /mode cannot be changed/);
    }));

  it('are given only to the standby, and only while the namespace is offered', () =>
    within(new World(14, { ...SMALL, c: 1 }), async (world) => {
      await world.open();
      await world.settleAt(world.a);
      const body = { namespace: SHOP, id: (world.protection(world.a) as Protection).metadata.uid, part: 0 };
      const ask = (from: string) =>
        world.a.sim.until(
          world.internet.processes.get(`${from}/p0`)?.get('a')?.request(OBJECTS_METHOD, body) as Promise<unknown>,
        );
      assert.equal(((await ask('b')) as { parts: number }).parts, 1);
      await assert.rejects(ask('c'), /there is no such protection/);
      world.internet.grants.set('a>b', []);
      await assert.rejects(ask('b'), /does not offer the namespace/);
    }));

  it('give a hostile home nothing outside the namespace', () =>
    within(new World(15, SMALL), async (world) => {
      const { a, b } = world;
      await world.open();
      await world.settleAt(a);
      await patchSpec(world, b, { acceptedKinds: ['gadgets.example.com'] });
      const as = (apiVersion: string, kind: string, one: KubeObject) => ({ ...one, apiVersion, kind });
      const rbac = (kind: string, one: KubeObject) => as(`${RBAC}/v1`, kind, one);
      const everything = { rules: [{ apiGroups: ['*'], resources: ['*'], verbs: ['*'] }] };
      const bundle = bundleOf([
        as('v1', 'ConfigMap', object('planted', {}, { namespace: 'kube-system', finalizers: ['example.com/forever'] })),
        as('v1', 'Namespace', {
          metadata: { name: SHOP, labels: { 'pod-security.kubernetes.io/enforce': 'privileged' } },
        }),
        as('v1', 'PersistentVolume', { metadata: { name: 'host' }, spec: { hostPath: { path: '/' } } }),
        as(
          'v1',
          'PersistentVolumeClaim',
          object('theirs', {
            spec: { volumeName: 'pv-1', accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } },
          }),
        ),
        as('v1', 'Pod', object('root', { spec: template('root', {}, { hostPID: true }).spec })),
        as('v1', 'Pod', object('broken', { spec: { containers: 7 } })),
        as('v1', 'ConfigMap', object('owned', {}, { ownerReferences: [null] })),
        as('v1', 'Secret', object('token', { type: 'kubernetes.io/service-account-token' })),
        as('coordination.k8s.io/v1', 'Lease', object('protection-shop', {}, { namespace: 'kube-system' })),
        rbac('ClusterRole', object('planted', everything)),
        rbac('Role', object('all', everything)),
        rbac('RoleBinding', binding('boss', 'cluster-admin', ROBOT)),
        rbac(
          'RoleBinding',
          binding('everybody', 'view', { apiGroup: RBAC, kind: 'Group', name: 'system:unauthenticated' }),
        ),
        definition('widgets', 'Widget'),
        definition('gadgets', 'Gadget', 'Cluster'),
      ]);
      const { handlers } = world.internet.processes.get('a/p0') ?? assert.fail();
      handlers.set(REPORT_METHOD, () => ({
        epoch: 1,
        phase: 'Active',
        current: true,
        digest: bundle.digest,
        claims: [],
      }));
      handlers.set(OBJECTS_METHOD, () => ({ digest: bundle.digest, parts: 1, data: bundle.parts()[0] }));
      const outside = () =>
        [kinds.NAMESPACES, kinds.PERSISTENTVOLUMES, kinds.CUSTOMRESOURCEDEFINITIONS, CLUSTERROLES].map((kind) =>
          world.list(b, kind).map(({ metadata }) => [metadata.name, metadata.labels]),
        );
      const before = outside();
      await says(world, b, /widgets\.example\.com: its kind is not accepted/);
      handlers.set(REPORT_METHOD, () => ({ epoch: 2, phase: 'Dormant', current: true, released: true }));
      await world.until('the start', () => world.protection(b)?.status?.phase === 'Active');
      assert.deepEqual(outside(), before);
      assert.ok(!world.list(b, kinds.CONFIGMAPS, 'kube-system').some(({ metadata }) => metadata.name === 'planted'));
      assert.deepEqual(world.names(b, kinds.CONFIGMAPS), ['kube-root-ca.crt', 'owned', 'planted']);
      assert.ok(world.list(b, kinds.CONFIGMAPS).every(({ metadata }) => !metadata.finalizers));
      assert.deepEqual(
        [kinds.PODS, kinds.SECRETS, ROLEBINDINGS].flatMap((kind) => world.names(b, kind)),
        [],
      );
      assert.deepEqual(
        world.list(b, kinds.PERSISTENTVOLUMECLAIMS).map(({ spec }) => (spec as { volumeName?: string }).volumeName),
        [undefined],
      );
    }));
});
