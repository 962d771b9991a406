/** The plans of the Compose commands against the real API server. */
import assert from 'node:assert/strict';
import { chmodSync, cpSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { Manifest } from '../../../src/api/backups/catalog.js';
import { planNamespace } from '../../../src/api/backups/namespace-plan.js';
import * as kinds from '../../../src/api/resource.js';
import { isNetworkLabel } from '../../../src/api/skein/compose-networks.js';
import { STOPPED_CLASS } from '../../../src/api/skein/ingress-class.js';
import { trashSource } from '../../../src/api/storage/trash.js';
import { restorable } from '../../../src/compose/deploy/plans/restorable.js';
import { IMAGES_ANNOTATION } from '../../../src/compose/translate/names.js';
import { readinessStatus } from '../../../src/control/controllers/nodelifecycle/plan.js';
import type { Json } from '../compose/project.js';
import { serviceOf, useStage, WORKLOADS } from './compose-stage.js';

const FIXTURES = fileURLToPath(new URL('../../fixtures/compose', import.meta.url));
const { PODS, JOBS, CONFIGMAPS, PERSISTENTVOLUMECLAIMS: CLAIMS } = kinds;

describe('the plan of a Compose command', function () {
  this.timeout(120_000);
  const { stage, fresh, list, names, running, settle, cli, must, effectOf, write } = useStage();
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
        [stage.history, stage.writesLeft] = [[], writes];
        await cli(line);
        [isWhole, stage.writesLeft] = [stage.writesLeft > 0, Infinity];
        await must(line);
        assert.equal(stage.history.join(' '), effect, `after ${writes} writes`);
        assert.deepEqual(await list(CLAIMS), [claim]);
        const all = [...WORKLOADS, CONFIGMAPS, kinds.SECRETS, kinds.SERVICES, kinds.NETWORKPOLICIES];
        outcomes.add(JSON.stringify((await Promise.all(all.map(list))).map((objects) => objects.map(serviceOf))));
      }
      assert.equal(outcomes.size, 1, [...outcomes].join('\n'));
    });
  }

  for (const line of ['up', 'rollback']) {
    it(`pulls elsewhere if the service's node is lost as ${line} begins`, async () => {
      stage.nodes = { used: 'a' };
      for (const image of ['web:1', 'web:2']) {
        write({ web: { image } });
        await must('up');
      }
      write({ web: { image: 'web:1' } });
      const [pod] = await list(PODS);
      stage.nodes = { used: 'b', lost: 'a' };
      stage.meanwhile = () => {
        stage.meanwhile = undefined;
        return stage.cluster.client.updateStatus(PODS, {
          ...pod,
          status: { conditions: [{ type: 'Ready', status: 'False' }] },
        });
      };
      await must(`${line} --timeout 1m`);
      const places = (await list(PODS)).map(({ spec }) => `${spec.containers[0].image} ${spec.nodeName}`);
      assert.deepEqual(places, ['web:1 b']);
    });
  }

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
    await must(`up -f ${join(stage.dir, 'b/compose.yaml')}`);
    assert.deepEqual([await effectOf('up'), await effectOf('up --remove-orphans')], ['', '-web']);
  });

  it("says that another directory's ./data is used", async () => {
    for (const place of ['a', 'b']) write({ db: { ...db, volumes: ['./data:/data'] } }, {}, place);
    await must('up');
    const [{ metadata }] = await list(CLAIMS);
    await stage.cluster.client.patch(CLAIMS, stage.namespace, metadata.name, 'merge', { spec: { volumeName: 'pv' } });
    const warning = /about data: .* which was deployed from .*\/a; if that is another project/;
    assert.doesNotMatch(await must('up'), warning);
    assert.match(await must('up --accept', 'b'), warning);
    rmSync(join(stage.dir, 'b'), { recursive: true });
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
    assert.equal((await cli('rollback')).code, 1);
    assert.match(await must('rollback --accept'), /an Ingress serves panel.test again, without a proxy's passwords/);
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
    const made = await stage.cluster.client.create<Json>(CLAIMS, {
      metadata: { namespace: stage.namespace, name: 'data' },
      spec,
    });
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
      stage.cluster.client.patch(kinds.DEPLOYMENTS, stage.namespace, 'web', 'merge', {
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
    stage.history = [];
    assert.match((await cli('up --timeout 1m')).err, /not rolled back: the new version of db has run/);
    assert.deepEqual(stage.history, ['-db', '+db']);
    write({ db: { ...db, image: 'db:2' }, web: { ...web, image: 'slow' } });
    assert.match((await cli('up --timeout 1m')).err, /not rolled back: the new version of db, web has run/);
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
    stage.meanwhile = async () => seen.add((await mounted()).join());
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
      const from = stage.namespace;
      const all = [...WORKLOADS, CLAIMS, CONFIGMAPS, SECRETS, SERVICES, INGRESSES, NETWORKPOLICIES];
      const stored = await Promise.all(
        all.map(async (kind) => (await list(kind)).map((object) => ({ ...kind, object }))),
      );
      await fresh();
      const manifest = { volumes: [], paths: saved.map((one) => ({ ...one, namespace: from })) } as unknown as Manifest;
      const { objects } = planNamespace(stored.flat(), manifest, 'r', {
        namespace: from,
        toNamespace: stage.namespace,
      });
      for (const { resource, object, managers } of objects) {
        const { metadata } = await stage.cluster.client.create(resource, object);
        await stage.cluster.client.patch(resource, stage.namespace, metadata.name, 'merge', {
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
      await must('up --accept');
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
        client: { image: 'a', environment: { DB: `db.${stage.namespace}.svc` } },
      };
      const volumes = { nas: { driver_opts: { type: 'nfs', o: 'addr=nas.test', device: ':/data' } } };
      write({ db: onPath, ...sharing }, volumes);
      await must('up --accept');
      await restore(SAVED);
      write({ db: onPath, ...sharing, device: { image: 'a', devices: ['/dev/ttyUSB0'] } }, volumes);
      const output = await must('up --accept');
      for (const name of [...Object.keys(sharing), 'device']) {
        const refusal = `${name} is not started in this restored copy`;
        assert.ok(output.includes(refusal), output);
        assert.ok((await cli(`up ${name}`)).err.includes(refusal));
      }
      assert.match((await cli('run path')).err, /it shares the path \/srv\/other with the original/);
      for (const line of ['stop', 'start', 'restart', 'down', 'up']) await must(line);
      assert.deepEqual([...new Set(stage.history)], ['+db', '-db']);

      const [, record = '', key = ''] = /annotate configmap (\S+) (\S+)-$/m.exec(output) ?? [];
      await stage.cluster.client.patch(CONFIGMAPS, stage.namespace, record, 'merge', {
        metadata: { annotations: { [key]: null } },
      });
      assert.equal(await effectOf('up db path --accept'), '+path');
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
      const { metadata } = await stage.cluster.client.get(NAMESPACES, '', stage.namespace);
      assert.deepEqual(Object.keys(metadata.labels ?? {}).filter(isNetworkLabel), []);
    });

    it('runs a Job only if it is named, and shares nothing', async () => {
      write({ job, unfinished: job, dump: { ...job, volumes: ['/srv/dumps:/dumps'] } });
      await must('up --accept');
      for (const one of (await list(JOBS)).filter((made) => serviceOf(made) !== 'job')) {
        await stage.cluster.client.delete(JOBS, stage.namespace, one.metadata.name, {
          propagationPolicy: 'Background',
        });
        const again = restorable(one);
        await stage.cluster.client.create<Json>(JOBS, {
          ...again,
          metadata: { ...again.metadata, namespace: stage.namespace },
        });
      }
      await restore();
      assert.match(await must('up'), /job is not run in this restored copy/);
      assert.match((await cli('restart dump')).err, /dump is not started in this restored copy/);
      assert.deepEqual(stage.history, []);
      assert.equal(await effectOf('up job unfinished'), '+job +unfinished');
    });
  });

  it('gives a restarted service its edited files, and names the edits that need up', async () => {
    const app = { image: 'app', volumes: ['./app.conf:/app.conf:ro'] };
    write({ app });
    writeFileSync(join(stage.dir, 'a/app.conf'), 'one');
    await must('up');
    writeFileSync(join(stage.dir, 'a/app.conf'), 'two');
    assert.equal(await effectOf('restart'), '-app +app');
    assert.deepEqual(
      (await list(kinds.SECRETS))
        .filter(({ metadata }) => metadata.name.includes('-files-'))
        .flatMap(({ data }) => Object.values(data)),
      [btoa('two')],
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
      const effects = [await effectOf('up --accept'), await effectOf('up')];
      assert.deepEqual(effects, ['+job', ''], JSON.stringify([source, data]));
    }
  });

  it('replaces a running Job, but no finished one, when the definition of its network changes', async () => {
    const services = { job: { ...job, networks: ['edge'] }, server: { ...job, image: 'slow', networks: ['edge'] } };
    write(services, {}, 'a', { edge: { name: 'one' } });
    await must('up');
    write(services, {}, 'a', { edge: { name: 'two' } });
    assert.deepEqual([await effectOf('up'), await effectOf('up')], ['-server +server', '']);
  });

  it('does not wait for a lost node to read the image of a container that leaves', async () => {
    stage.nodes = { used: 'a' };
    write({ web: { image: 'web' } });
    await must('up');
    const { client } = stage.cluster;
    const unread = { metadata: { annotations: { [IMAGES_ANNOTATION]: '{}' } } };
    await client.patch(kinds.DEPLOYMENTS, stage.namespace, 'web', 'merge', unread);
    const [pod] = await list(PODS);
    await client.updateStatus(PODS, { ...pod, status: readinessStatus(pod, false, 0) });
    stage.nodes = { lost: 'a' };
    let polls = 0;
    stage.meanwhile = async () => polls++;
    await must('down');
    assert.ok(polls <= 3, `${polls} polls`);
  });

  describe('over the objects of an earlier release', () => {
    before(() => stage.cluster.client.create(kinds.NODES, { metadata: { name: 'h1' } }));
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
          const path = `${group}/namespaces/${stage.namespace}/${object.kind.toLowerCase()}s/${metadata.name}`;
          const body = JSON.stringify({ ...object, metadata: { ...metadata, namespace: stage.namespace } });
          const headers = { 'content-type': 'application/apply-patch+yaml' };
          const answer = await fetch(`${stage.cluster.url}/${path}?fieldManager=skein-up`, {
            method: 'PATCH',
            headers,
            body,
          });
          assert.equal(answer.status, 201, await answer.text());
        }
        await settle();
        const [mounts, claims] = [await storage(), await list(CLAIMS)];
        for (const place of ['first', 'moved']) {
          cpSync(join(FIXTURES, 'project'), join(stage.dir, place), { recursive: true });
          // The objects were recorded with this mode. That of a checkout depends on its umask.
          chmodSync(join(stage.dir, place, 'dump.txt'), 0o644);
          stage.history = [];
          // The first release gave bare and nested no claim for their VOLUMEs.
          const up = release === '400d1ee9' ? 'up app worker' : 'up';
          if (up !== 'up')
            assert.match((await cli('up --accept', place)).err, /^error: bare: .* only in its container/m);
          if (place === 'first') assert.match((await cli(up, place)).err, /worker loses what it wrote to its copy/);
          const text = await must(`${up} --accept`, place);
          // The writable file gets a claim, which must be on the machine of the Job's other claims.
          // The other services are replaced once, because their commands go into Secrets.
          const services = ['app', ...(release === '400d1ee9' ? [] : ['bare', 'nested']), 'worker'];
          const replaced = place === 'first' ? ['+', '-'].flatMap((sign) => services.map((one) => sign + one)) : [];
          assert.deepEqual(stage.history.toSorted(), replaced, text);
        }
        const kept = (all: string[]) => all.filter((one) => !one.startsWith('/state,')).sort();
        assert.deepEqual(kept(await storage()), kept(mounts));
        assert.match((await storage()).join(' '), /\/state,contents,dump-txt-/);
        for (const { metadata } of claims)
          assert.equal(
            (await stage.cluster.client.get(CLAIMS, stage.namespace, metadata.name)).metadata.uid,
            metadata.uid,
          );
        // Later releases must find the same hash, or they would run the Job again.
        assert.equal(
          JSON.parse((await list(JOBS))[0].metadata.annotations['compose.skein.dev/origin']).definition,
          'c45ce7b866',
        );
        if (release === '400d1ee9') await must('up --discard-container-data', 'moved');
        assert.equal(await effectOf('up', 'moved', { PASSWORD: 'second' }), '+restore');
        writeFileSync(join(stage.dir, 'moved/dump.txt'), 'new');
        assert.match(await effectOf('up', 'moved', { PASSWORD: 'second' }), /\+restore/);
      });
    }
  });
});
