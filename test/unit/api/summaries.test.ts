/** What `skein ls`, `skein volume list` and the dashboard make of the cluster's objects. */
import assert from 'node:assert/strict';
import { healthOf, skippedClaims } from '../../../src/api/backups/summary.js';
import { ANNOTATION, BEHIND, COPIES, NEARLY_FULL, SKEIN_DRIVER } from '../../../src/api/storage/claims.js';
import { COPIED_AT } from '../../../src/api/storage/lease-notes.js';
import { addressFinder, hostPortsOf, isLink } from '../../../src/api/summaries/addresses.js';
import { applicationsOf } from '../../../src/api/summaries/applications.js';
import { usedBytesOf } from '../../../src/api/summaries/volume-use.js';
import { copiesText, volumeSummaries, type VolumeSources } from '../../../src/api/summaries/volumes.js';
import { objectsOf } from '../../../src/compose/translate/translate.js';
import { translated, type Json } from '../compose/project.js';

const node = (name: string, status = 'True'): Json => ({
  metadata: { name },
  status: {
    conditions: [{ type: 'Ready', status }],
    addresses: [{ type: 'InternalIP', address: `10.0.0.${name.at(-1)}` }],
  },
});

describe('the addresses of a Service', () => {
  const metadata = { namespace: 'shop', name: 'web' };
  const at = (ip: string) => ({ loadBalancer: { ingress: [{ ip }] } });

  it('are links only where a web server is likely', () => {
    const ports: Json = [
      { port: 81, targetPort: 80 },
      { port: 9, name: 'https' },
      { port: 5432 },
      { port: 443, protocol: 'UDP' },
      { port: 80, appProtocol: 'javascript' },
    ];
    assert.deepEqual(addressFinder([], [])({ metadata, spec: { ports }, status: at('fd00::1') }), [
      'http://[fd00::1]:81',
      'https://[fd00::1]:9',
      '[fd00::1]:5432',
      '[fd00::1]:443/udp',
      '[fd00::1]:80',
    ]);
  });

  it('name a ready node for a node port, and nothing for a port inside the cluster', () => {
    const service = { metadata, spec: { ports: [{ port: 80, nodePort: 30080 }, { port: 443 }] } };
    assert.deepEqual(addressFinder([], [node('h1', 'Unknown'), node('h2')])(service), ['http://10.0.0.2:30080']);
    assert.deepEqual(addressFinder([], [])(service).map(isLink), [false]);
  });

  it("follow the Ingresses of the Service's own namespace", () => {
    const backend = { service: { name: 'web' } };
    const rules = ['a.shop.test', 'b.test'].map((host) => ({ host, http: { paths: [{ path: '/x', backend }] } }));
    const spec: Json = { rules, tls: [{ hosts: ['*.shop.test'] }], defaultBackend: backend };
    const find = addressFinder([{ metadata, spec, status: at('10.0.0.1') }], []);
    assert.deepEqual(find({ metadata }), ['https://a.shop.test/x', 'http://b.test/x', 'http://10.0.0.1/']);
    assert.deepEqual(find({ metadata: { ...metadata, namespace: 'other' } }), []);
  });

  it("have the ports that an Ingress's status names, unless they are the standard ones", () => {
    const backend = { service: { name: 'web' } };
    const rules = ['a.test', 'b.test'].map((host) => ({ host, http: { paths: [{ backend }] } }));
    const spec: Json = { rules, tls: [{ hosts: ['a.test'] }] };
    const urlsWith = (...ports: number[]) => {
      const ingress: Json = [{ ip: '10.0.0.1', ports: ports.map((port) => ({ port })) }];
      return addressFinder([{ metadata, spec, status: { loadBalancer: { ingress } } }], [])({ metadata });
    };
    assert.deepEqual(urlsWith(80, 8443), ['https://a.test:8443/', 'http://b.test/']);
    assert.deepEqual(urlsWith(443, 80), ['https://a.test/', 'http://b.test/']);
  });

  describe('behind a Gateway', () => {
    const listeners = [
      { name: 'http', protocol: 'HTTP', port: 80 },
      { name: 'https', protocol: 'HTTPS', port: 8443, hostname: '*.shop.test' },
      { name: 'tls', protocol: 'TLS', port: 5432 },
    ];
    const gateways: Json = [{ metadata, spec: { listeners }, status: { addresses: [{ value: 'fd00::1' }] } }];
    const route = (spec = {}, parent = {}, status = 'True'): Json => ({
      metadata,
      spec: { rules: [{ backendRefs: [{ name: 'web' }] }], ...spec },
      status: { parents: [{ parentRef: { name: 'web', ...parent }, conditions: [{ type: 'Accepted', status }] }] },
    });
    const found = (routes: object) => addressFinder([], [], { gateways, ...routes })({ metadata });

    it('are those of the listeners that fit the route', () => {
      assert.deepEqual(found({ httpRoutes: [route()] }), ['http://[fd00::1]/', 'https://*.shop.test:8443/']);
      const named = route({ hostnames: ['a.shop.test', 'b.test'] }, { sectionName: 'https' });
      assert.deepEqual(found({ httpRoutes: [named] }), ['https://a.shop.test:8443/']);
      assert.deepEqual(found({ grpcRoutes: [named] }), ['a.shop.test:8443']);
      assert.deepEqual(found({ tlsRoutes: [route({ hostnames: ['db.test'] })] }), ['db.test:5432']);
    });

    it('are none for a route that is refused, or that sends the Service nothing', () => {
      const backendRefs = [
        { name: 'web', weight: 0 },
        { name: 'web', namespace: 'other' },
        { name: 'web', kind: 'ServiceImport' },
      ];
      assert.deepEqual(found({ httpRoutes: [route({}, {}, 'False'), route({ rules: [{ backendRefs }] })] }), []);
    });
  });
});

describe('the host ports of a pod', () => {
  const ports = [
    { containerPort: 80, hostPort: 81 },
    { containerPort: 80, hostPort: 82, hostIP: '127.0.0.1' },
    { containerPort: 53, hostPort: 53, hostIP: '10.0.0.9', protocol: 'UDP' },
    { containerPort: 443 },
  ];
  const pod = (phase: string): Json => ({
    metadata: {},
    spec: { nodeName: 'h1', containers: [{ ports }] },
    status: { phase, hostIP: '10.0.0.1' },
  });

  it('are at its machine while it runs', () => {
    assert.deepEqual(hostPortsOf(pod('Running')), ['http://10.0.0.1:81', '127.0.0.1:82 on h1', '10.0.0.9:53/udp']);
    assert.deepEqual(hostPortsOf(pod('Failed')), []);
  });
});

describe('applications', () => {
  const objects: Json[] = objectsOf(
    translated(`name: my_shop
services:
  web: {image: web, x-skein: {host: shop.test, port: 80}, depends_on: {setup: {condition: service_completed_successfully}}}
  db: {image: db, ports: ["10.0.0.9:5432:5432"]}
  setup: {image: setup}`).translation,
  );
  const of = (...kinds: string[]) => objects.filter(({ kind }) => kinds.includes(kind));
  const listed = (workloads: Json[]) =>
    applicationsOf({ workloads, services: of('Service'), ingresses: of('Ingress'), nodes: [] }).map(
      ({ kind, name, state, ready, wanted, addresses }) =>
        [kind, name, state, `${ready}/${wanted}`, ...addresses].join(' '),
    );
  const project = (down = '') =>
    of('Deployment', 'Job').map((one) => ({
      ...one,
      status: {
        updatedReplicas: 1,
        readyReplicas: Number(one.metadata.name !== down),
        conditions: [{ type: 'Complete', status: 'True' }],
      },
    }));

  it('are whole Compose projects, in the state of their worst service', () => {
    assert.deepEqual(listed(project()), ['Compose my_shop Running 2/2 https://shop.test/ 10.0.0.9:5432']);
    assert.deepEqual(listed(project('web')), ['Compose my_shop Not ready 1/2 https://shop.test/ 10.0.0.9:5432']);
  });

  it("are also other workloads, but not Jobs, and get no address of another namespace's Service", () => {
    const loose = project().map((one) => ({ ...one, metadata: { namespace: 'other', name: one.metadata.name } }));
    assert.deepEqual(listed(loose), ['Deployment db Running 1/1', 'Deployment web Running 1/1']);
  });
});

describe('the summary of a volume', () => {
  const [MONDAY, TUESDAY, FRIDAY] = ['2026-01-05T00:00:00Z', '2026-01-06T00:00:00Z', '2026-01-09T00:00:00Z'];
  const claim = (annotations = {}, status = {}, name = 'data'): Json => ({
    metadata: {
      namespace: 'shop',
      name,
      creationTimestamp: MONDAY,
      annotations: { [ANNOTATION.bindCompleted]: 'yes', ...annotations },
    },
    spec: { volumeName: 'pv' },
    status: { phase: 'Bound', capacity: { storage: '1Gi' }, ...status },
  });
  const volume = (annotations = {}, phase = 'Bound'): Json => ({
    metadata: { name: 'pv', creationTimestamp: TUESDAY, annotations: { [COPIES]: 'h1,h2', ...annotations } },
    spec: { claimRef: { namespace: 'shop', name: 'data' }, csi: { driver: SKEIN_DRIVER } },
    status: { phase },
  });
  const backedUp = (lastGoodTime: string) => [{ name: 'main', suspended: false, lastGoodTime }];
  const sources: VolumeSources = {
    claims: [claim()],
    pods: [],
    volumes: [volume()],
    leases: [{ metadata: { name: 'volume-pv' }, spec: { holderIdentity: 'h2' } }],
    nodes: [node('h1'), node('h2')],
    schedules: backedUp(FRIDAY),
  };
  const summary = (changes: Partial<VolumeSources> = {}) => volumeSummaries({ ...sources, ...changes })[0]!;
  const place = (changes: Partial<VolumeSources>) => {
    const found = summary(changes);
    return [found.state, found.node, copiesText(found, (ms) => `${(Date.parse(FRIDAY) - ms) / 3_600_000}h`)];
  };

  it('names the writer and the copies', () => {
    assert.deepEqual(place({}), ['Bound', 'h2', 'h1 (current)']);
    assert.deepEqual(place({ volumes: [volume({ [BEHIND]: 'h1' })] }), ['Not copied', 'h2', 'h1 (outdated)']);
    assert.equal(summary({ nodes: [node('h1'), node('h2', 'Unknown')] }).state, 'Node down');
    assert.equal(
      summary({ claims: [claim({}, { conditions: [{ type: NEARLY_FULL, status: 'True' }] })] }).state,
      'Nearly full',
    );
  });

  it('tells the age of each copy', () => {
    const metadata = { name: 'volume-pv', annotations: { [COPIED_AT]: `h1=${TUESDAY}` } };
    const leases = [{ metadata, spec: { holderIdentity: 'h2' } }];
    assert.equal(place({ leases })[2], 'h1 (72h old)');
    assert.equal(place({ leases, volumes: [volume({ [BEHIND]: 'h1' })] })[2], 'h1 (outdated, 72h old)');
  });

  it('counts only a backup that has its data', () => {
    assert.deepEqual(summary().backup, { time: FRIDAY });
    assert.equal(summary({ schedules: backedUp(TUESDAY) }).backup, 'none');
    assert.equal(summary({ schedules: [] }).backup, 'none');
    assert.equal(summary({ claims: [claim({ 'backup.skein.dev/skip': 'true' })] }).backup, 'excluded');
  });

  it('does not count a backup that skipped the claim, whatever its annotation is now', () => {
    const unsaved = [{ namespace: 'shop', what: 'the claim data', isSkipped: true }];
    const backupBy = (...statuses: object[]) =>
      summary({ schedules: statuses.map((status) => healthOf({ metadata: {}, spec: {}, status } as Json)) }).backup;
    const last = { lastGoodBackup: 'b2', lastGoodTime: FRIDAY };
    const skipping = { ...last, lastGoodSkipped: skippedClaims('b2', unsaved) };
    assert.equal(backupBy(skipping), 'none');
    const thursday = '2026-01-08T00:00:00Z';
    assert.deepEqual(backupBy(skipping, { lastGoodTime: thursday }), { time: thursday });
    // An earlier release made these.
    assert.equal(backupBy({ ...last, unsaved }), 'none');
    assert.deepEqual(backupBy({ ...last, lastGoodSkipped: skippedClaims('b1', unsaved) }), { time: FRIDAY });
    const many = Array.from({ length: 501 }, () => ({ ...unsaved[0]!, namespace: 'other' }));
    assert.equal(backupBy({ ...last, lastGoodSkipped: skippedClaims('b2', many) }), undefined);
  });

  it('guesses nothing from what the user may not read', () => {
    for (const kind of ['volumes', 'leases', 'nodes'])
      assert.deepEqual(place({ [kind]: undefined }), ['Bound', undefined, '-']);
    for (const kind of ['volumes', 'schedules']) assert.equal(summary({ [kind]: undefined }).backup, undefined);
  });

  it("gives a claim nothing of another's volume", () => {
    const { node: writer, copies, backup } = summary({ claims: [claim({}, {}, 'forged')] });
    assert.deepEqual([writer, copies, backup], [undefined, undefined, 'none']);
  });

  it("takes the usage from the writer, and not from a retained volume's successor", () => {
    const using = (usedBytes: number) => new Map([['shop/data', { usedBytes, capacityBytes: 9 }]]);
    const byNode = new Map(Object.entries({ h1: using(1), h2: using(2) }));
    const retained = summary({ claims: [], volumes: [volume({}, 'Released')] });
    assert.deepEqual(
      [usedBytesOf(summary(), byNode), retained.state, usedBytesOf(retained, byNode)],
      [2, 'Released', undefined],
    );
  });
});
