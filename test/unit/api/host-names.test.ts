/** Who owns a host name: the record, the controller's plan for it, admission, and the problems that remain. */
import assert from 'node:assert/strict';
import { HostClaims } from '../../../src/api/gateway/host-claims.js';
import { hostOwners } from '../../../src/api/gateway/host-owners.js';
import { HOST_RECORD, recordedOwners } from '../../../src/api/gateway/host-record.js';
import { hostProblems } from '../../../src/api/problems/hosts.js';
import { planRecord } from '../../../src/control/controllers/gateway/host-record.js';
import { hostNames } from '../../../src/security/admission/host-names.js';
import type { Json } from '../compose/project.js';

const SHARED = 'ingress.skein.dev/shared-with';
const TAKEN = /belongs to another namespace/;

class Cluster {
  readonly objects: Record<string, Json[]> = {
    namespaces: ['shop', 'blog', 'wiki'].map((name) => ({ metadata: { name, labels: {} } })),
    ingressclasses: [{ metadata: { name: 'skein' }, spec: { controller: 'skein.dev/ingress' } }],
    gatewayclasses: [{ metadata: { name: 'skein' }, spec: { controllerName: 'skein.dev/gateway' } }],
    configmaps: [{ metadata: HOST_RECORD }],
  };
  private count = 0;
  readonly list = ({ resource }: Json): Json[] => this.objects[resource] ?? [];

  /** Passes admission, unless it comes from the other side of a partition. */
  add(kind: string, namespace: string, spec: object, { annotations = {}, isMerged = false } = {}): Json {
    const resource = kind === 'Ingress' ? 'ingresses' : `${kind.toLowerCase()}s`;
    const metadata = { namespace, name: 'main', annotations, creationTimestamp: String(1000 + ++this.count) };
    const object = { metadata, spec };
    const lookups: Json = {
      list: (_: string, resource: string) => this.list({ resource }),
      get: (_: string, resource: string, __: string, name: string) =>
        this.list({ resource }).find((one) => one.metadata.name === name),
    };
    if (!isMerged) hostNames.validate!({ object, kind, resource, group: '', namespace, name: 'main' } as Json, lookups);
    (this.objects[resource] ??= []).push(object);
    return object;
  }

  ingress(namespace: string, host: string, options?: Parameters<Cluster['add']>[3]): Json {
    return this.add('Ingress', namespace, { ingressClassName: 'skein', rules: [{ host }] }, options);
  }

  get owners() {
    return recordedOwners(this.objects['configmaps']![0]);
  }

  record(): void {
    const namespaces = new Map(this.objects['namespaces']!.map((one) => [one.metadata.name, one]));
    const data = planRecord(this.owners, new HostClaims(this.list).all(), namespaces);
    this.objects['configmaps'] = [{ metadata: HOST_RECORD, data }];
  }

  down(): void {
    this.record();
    this.objects['ingresses'] = [];
    this.record();
  }

  problems(): string[] {
    return hostProblems({ list: this.list } as Json).map(
      ({ about, summary }) => `${about.namespace} ${summary.split(' ')[0]}`,
    );
  }
}

describe('a host name', () => {
  let cluster: Cluster;
  const labelsOf = (index: number) => cluster.objects['namespaces']![index].metadata.labels;
  beforeEach(() => (cluster = new Cluster()));

  it('is refused to others at once, as a rule, an alias, a redirect, a listener or a route', () => {
    cluster.ingress('shop', 'shop.test');
    const alias = { annotations: { 'ingress.skein.dev/server-alias': 'a.test, shop.test' } };
    const redirect = { annotations: { 'nginx.ingress.kubernetes.io/from-to-www-redirect': 'true' } };
    const gateway = (listener: object) =>
      cluster.add('Gateway', 'blog', { gatewayClassName: 'skein', listeners: [listener] });
    assert.throws(() => cluster.ingress('blog', 'shop.test'), TAKEN);
    assert.throws(() => cluster.ingress('blog', 'blog.test', alias), TAKEN);
    assert.throws(() => cluster.ingress('blog', 'www.shop.test', redirect), TAKEN);
    assert.throws(() => gateway({ port: 443, hostname: 'shop.test' }), TAKEN);
    gateway({ port: 80 });
    assert.throws(
      () => cluster.add('HTTPRoute', 'blog', { parentRefs: [{ name: 'main' }], hostnames: ['shop.test'] }),
      TAKEN,
    );
    gateway({ port: 8443, hostname: 'shop.test' });
    cluster.ingress('shop', 'shop.test');
  });

  it('outlasts its objects, with those that it is shared with, but not its namespace', () => {
    cluster.ingress('shop', 'shop.test', { annotations: { [SHARED]: 'wiki' } });
    cluster.down();
    assert.throws(() => cluster.ingress('blog', 'shop.test'), TAKEN);
    const guest = cluster.ingress('wiki', 'shop.test');
    cluster.record();
    assert.equal(cluster.owners!.get('shop.test')!.namespace, 'shop');
    assert.equal(hostOwners([guest], [], [], cluster.owners)('wiki', 'shop.test'), false);
    cluster.down();
    cluster.objects['namespaces']!.shift();
    cluster.ingress('blog', 'shop.test');
    cluster.record();
    assert.equal(cluster.owners!.get('shop.test')!.namespace, 'blog');
  });

  it('is no longer shared when the owner removes the annotation', () => {
    const own = cluster.ingress('shop', 'shop.test', { annotations: { [SHARED]: '*' } });
    cluster.ingress('wiki', 'shop.test');
    cluster.record();
    assert.deepEqual(cluster.problems(), []);
    own.metadata.annotations = {};
    assert.deepEqual(cluster.problems(), ['wiki names']);
  });

  it("with a wildcard covers the names below it, and a confined namespace gets none above another's name", () => {
    cluster.ingress('shop', '*.shop.test');
    cluster.record();
    assert.throws(() => cluster.ingress('blog', 'a.b.shop.test'), TAKEN);
    labelsOf(1)['pod-security.kubernetes.io/enforce'] = 'baseline';
    assert.throws(() => cluster.ingress('blog', '*.test'), /covers a name of another namespace/);
    cluster.ingress('wiki', '*.test');
  });

  it("below a shared Gateway's wildcard belongs to the first route's namespace", () => {
    const listeners = [{ port: 80, hostname: '*.apps.test', allowedRoutes: { namespaces: { from: 'All' } } }];
    cluster.add('Gateway', 'wiki', { gatewayClassName: 'skein', listeners });
    const route = { parentRefs: [{ name: 'main', namespace: 'wiki' }], hostnames: ['shop.apps.test'] };
    cluster.add('HTTPRoute', 'shop', route);
    assert.throws(() => cluster.add('HTTPRoute', 'blog', route), TAKEN);
  });

  it('of a preview is free when its slot is emptied', () => {
    labelsOf(0)['git.skein.dev/preview'] = 'shop';
    cluster.ingress('shop', 'web-fix.try.test');
    cluster.down();
    cluster.ingress('blog', 'web-fix.try.test');
  });

  it('stays with the recorded namespace after a partition, although the other is older', () => {
    cluster.ingress('shop', 'shop.test');
    cluster.record();
    cluster.ingress('blog', 'shop.test', { isMerged: true }).metadata.creationTimestamp = '0';
    cluster.record();
    assert.deepEqual(cluster.problems(), ['blog names']);
  });

  it('that several served before there was a record stays shared among them, until its owner decides', () => {
    cluster.objects['configmaps'] = [];
    const own = cluster.ingress('shop', 'shop.test');
    cluster.ingress('blog', 'shop.test', { isMerged: true });
    cluster.record();
    cluster.record();
    assert.deepEqual(cluster.problems(), ['shop shares']);
    assert.throws(() => cluster.ingress('wiki', 'shop.test'), TAKEN);
    own.metadata.annotations = { [SHARED]: '' };
    assert.deepEqual(cluster.problems(), ['blog names']);
  });

  it('is recorded although another namespace has used up its own share', () => {
    const rules = Array.from({ length: 20_000 }, (_, index) => ({ host: `host-${index}.blog.test` }));
    cluster.add('Ingress', 'blog', { ingressClassName: 'skein', rules }, { isMerged: true });
    cluster.ingress('shop', 'shop.test');
    cluster.record();
    assert.ok(cluster.owners!.has('shop.test') && cluster.owners!.size < 1_000);
  });
});
