import assert from 'node:assert/strict';
import type { Manifest } from '../../../../src/api/backups/catalog.js';
import type { StoredObject } from '../../../../src/api/backups/contents.js';
import { planNamespace } from '../../../../src/api/backups/namespace-plan.js';
import { applyMergePatch } from '../../../../src/api/patch/merge.js';
import type { Json } from '../../../e2e/harness/api.js';

function stored(kind: string, name: string, rest: Json, metadata: Json = {}): StoredObject {
  const [group = '', resource = ''] = kind.split('/');
  const object = { apiVersion: 'v1', kind: 'Kind', metadata: { namespace: 'shop', name, ...metadata }, ...rest };
  return { group, resource, object };
}

const plan = (objects: StoredObject[], toNamespace = 'copy'): Json =>
  planNamespace(objects, { volumes: [] } as unknown as Manifest, 'r', { namespace: 'shop', toNamespace });
const mounting = (source: Json, readOnly = false) => ({
  volumes: [{ name: 'v', ...source }],
  containers: [{ name: 'c', volumeMounts: [{ name: 'v', mountPath: '/v', readOnly }] }],
});
const running = (container: Json) => ({ containers: [{ name: 'c', ...container }] });
const deployment = (spec: Json) => stored('apps/deployments', 'web', { spec: { replicas: 3, template: { spec } } });
const AROUND = [
  stored('/services', 'db', { spec: {} }),
  stored('/secrets', 'url', { data: { url: btoa('postgres://app@db.shop:5432/app') } }),
  stored('/configmaps', 'peers', { data: { peers: 'db-0.db.shop.svc.cluster.local' } }),
];

describe('the copy of a namespace', () => {
  it("gives neither `skein rollback` nor `skein start` a way onto the original's path", () => {
    const record = stored('/secrets', 'shop.version.1', {}, { labels: { 'compose.skein.dev/version-of': 'shop' } });
    const spec = { replicas: 0, template: { spec: mounting({ hostPath: { path: '/srv/db' } }) } };
    const stopped = stored('apps/statefulsets', 'db', { spec }, { annotations: { 'compose.skein.dev/stopped': '2' } });
    const { objects, warnings } = plan([record, stopped]);
    assert.deepEqual(
      objects.map(({ object }: Json) => object.metadata),
      [{ namespace: 'copy', name: 'db', annotations: {} }],
    );
    assert.match(warnings.join(), /db is stopped: it shares the path.*"replicas":2/);
    assert.equal(plan([record, stopped], 'shop').objects.length, 2);
  });

  const SHARED: Record<string, Json> = {
    'the path /srv/db': mounting({ hostPath: { path: '/srv/db/' } }),
    'the NFS export nas:/db': mounting({ nfs: { server: 'nas', path: '/db' } }),
    'the iscsi volume v': mounting({ iscsi: { lun: 0 } }),
    'the smb.example volume v': mounting({ csi: { driver: 'smb.example' } }),
    'the path /var/run/docker.sock': mounting({ hostPath: { path: '/var/run/docker.sock' } }, true),
    'the path /dev/ttyUSB0': mounting({ hostPath: { path: '/dev/ttyUSB0' } }, true),
    'the device skein.dev/zigbee': running({ resources: { limits: { 'skein.dev/zigbee': '1' } } }),
    'claims a device': { ...running({}), resourceClaims: [{ name: 'gpu' }] },
    'the port 5432': running({ ports: [{ containerPort: 1, hostPort: 5432 }] }),
    "machine's network": { ...running({}), hostNetwork: true },
    "machine's processes": { ...running({}), hostPID: true },
    privileged: running({ securityContext: { privileged: true } }),
    'cache.shop.svc': running({ args: ['--cache=cache.shop.svc:6379'] }),
    "original's db.shop": running({ envFrom: [{ secretRef: { name: 'url' } }] }),
    'db-0.db.shop.svc.cluster.local': mounting({ configMap: { name: 'peers' } }),
  };
  for (const [what, spec] of Object.entries(SHARED)) {
    it(`stops a workload because of: ${what}`, () => {
      const { objects, warnings } = plan([...AROUND, deployment(spec)]);
      assert.equal(objects.at(-1).object.spec.replicas, 0);
      assert.ok(warnings[0].includes(what), warnings[0]);
      assert.equal(plan([deployment(spec)], 'shop').objects[0].object.spec.replicas, 3);
    });
  }

  it('runs a workload that only reads what is shared, or names something else', () => {
    for (const spec of [
      mounting({ hostPath: { path: '/srv/media' } }, true),
      mounting({ hostPath: { path: '/etc/localtime' } }),
      mounting({ nfs: { server: 'nas', path: '/', readOnly: true } }),
      mounting({ persistentVolumeClaim: { claimName: 'data' } }),
      running({ args: ['db', 'db.shop.example.com', 'my.shop', 'db.shopping.svc'] }),
    ]) {
      const { objects, warnings } = plan([...AROUND, deployment(spec)]);
      assert.deepEqual([objects.at(-1).object.spec.replicas, warnings], [3, []]);
    }
  });

  const template = { spec: { ...mounting({ hostPath: { path: '/srv' } }), nodeSelector: { disk: 'ssd' } } };
  const harmless = { template: { spec: running({}) } };
  const classed = { annotations: { 'kubernetes.io/ingress.class': "it's" } };
  for (const one of [
    stored('apps/statefulsets', 'a', { spec: { replicas: 2, template } }),
    stored('apps/daemonsets', 'a', { spec: { template } }),
    stored('/replicationcontrollers', 'a', { spec: { replicas: 1, template } }),
    stored('/pods', 'a', { spec: { ...template.spec, schedulingGates: [{ name: 'own' }] } }),
    stored('batch/jobs', 'a', { spec: { suspend: false, manualSelector: true, ...harmless } }),
    stored('batch/cronjobs', 'a', { spec: { suspend: false, jobTemplate: { spec: harmless } } }),
    stored('networking.k8s.io/ingresses', 'a', { spec: { ingressClassName: 'skein' } }),
    stored('networking.k8s.io/ingresses', 'annotated', { spec: {} }, classed),
    stored('gateway.networking.k8s.io/gateways', 'a', { spec: { gatewayClassName: 'skein' } }),
    stored('gateway.networking.k8s.io/httproutes', 'a', { spec: { parentRefs: [{ name: 'g', namespace: 'edge' }] } }),
  ]) {
    it(`stops ${one.resource}/${one.object.metadata.name}, and prints the patch that undoes that`, () => {
      const { objects, warnings } = plan([one]);
      assert.notDeepEqual(objects[0].object.spec, one.object.spec);
      const [, patch = ''] = /kubectl -n copy patch \S+ \S+ --type merge -p '(.*)'$/.exec(warnings[0]) ?? [];
      const started: Json = applyMergePatch(objects[0].object, JSON.parse(patch.replaceAll("'\\''", "'")));
      assert.deepEqual(started, { ...one.object, metadata: { ...one.object.metadata, namespace: 'copy' } });
    });
  }

  it('gives a load balancer node ports in place of the addresses of the original', () => {
    const spec = { type: 'LoadBalancer', allocateLoadBalancerNodePorts: false, ports: [{ port: 80 }] };
    const annotations = { 'skein.dev/addresses': '192.0.2.1', 'skein.dev/localhost-ports': 'true', own: 'kept' };
    const { object } = plan([stored('/services', 'web', { spec }, { annotations })]).objects[0];
    assert.deepEqual(object.spec, { type: 'NodePort', ports: [{ port: 80 }] });
    assert.deepEqual(object.metadata.annotations, { own: 'kept' });
  });

  it('leaves out what leads to the same servers or storage, and cannot be stopped', () => {
    const { objects, warnings } = plan([
      stored('/services', 'db', { spec: { type: 'ExternalName', externalName: 'db.example.com' } }),
      stored('/endpoints', 'legacy', { subsets: [] }),
      stored('db.example/clusters', 'on-a-path', { spec: { storage: { hostPath: { path: '/srv' } } } }),
      stored('db.example/clusters', 'follower', { spec: { primary: 'db.shop.svc' } }),
      stored('db.example/clusters', 'own', { spec: { size: 1 } }),
    ]);
    assert.deepEqual([objects.map(({ object }: Json) => object.metadata.name), warnings.length], [['own'], 4]);
  });
});
