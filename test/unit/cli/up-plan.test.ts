/** The plans of the Compose commands against the real API server. The test stands in for controllers and kubelets. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { chmodSync, cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer, request } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { Manifest } from '../../../src/api/backups/catalog.js';
import { planNamespace } from '../../../src/api/backups/namespace-plan.js';
import * as kinds from '../../../src/api/resource.js';
import { isNetworkLabel } from '../../../src/api/skein/compose-networks.js';
import { STOPPED_CLASS } from '../../../src/api/skein/ingress-class.js';
import { IMAGE_INSPECTED, INSPECT_IMAGE } from '../../../src/api/skein/image-settings.js';
import { trashSource } from '../../../src/api/storage/trash.js';
import { systemClock, type Clock } from '../../../src/base/clock.js';
import { restorable } from '../../../src/compose/deploy/restorable.js';
import { startCluster, type TestCluster } from '../../integration/apiserver/cluster.js';
import type { Json } from '../compose/project.js';
import { skein } from './terminal.js';

const FIXTURES = fileURLToPath(new URL('../../fixtures/compose', import.meta.url));
const { PODS, JOBS, CONFIGMAPS, PERSISTENTVOLUMECLAIMS: CLAIMS } = kinds;
const WORKLOADS = [kinds.DEPLOYMENTS, kinds.STATEFULSETS, JOBS];
const serviceOf = ({ metadata }: Json): string => metadata.labels?.['compose.skein.dev/service'];

describe('the plan of a Compose command', function () {
  this.timeout(120_000);
  let cluster: TestCluster;
  let dir: string;
  let namespace = '';
  let count = 0;
  /** The pods that were started and ended, as `+SERVICE` and `-SERVICE`. */
  let history: string[] = [];
  /** After this many writes, no request of the command arrives any more. */
  let writesLeft = Infinity;
  let meanwhile: (() => Promise<unknown>) | undefined;
  /** The node of new pods, and one whose kubelet reports nothing. */
  let nodes: { used?: string; lost?: string } = {};
  const gate = createServer((incoming, answer) => {
    const { method, url = '', headers } = incoming;
    if (writesLeft <= 0) return void answer.writeHead(400).end();
    if (method !== 'GET' && !url.includes('dryRun') && !(method === 'PATCH' && url.includes('.lock'))) writesLeft--;
    incoming.pipe(
      request(cluster.url + url, { method, headers }, (reply) =>
        reply.pipe(answer.writeHead(reply.statusCode!, reply.headers)),
      ),
    );
  });
  async function fresh(): Promise<void> {
    [namespace, history, writesLeft, meanwhile, nodes] = [`test-${++count}`, [], Infinity, undefined, {}];
    await cluster.client.create(kinds.NAMESPACES, { metadata: { name: namespace } });
  }
  before(async () => {
    cluster = await startCluster();
    await once(gate.listen(0, '127.0.0.1'), 'listening');
    dir = mkdtempSync(join(tmpdir(), 'skein-plan-'));
    const servers = `clusters: [{name: c, cluster: {server: "http://127.0.0.1:${(gate.address() as AddressInfo).port}"}}]`;
    writeFileSync(
      join(dir, 'admin.kubeconfig'),
      `${servers}\ncontexts: [{name: x, context: {cluster: c}}]\ncurrent-context: x\n`,
    );
  });
  beforeEach(fresh);
  after(async () => {
    gate.close().closeAllConnections();
    await cluster.stop();
    rmSync(dir, { recursive: true });
  });

  const list = async (kind: kinds.ResourceRef) => (await cluster.client.list<Json>(kind, { namespace })).items;
  const names = async (kind: kinds.ResourceRef) => (await list(kind)).map(({ metadata }) => metadata.name);
  const running = async () => (await list(PODS)).map(serviceOf).sort((a, b) => a.localeCompare(b));
  const statusFor = (
    {
      spec: {
        containers: [{ name, image }],
      },
    }: Json,
    state: object,
    ready: boolean,
  ) => [{ name, image, imageID: '', restartCount: 0, ready, state }];

  /** A Job completes at once. Any other workload has one pod, which is ready unless its image is `slow`. */
  async function reconcile(kind: kinds.ResourceRef, workload: Json): Promise<unknown> {
    const [{ client }, { metadata, spec }] = [cluster, workload];
    const wanted = metadata.deletionTimestamp || spec.replicas === 0 ? undefined : JSON.stringify(spec.template);
    const pod = (await list(PODS)).find((one) => one.metadata.name === metadata.uid);
    if (pod && pod.metadata.annotations.template !== wanted) {
      await client.delete(PODS, namespace, metadata.uid, { gracePeriodSeconds: 0 });
      history.push(`-${serviceOf(pod)}`);
    }
    if (metadata.deletionTimestamp)
      return client.patch(kind, namespace, metadata.name, 'merge', { metadata: { finalizers: null } });
    if (kind === JOBS) {
      if (workload.status?.succeeded || spec.suspend) return undefined;
      history.push(`+${serviceOf(workload)}`);
      const conditions = ['SuccessCriteriaMet', 'Complete'].map((type) => ({ type, status: 'True' }));
      const time = metadata.creationTimestamp;
      return client.updateStatus(kind, {
        ...workload,
        status: { succeeded: 1, conditions, startTime: time, completionTime: time },
      });
    }
    if (wanted && pod?.metadata.annotations.template !== wanted) {
      const { labels, annotations } = spec.template.metadata;
      const own = { namespace, name: metadata.uid, labels, annotations: { ...annotations, template: wanted } };
      const made = await client.create<Json>(PODS, {
        spec: { ...spec.template.spec, nodeName: nodes.used },
        metadata: own,
      });
      const isReady = made.spec.containers[0].image !== 'slow';
      const conditions = [{ type: 'Ready', status: isReady ? 'True' : 'False' }];
      await client.updateStatus(PODS, {
        ...made,
        status: { phase: 'Running', conditions, containerStatuses: statusFor(made, { running: {} }, isReady) },
      });
      history.push(`+${serviceOf(made)}`);
    }
    if (workload.status?.observedGeneration === metadata.generation) return undefined;
    const { replicas } = spec;
    const counts = { replicas, readyReplicas: replicas, updatedReplicas: replicas, availableReplicas: replicas };
    return client.updateStatus(kind, { ...workload, status: { ...counts, observedGeneration: metadata.generation } });
  }

  async function settle(): Promise<void> {
    for (const { metadata } of (await list(CLAIMS)).filter((one) => one.metadata.deletionTimestamp))
      await cluster.client.patch(CLAIMS, namespace, metadata.name, 'merge', { metadata: { finalizers: null } });
    for (const kind of WORKLOADS) for (const workload of await list(kind)) await reconcile(kind, workload);
    for (const pod of (await list(PODS)).filter(({ metadata }) => metadata.annotations[INSPECT_IMAGE])) {
      if (nodes.lost && pod.spec.nodeName === nodes.lost) continue;
      const id = pod.spec.containers[0].image;
      const message = JSON.stringify({ id, settings: { Volumes: id === 'store:1' ? ['/srv/rows'] : [] } });
      await cluster.client.updateStatus(PODS, {
        ...pod,
        status: { containerStatuses: statusFor(pod, { waiting: { reason: IMAGE_INSPECTED, message } }, false) },
      });
    }
  }

  function cli(line: string, place = 'a', env = {}) {
    let passedMs = 0;
    const clock: Clock = Object.assign(Object.create(systemClock), {
      monotonicMs: () => passedMs,
      nowMs: () => systemClock.nowMs() + passedMs,
      async sleep() {
        passedMs += 8_000;
        await settle();
        await meanwhile?.();
      },
    });
    const args = [...(place ? ['-f', join(dir, place, 'compose.yaml')] : []), '-n', namespace, ...line.split(' ')];
    return skein(args, { env: { SKEIN_DATA_DIR: dir, ...env }, clock });
  }
  async function must(...args: Parameters<typeof cli>): Promise<string> {
    const { code, out, err } = await cli(...args);
    assert.equal(code, 0, err + out);
    return err + out;
  }
  async function effectOf(...args: Parameters<typeof cli>): Promise<string> {
    const { length } = history;
    await must(...args);
    return history.slice(length).join(' ');
  }
  function write(services: object, volumes: object = { data: {} }, place = 'a'): void {
    const networks = { front: {}, back: { internal: true } };
    mkdirSync(join(dir, place), { recursive: true });
    writeFileSync(join(dir, place, 'compose.yaml'), JSON.stringify({ name: 'shop', services, volumes, networks }));
  }
  const db = { image: 'db', volumes: ['data:/data'] };
  const web = { image: 'web', depends_on: ['db'] };
  const job = { image: 'job', restart: 'no' };

  for (const [line, effect] of [
    ['up', '-db +store +job'],
    ['down', '-db'],
  ] as const) {
    it(`ends the same if ${line} is interrupted after any write, and repeated`, async () => {
      const outcomes = new Set<string>();
      for (let writes = 1, isWhole = false; !isWhole; writes++) {
        await fresh();
        write({ db });
        await must('up');
        const [claim] = await list(CLAIMS);
        write({ store: db, job: { ...job, environment: ['A=b'], depends_on: ['store'] } });
        [history, writesLeft] = [[], writes];
        await cli(line);
        [isWhole, writesLeft] = [writesLeft > 0, Infinity];
        await must(line);
        assert.equal(history.join(' '), effect, `after ${writes} writes`);
        assert.deepEqual(await list(CLAIMS), [claim]);
        const all = [...WORKLOADS, CONFIGMAPS, kinds.SECRETS, kinds.SERVICES, kinds.NETWORKPOLICIES];
        outcomes.add(JSON.stringify((await Promise.all(all.map(list))).map((objects) => objects.map(serviceOf))));
      }
      assert.equal(outcomes.size, 1, [...outcomes].join('\n'));
    });
  }

  for (const line of ['up', 'rollback']) {
    it(`pulls elsewhere if the service's node is lost as ${line} begins`, async () => {
      nodes = { used: 'a' };
      for (const image of ['web:1', 'web:2']) {
        write({ web: { image } });
        await must('up');
      }
      write({ web: { image: 'web:1' } });
      const [pod] = await list(PODS);
      nodes = { used: 'b', lost: 'a' };
      meanwhile = () => {
        meanwhile = undefined;
        return cluster.client.updateStatus(PODS, {
          ...pod,
          status: { conditions: [{ type: 'Ready', status: 'False' }] },
        });
      };
      await must(`${line} --timeout 1m`);
      const places = (await list(PODS)).map(({ spec }) => `${spec.containers[0].image} ${spec.nodeName}`);
      assert.deepEqual(places, ['web:1 b']);
    });
  }

  it('waits for a command that renews its lock, and stops writing when it has lost its own', async () => {
    write({
      db,
      web: { ...web, depends_on: { job: { condition: 'service_completed_successfully' } } },
      job: { ...job, depends_on: ['db'] },
    });
    const lock = { metadata: { namespace, name: 'shop.lock' }, data: { command: 'down' } };
    await cluster.client.create<Json>(CONFIGMAPS, lock);
    meanwhile = () =>
      cluster.client.patch(CONFIGMAPS, namespace, 'shop.lock', 'merge', { data: { renewed: `${++count}` } });
    assert.match((await cli('up --timeout 1m')).err, /timed out while waiting for another skein down/);
    assert.equal(history.length, 0);
    meanwhile = async () => {
      if (history.length === 0) return;
      await cluster.client.delete(CONFIGMAPS, namespace, 'shop.lock');
      await cluster.client.create<Json>(CONFIGMAPS, lock);
    };
    assert.match((await cli('up')).err, /another command has taken over the project/);
    assert.deepEqual([await running(), await names(CONFIGMAPS)], [['db'], ['shop.lock']]);
  });

  it('acts on the services that are named, in the order of their dependencies', async () => {
    write({ db, web, job, tool: { image: 'tool', profiles: ['tools'] } });
    for (const [line, effect] of [
      ['up -d web', '+db +web'],
      ['up --build', '+job'],
      ['up job', '+job'],
      ['up --force-recreate web', '-web +web'],
      ['stop', '-web -db'],
      ['start web', '+db +web'],
      ['restart', '-db +db -web +web'],
      ['stop', '-web -db'],
      ['up --no-deps web', '+web'],
      ['up --no-recreate', '+db'],
      ['up tool', '+tool'],
      ['down tool', '-tool'],
      ['up --scale web=0', '-web'],
      ['up', '+web'],
      ['down', '-web -db'],
    ] as const)
      assert.equal(await effectOf(line), effect, line);
  });

  it('leaves alone what came from another directory of the same name', async () => {
    write({ db });
    await must('up');
    write({ toy: { image: 'toy' } }, {}, 'b');
    assert.match(await must('up', 'b'), /db was deployed from .*\/a\/compose.yaml, and is left alone/);
    assert.equal(await effectOf('down -v', 'b'), '-toy');
    write({ toy: db }, { data: {} }, 'b');
    assert.match((await cli('up', 'b')).err, /toy would take over from db/);
    await must('down -v', 'b');
    assert.deepEqual([await running(), await names(CLAIMS)], [['db'], ['data']]);
    assert.equal(await effectOf('up --remove-orphans', 'b'), '-db +toy');
  });

  it('keeps the services of a file that is left out', async () => {
    write({ db });
    write({ web }, {}, 'b');
    await must(`up -f ${join(dir, 'b/compose.yaml')}`);
    assert.deepEqual([await effectOf('up'), await effectOf('up --remove-orphans')], ['', '-web']);
  });

  it("says that another directory's ./data is used", async () => {
    for (const place of ['a', 'b']) write({ db: { ...db, volumes: ['./data:/data'] } }, {}, place);
    await must('up');
    const [{ metadata }] = await list(CLAIMS);
    await cluster.client.patch(CLAIMS, namespace, metadata.name, 'merge', { spec: { volumeName: 'pv' } });
    const warning = /about data: .* which was deployed from .*\/a; if that is another project/;
    assert.doesNotMatch(await must('up'), warning);
    assert.match(await must('up', 'b'), warning);
    rmSync(join(dir, 'b'), { recursive: true });
    assert.doesNotMatch(await must('up'), /was deployed from/);
  });

  describe('beside services that it does not deploy', () => {
    const on = (...networks: string[]) => ({ image: 'a', networks });
    /** For each service, the running ones that its policy admits. */
    async function admitted(): Promise<Record<string, string>> {
      const all = await running();
      const namesIn = ({ spec }: Json) => {
        const [peer] = spec.ingress[0].from;
        assert.deepEqual(spec.egress?.[0].to[0] ?? peer, peer);
        return all.filter((one) => peer.podSelector.matchExpressions?.[0].values.includes(one) ?? true).join();
      };
      return Object.fromEntries((await list(kinds.NETWORKPOLICIES)).map((one) => [serviceOf(one), namesIn(one)]));
    }

    for (const [what, more] of [
      ['one network', {}],
      ['two networks', { admin: on('default') }],
    ] as const) {
      it(`admits those of other files by their networks, where the first has ${what}`, async () => {
        write({ db: on('back'), ...more });
        write({ web: on('back', 'front'), proxy: on('front') }, {}, 'b');
        await must('up');
        await must('up', 'b');
        const expected = { db: 'db,web', web: 'db,proxy,web', proxy: 'proxy,web' };
        assert.deepEqual(await admitted(), { ...expected, ...('admin' in more && { admin: 'admin' }) });
        for (const place of ['a', 'b']) assert.match(await must('up', place), /^No changes/m);
      });
    }

    it('admits them by the networks that they are deployed with', async () => {
      write({ db: on('back'), proxy: on('front') });
      await must('up');
      write({ db: on('back'), proxy: on('back'), web: on('back') });
      await must('up web');
      assert.deepEqual(await admitted(), { db: 'db,web', web: 'db,web', proxy: 'proxy' });
      await must('up');
      assert.deepEqual(Object.values(await admitted()), Array(3).fill('db,proxy,web'));
    });

    it('records their policies, so that a rollback takes the command back', async () => {
      write({ db: on('back'), proxy: on('front') });
      await must('up');
      write({ db: on('back'), proxy: on('front'), web: on('back') });
      await must('up web');
      assert.equal(await effectOf('rollback'), '-web');
      assert.deepEqual(await admitted(), { db: 'db', proxy: 'proxy' });
    });
  });

  it('warns when a rollback takes a host from the proxy and gives it to an Ingress', async () => {
    write({ web: { image: 'web', labels: ['traefik.http.routers.a.rule=Host(`panel.test`)'] } });
    await must('up --routes ingress');
    await must('up --routes proxy');
    assert.match(await must('rollback'), /an Ingress serves panel.test again, without a proxy's passwords/);
    assert.doesNotMatch(await must('rollback'), /an Ingress serves/);
  });

  it('deletes only the volumes that Docker deletes', async () => {
    const mounts = ['./photos:/photos', 'data:/data', 'ledger:/ledger', '/anonymous'];
    const tool = { image: 'tool', profiles: ['tools'], volumes: ['tools:/tools'] };
    write(
      { app: { ...db, volumes: [...mounts, 'former:/former'] }, tool },
      { data: {}, ledger: {}, former: {}, tools: {} },
    );
    await must('--profile tools up');
    write({ app: { ...db, volumes: mounts }, tool }, { data: {}, ledger: { external: true }, tools: {} });
    await must('down -v');
    assert.match((await names(CLAIMS)).join(), /^former,ledger,photos-\w+,tools$/);
    await must('up');
    assert.match(await must('down -v -p shop', 'nowhere'), /no volume is deleted/);
    assert.deepEqual(await running(), []);
    assert.match((await names(CLAIMS)).join(), /^app-anonymous,data,former,ledger,photos-\w+,tools$/);
    await must('down -v -p shop', '');
    assert.match((await names(CLAIMS)).join(), /^ledger,photos-\w+$/);
  });

  it('takes over a claim that was restored without its labels', async () => {
    const spec = {
      accessModes: ['ReadWriteOnce'],
      storageClassName: 'skein-local',
      resources: { requests: { storage: '1Gi' } },
      dataSourceRef: trashSource('entry'),
    };
    const made = await cluster.client.create<Json>(CLAIMS, { metadata: { namespace, name: 'data' }, spec });
    write({ db });
    await must('up');
    assert.deepEqual(
      (await list(CLAIMS)).map((one) => [one.metadata.uid, one.spec]),
      [[made.metadata.uid, made.spec]],
    );
  });

  it('does not start a service that waits for its files from a backup', async () => {
    write({ web: { image: 'web' } });
    await must('up');
    const mark = (value: string | null) =>
      cluster.client.patch(kinds.DEPLOYMENTS, namespace, 'web', 'merge', {
        metadata: { annotations: { 'backup.skein.dev/held': value } },
      });
    await mark('true');
    assert.match((await cli('up')).err, /web waits for its files from a backup.*\nNothing was changed/);
    await mark(null);
    await must('up');
  });

  it('does not go back to a first version that never ran', async () => {
    write({ web: { image: 'slow' } });
    assert.match((await cli('up --timeout 1m')).err, /The project is left as it is/);
    write({ web: { image: 'slow', command: ['second'] } });
    const { out, err } = await cli('up --timeout 1m');
    assert.match(err, /The project is left as it is/);
    assert.doesNotMatch(out + err, /Rolling back/);
    assert.equal((await cli('up --dry-run=server')).out, 'No changes.\n');
  });

  it('starts the earlier version on data that may be migrated only on request', async () => {
    write({ db, web });
    await must('up');
    write({ db: { ...db, image: 'slow' }, web });
    assert.match((await cli('up --timeout 1m --rollback')).err, /The update was rolled back\./);
    history = [];
    assert.match((await cli('up --timeout 1m')).err, /not rolled back: db is still running/);
    assert.deepEqual(history, ['-db', '+db']);
    write({ db: { ...db, image: 'db:2' }, web: { ...web, image: 'slow' } });
    assert.match((await cli('up --timeout 1m')).err, /not rolled back: the new version of db may have migrated/);
  });

  it('gives no volume two writers while it takes back an exchange of volumes', async () => {
    const on = (volume: string) => ({ image: 'db', volumes: [`${volume}:/data`] });
    const volumes = { one: {}, two: {} };
    const mounted = async () =>
      (await list(PODS)).flatMap(({ spec }) => spec.volumes?.[0].persistentVolumeClaim?.claimName ?? []);
    write({ a: on('one'), b: on('two') }, volumes);
    await must('up');
    write({ a: on('two'), b: { ...on('one'), image: 'slow' } }, volumes);
    const seen = new Set<string>();
    meanwhile = async () => seen.add((await mounted()).join());
    assert.match((await cli('up --timeout 2m --rollback')).err, /The update was rolled back\./);
    assert.ok(seen.size > 1 && !seen.has('one,one') && !seen.has('two,two'), [...seen].join(' '));
    write({ a: on('one'), b: on('two') }, volumes);
    assert.equal((await cli('up --dry-run=server')).out, 'No changes.\n');
  });

  it('takes back the policies of services that a failed update has not reached', async () => {
    const later = { ...web, depends_on: { db: { condition: 'service_healthy' } } };
    const healthcheck = { test: 'true' };
    write({ db: { image: 'db', healthcheck }, web: later });
    await must('up --no-isolate');
    const before = await names(kinds.NETWORKPOLICIES);
    write({ db: { image: 'slow', healthcheck }, web: later, cache: { image: 'cache' } });
    assert.match((await cli('up --isolate --timeout 1m')).err, /The update was rolled back\./);
    assert.deepEqual([await names(kinds.NETWORKPOLICIES), await running()], [before, ['db', 'web']]);
  });

  describe('in a restored copy', () => {
    const { SERVICES, INGRESSES, SECRETS, NAMESPACES, NETWORKPOLICIES } = kinds;
    const SAVED = { node: 'h1', path: '/srv/db', claim: 'path-db', bytes: 1 };
    const onPath = { image: 'db', volumes: ['/srv/db/rows:/data'] };

    /** Restores the namespace under a new name, and goes on there. */
    async function restore(...saved: object[]): Promise<void> {
      const from = namespace;
      const all = [...WORKLOADS, CLAIMS, CONFIGMAPS, SECRETS, SERVICES, INGRESSES, NETWORKPOLICIES];
      const stored = await Promise.all(
        all.map(async (kind) => (await list(kind)).map((object) => ({ ...kind, object }))),
      );
      await fresh();
      const manifest = { volumes: [], paths: saved.map((one) => ({ ...one, namespace: from })) } as unknown as Manifest;
      const { objects } = planNamespace(stored.flat(), manifest, 'r', { namespace: from, toNamespace: namespace });
      for (const { resource, object, managers } of objects) {
        const { metadata } = await cluster.client.create(resource, object);
        await cluster.client.patch(resource, namespace, metadata.name, 'merge', {
          metadata: { managedFields: managers },
        });
      }
      await settle();
    }
    async function assertOnClaim(): Promise<void> {
      const { spec } = (await list(PODS)).find((one) => serviceOf(one) === 'db');
      assert.doesNotMatch(JSON.stringify(spec), /hostPath/);
      assert.equal(spec.volumes[0].persistentVolumeClaim.claimName, SAVED.claim);
      assert.equal(spec.containers[0].volumeMounts[0].subPath, 'rows');
    }

    it("mounts the claim in place of the original's path, whatever is done to the project", async () => {
      write({ db: onPath });
      await must('up');
      await restore(SAVED);
      assert.match(await must('up'), /the files of \/srv\/db\/rows are in the claim path-db/);
      write({ db: { ...onPath, image: 'db:2' } });
      for (const lines of [['up'], ['rollback'], ['down', 'up'], ['down', 'up -p renamed']]) {
        for (const line of lines) await must(line);
        await assertOnClaim();
      }
    });

    it('starts nothing that it would share with the original, until it takes its place', async () => {
      const sharing = {
        path: { image: 'a', volumes: ['/srv/other:/data'] },
        nfs: { image: 'a', volumes: ['nas:/data'] },
        privileged: { image: 'a', privileged: true },
        port: { image: 'a', ports: ['127.0.0.1:5432:5432'] },
        network: { image: 'a', network_mode: 'host' },
        client: { image: 'a', environment: { DB: `db.${namespace}.svc` } },
      };
      const volumes = { nas: { driver_opts: { type: 'nfs', o: 'addr=nas.test', device: ':/data' } } };
      write({ db: onPath, ...sharing }, volumes);
      await must('up');
      await restore(SAVED);
      write({ db: onPath, ...sharing, device: { image: 'a', devices: ['/dev/ttyUSB0'] } }, volumes);
      const output = await must('up');
      for (const name of [...Object.keys(sharing), 'device']) {
        const refusal = `${name} is not started in this restored copy`;
        assert.ok(output.includes(refusal), output);
        assert.ok((await cli(`up ${name}`)).err.includes(refusal));
      }
      assert.match((await cli('run path')).err, /it shares the path \/srv\/other with the original/);
      for (const line of ['stop', 'start', 'restart', 'down', 'up']) await must(line);
      assert.deepEqual([...new Set(history)], ['+db', '-db']);

      const [, record = '', key = ''] = /annotate configmap (\S+) (\S+)-$/m.exec(output) ?? [];
      await cluster.client.patch(CONFIGMAPS, namespace, record, 'merge', {
        metadata: { annotations: { [key]: null } },
      });
      assert.equal(await effectOf('up db path'), '+path');
      await assertOnClaim();
    });

    it("takes none of the original's ports, host names and networks, also as the copy of a copy", async () => {
      const ports = ['8080:80', '192.0.2.1:8081:80'];
      write({ web: { image: 'web', network_mode: 'bridge', ports, 'x-skein': { host: 'shop.test', port: 80 } } });
      await must('up');
      await restore();
      await restore();
      await must('down');
      await must('up');
      assert.doesNotMatch(JSON.stringify((await list(SERVICES)).map(({ spec }) => spec)), /LoadBalancer|192\.0/);
      assert.deepEqual(
        (await list(INGRESSES)).map(({ spec }) => spec.ingressClassName),
        [STOPPED_CLASS],
      );
      const { metadata } = await cluster.client.get(NAMESPACES, '', namespace);
      assert.deepEqual(Object.keys(metadata.labels ?? {}).filter(isNetworkLabel), []);
    });

    it('runs a Job only if it is named, and shares nothing', async () => {
      write({ job, unfinished: job, dump: { ...job, volumes: ['/srv/dumps:/dumps'] } });
      await must('up');
      for (const one of (await list(JOBS)).filter((made) => serviceOf(made) !== 'job')) {
        await cluster.client.delete(JOBS, namespace, one.metadata.name, { propagationPolicy: 'Background' });
        const again = restorable(one);
        await cluster.client.create<Json>(JOBS, { ...again, metadata: { ...again.metadata, namespace } });
      }
      await restore();
      assert.match(await must('up'), /job is not run in this restored copy/);
      assert.match((await cli('restart dump')).err, /dump is not started in this restored copy/);
      assert.deepEqual(history, []);
      assert.equal(await effectOf('up job unfinished'), '+job +unfinished');
    });
  });

  it('gives a restarted service its edited files, and names the edits that need up', async () => {
    const app = { image: 'app', volumes: ['./app.conf:/app.conf:ro'] };
    write({ app });
    writeFileSync(join(dir, 'a/app.conf'), 'one');
    await must('up');
    writeFileSync(join(dir, 'a/app.conf'), 'two');
    assert.equal(await effectOf('restart'), '-app +app');
    assert.deepEqual(
      (await list(CONFIGMAPS)).flatMap(({ data }) => Object.values(data)),
      ['two'],
    );
    write({ app: { ...app, environment: ['A=b'] } });
    assert.match(await must('restart'), /skein up applies the changes to its variables/);
  });

  it('runs a Job again when it gets another kind of storage', async () => {
    const nfs = (device: string) => ({ driver_opts: { type: 'nfs', o: 'addr=nas', device } });
    for (const [source, data] of [
      ['data', {}],
      ['data', nfs(':/a')],
      ['data', nfs(':/b')],
      ['./backups', {}],
      ['/srv/backups', {}],
    ] as const) {
      write({ job: { ...job, volumes: [`${source}:/backups`] } }, { data });
      assert.deepEqual([await effectOf('up'), await effectOf('up')], ['+job', ''], JSON.stringify([source, data]));
    }
  });

  describe('over the objects of an earlier release', () => {
    before(() => cluster.client.create(kinds.NODES, { metadata: { name: 'h1' } }));
    const storage = async () =>
      (await list(PODS)).flatMap(({ spec }) =>
        spec.containers[0].volumeMounts.map(({ name, mountPath, subPath }: Json) =>
          [
            mountPath,
            subPath,
            spec.volumes.find((one: Json) => one.name === name).persistentVolumeClaim?.claimName,
          ].join(),
        ),
      );

    for (const release of ['400d1ee9', 'a1b25e3b', 'cec9583d']) {
      it(`runs a Job of ${release} again only when its files change, and keeps all data`, async () => {
        for (const line of readFileSync(join(FIXTURES, `${release}.jsonl`), 'utf8')
          .trim()
          .split('\n')) {
          const { metadata, ...object } = JSON.parse(line);
          const group = `${object.apiVersion === 'v1' ? 'api' : 'apis'}/${object.apiVersion}`;
          const path = `${group}/namespaces/${namespace}/${object.kind.toLowerCase()}s/${metadata.name}`;
          const body = JSON.stringify({ ...object, metadata: { ...metadata, namespace } });
          const headers = { 'content-type': 'application/apply-patch+yaml' };
          const answer = await fetch(`${cluster.url}/${path}?fieldManager=skein-up`, {
            method: 'PATCH',
            headers,
            body,
          });
          assert.equal(answer.status, 201, await answer.text());
        }
        await settle();
        const [mounts, claims] = [await storage(), await list(CLAIMS)];
        for (const place of ['first', 'moved']) {
          cpSync(join(FIXTURES, 'project'), join(dir, place), { recursive: true });
          // The objects were recorded with this mode. That of a checkout depends on its umask.
          chmodSync(join(dir, place, 'dump.txt'), 0o644);
          history = [];
          const text = await must('up', place);
          // 400d1ee9 did not keep the services of shared volumes on one machine.
          assert.deepEqual(history, release === '400d1ee9' && place === 'first' ? ['-app', '+app'] : [], text);
        }
        assert.deepEqual(await storage(), mounts);
        for (const { metadata } of claims)
          assert.equal((await cluster.client.get(CLAIMS, namespace, metadata.name)).metadata.uid, metadata.uid);
        // Later releases must find the same hash, or they would run the Job again.
        assert.equal(
          JSON.parse((await list(JOBS))[0].metadata.annotations['compose.skein.dev/origin']).definition,
          'c45ce7b866',
        );
        assert.equal(await effectOf('up', 'moved', { PASSWORD: 'second' }), '+restore');
        writeFileSync(join(dir, 'moved/dump.txt'), 'new');
        assert.match(await effectOf('up', 'moved', { PASSWORD: 'second' }), /\+restore/);
      });
    }
  });
});
