import assert from 'node:assert/strict';
import { imageReportText, imageSettingsOf, parseImageReport } from '../../../src/api/skein/image-settings.js';
import { isOutdatedClaim } from '../../../src/compose/deploy/plans/changes.js';
import { knownAfter, outcomeOf, planInspections } from '../../../src/compose/deploy/images/inspection.js';
import { byPreference, ownNodeIn } from '../../../src/compose/deploy/observation/machines.js';
import { summaryOf } from '../../../src/compose/deploy/commands/summary.js';
import { recordedImages } from '../../../src/compose/translate/images.js';
import { Warnings } from '../../../src/compose/warnings.js';
import { imagesWith, translated, type Json } from './project.js';

type Result = ReturnType<typeof translated>;

const mountsOf = ({ container }: Result, name: string): string[] =>
  container(name).volumeMounts.map(({ name: volume, mountPath, subPath, subPathExpr }: Json) =>
    `${mountPath} ${volume} ${subPath ?? subPathExpr ?? ''}`.replaceAll(/-[0-9a-f]{4,10}\b/g, '').trim(),
  );
const claimsOf = ({ pod }: Result, name: string): string =>
  (pod(name).volumes ?? [])
    .flatMap((one: Json) => one.persistentVolumeClaim?.claimName ?? [])
    .toSorted()
    .join();
const bound = ({ all }: Result, annotations: (name: string) => object = () => ({})): Json[] =>
  all('PersistentVolumeClaim').map(({ metadata, spec, ...claim }) => ({
    ...claim,
    metadata: { ...metadata, annotations: { ...metadata.annotations, ...annotations(metadata.name) } },
    spec: { ...spec, volumeName: 'pv' },
  }));
const node = (name: string, more: object = {}): Json => ({
  metadata: { name, labels: { 'kubernetes.io/hostname': name } },
  status: { conditions: [{ type: 'Ready', status: 'True' }], ...more },
});
const podOn = ({ workload }: Result, name: string, nodeName: string): Json => {
  const { metadata, spec } = workload(name).spec.template;
  return { metadata, spec: { ...spec, nodeName }, status: { phase: 'Running', ...node('').status } };
};

describe("a Compose project's data", () => {
  const withRows = (rows: string, options = {}) =>
    translated(
      `services: {db: {image: db, restart: always, volumes: ["rows:/data"]}}\nvolumes: {rows: ${rows}}`,
      {},
      options,
    );
  const after = (earlier: Result) => ({ claims: bound(earlier), existing: earlier.objects, foreignClaims: [] });
  const saying = ({ warnings }: Result, pattern: RegExp) => warnings.filter((one) => pattern.test(one)).length;

  it("stays in its claim when a volume's default name is written out or removed", () => {
    const [plain, pinned] = [withRows('{}'), withRows('{name: shop_rows}')];
    assert.equal(claimsOf(withRows('{name: shop_rows}', after(plain)), 'db'), 'rows');
    assert.equal(claimsOf(withRows('{}', after(pinned)), 'db'), 'shop-rows');
    const claims = [...bound(plain), ...bound(pinned)];
    assert.equal(claimsOf(withRows('{name: shop_rows}', { claims }), 'db'), 'shop-rows');
  });

  it('is not left behind without a warning', () => {
    const [plain, dropped] = [withRows('{}'), /services\.db: it no longer mounts the volume rows;/];
    const edits = ['{name: other}', '{name: shop_rows, external: true}', '{name: shop_rows}', '{}'];
    assert.deepEqual(
      edits.map((rows) => saying(withRows(rows, after(plain)), dropped)),
      [1, 1, 0, 0],
    );
  });

  it('is not left behind without a warning by a Job, a removed service, or after down', () => {
    const project = (service: string, volume: string, options = {}, more = '') =>
      translated(
        `services: {${service}: {image: a, volumes: ["${volume}:/d"], ${more}}}\nvolumes: {a: , b: }`,
        {},
        options,
      );
    const [server, job] = [after(project('my_db', 'a')), after(project('my_db', 'a', {}, 'restart: "no"'))];
    const later = [
      project('my_db', 'b', server),
      project('my_db', 'b', job, 'restart: "no"'),
      project('renamed', 'b', server),
      project('my_db', 'b', { ...server, existing: [] }),
      project('renamed', 'a', server),
      project('my_db', 'b', { claims: [...server.claims, ...bound(project('my_db', 'b'))] }),
    ];
    assert.deepEqual(
      later.map((one) => saying(one, /mounts the volume a;/)),
      [1, 1, 1, 1, 0, 0],
    );
  });

  it('hides no files that appear later without a warning', () => {
    const compose = 'services: {app: {image: a, volumes: ["./a.pem:/a.pem:ro", "./conf:/conf:ro", "./data:/data"]}}';
    const [first, late] = [after(translated(compose)), / is not mounted, because/];
    const later = translated(compose, { 'a.pem': 'a', 'conf/a': 'a', 'data/imported': 'a' }, first);
    assert.deepEqual(
      later.warnings.flatMap((one) => /\S+(?= is not mounted)/.exec(one) ?? []),
      ['./a.pem'],
    );
    assert.deepEqual(
      later.all('PersistentVolumeClaim').map(({ metadata }) => metadata.annotations['compose.skein.dev/files']),
      ['[]', '["a"]', '["imported"]'],
    );
    assert.equal(saying(translated(compose, {}, first), late), 0);
  });

  it('has no copy on a cluster of one machine, which `up` mentions when it creates the volume', () => {
    const result = translated(
      'services: {db: {image: db, restart: always, volumes: ["rows:/data"]}}\nvolumes: {rows: }',
    );
    const said = (nodes: string[], claims: Json[]) =>
      summaryOf(result.translation, [], [], {
        claims,
        machines: { nodes: nodes.map((name) => node(name)), pods: [], homes: [] },
      }).join();
    assert.match(said(['a'], []), /^the cluster has one machine, so .* no copy/);
    assert.equal(said(['a'], bound(result)), '');
    assert.match(said(['a', 'b'], bound(result)), /^if a machine dies, its volumes wait .*skein volume failover/);
  });

  it('may lose writes in a failover only by choice, which can be made and withdrawn for an existing claim', () => {
    const project = (options: string, claims: Json[] = []) =>
      translated(
        `services: {db: {image: db, volumes: ["rows:/data"]}}\nvolumes: {rows: {x-skein: {${options}}}}`,
        {},
        { claims },
      );
    const chosen = ({ all }: Result) =>
      all('PersistentVolumeClaim')[0].metadata.annotations['volumes.skein.dev/max-loss-seconds'];
    const machines = { nodes: [node('a'), node('b')], pods: [], homes: [] };
    const said = ({ translation }: Result) => summaryOf(translation, [], [], { claims: [], machines }).join();
    const lossy = project('max_loss: 2m', bound(project('')));
    assert.deepEqual(
      [chosen(project('')), chosen(lossy), chosen(project('', bound(lossy)))],
      [undefined, '120', undefined],
    );
    for (const result of [lossy, project('storage_class: skein-async')])
      assert.match(said(result), /fail over to copies and lose the last writes, even synced ones: rows$/);
    assert.match(said(project('storage_class: skein-async, max_loss: 0s')), /its volumes wait/);
    for (const text of ['10s', '169h'])
      assert.throws(() => project(`max_loss: ${text}`), /must be 0s, or from 30s to 168h/);
    assert.throws(() => project('max_loss: soon'), /a duration/);
    assert.doesNotMatch(said(project('journal: true')), /wait for it/);
    assert.match(said(project('journal: false')), /its volumes wait/);
    assert.throws(() => project('journal: sometimes'), /must be true, false, fast or safe/);
  });

  describe('in volumes without a name', () => {
    const knownImages = imagesWith({ db: { Volumes: { '/srv/store/data/': {} } } });
    const db = (more = '', rest = '') =>
      translated(`services: {db: {image: db, ${more}}}\n${rest}`, {}, { knownImages });

    it("is kept in a claim, for the image's VOLUMEs and for anonymous volumes", () => {
      const result = db('volumes: [/cache]');
      assert.deepEqual(mountsOf(result, 'db'), [
        '/cache db-anonymous 0/cache',
        '/srv/store/data db-anonymous 0/srv-store-data',
      ]);
      assert.equal(result.workload('db').kind, 'StatefulSet');
      assert.equal(
        result.workload('db').spec.template.metadata.annotations['skein.dev/fill-from-image'],
        'db-anonymous:/cache,db-anonymous:/srv/store/data',
      );
      assert.deepEqual(result.warnings, []);
    });

    it('stays in a volume that is mounted around it, and yields to a mount at the same path', () => {
      assert.deepEqual(mountsOf(db('volumes: ["outer:/srv/store"]', 'volumes: {outer: }'), 'db'), [
        '/srv/store outer',
        '/srv/store/data outer data',
      ]);
      assert.equal(claimsOf(db('tmpfs: /srv/store/data'), 'db'), '');
    });

    it('is separate for each replica, and the first keeps its own when others are added', () => {
      assert.deepEqual(mountsOf(db('scale: 2'), 'db'), [
        '/srv/store/data db-anonymous $(SKEIN_REPLICA)/srv-store-data',
      ]);
      assert.match(db('deploy: {mode: global}').warnings.join(), /written to \/srv\/store\/data is lost/);
    });

    it('gets a warning if the image could not be read, and keeps the volumes of the earlier one', () => {
      const result = translated('services: {db: {image: "db:2"}}', {}, { knownImages });
      assert.match(result.warnings.join(), /the image could not be read/);
      assert.equal(claimsOf(result, 'db'), 'db-anonymous');
    });

    const OUTER = ['volumes: ["outer:/srv/store"]', 'volumes: {outer: }'] as const;
    /** A later run, which finds the claims of `first`. Without `paths`, it cannot read the image. */
    const after = (first: Result, paths?: string[], more = '', rest = '', isDryRun = false) =>
      translated(
        `services: {db: {image: db, ${more}}}\n${rest}`,
        {},
        { claims: bound(first), knownImages: imagesWith(paths ? { db: { Volumes: paths } } : {}), isDryRun },
      );

    it('is not left out after down because the image cannot be read', () => {
      assert.throws(() => after(db()), /could not be read, and the claim db-anonymous has .*\/srv\/store\/data/);
      assert.throws(() => after(db(...OUTER), undefined, ...OUTER), /could not be read, and the claim outer has/);
      assert.throws(() => after(db('volumes: [/cache]'), undefined, 'volumes: [/cache]'), /could not be read/);
      const listed = translated('services: {db: {image: db, volumes: [/cache]}}');
      assert.throws(() => after(listed), /could not be read, and the claim db-anonymous/);
      assert.deepEqual(after(listed, undefined, 'volumes: [/cache]').pod('db'), listed.pod('db'));
      assert.deepEqual(mountsOf(after(db(), undefined, 'volumes: [/srv/store/data]'), 'db'), mountsOf(db(), 'db'));
      assert.match(after(db(), undefined, '', '', true).warnings.join(), /a dry run does not read the image/);
    });

    it('stays in its directory when a volume or a VOLUME appears around it', () => {
      const kept = '/srv/store/data db-anonymous 0/srv-store-data';
      for (const first of [db(), db('volumes: [/srv/store/data]')]) {
        const mounted = after(first, ['/srv/store/data'], ...OUTER);
        assert.deepEqual(mountsOf(mounted, 'db'), ['/srv/store outer', kept]);
        assert.match(mounted.warnings.join(), /stays in the claim db-anonymous, and is not part of .* \/srv\/store\b/);
      }
      for (const paths of [['/srv/store', '/srv/store/data'], ['/srv/store']])
        assert.deepEqual(mountsOf(after(db(), paths), 'db'), ['/srv/store db-anonymous 0/srv-store', kept]);
    });

    it('stays in its directory when the VOLUME around it goes, or replicas are added', () => {
      const paths = ['/srv/store', '/srv/store/data'];
      const first = after(db('tmpfs: /srv/store/data'), paths);
      assert.equal(mountsOf(first, 'db')[1], '/srv/store/data db-anonymous 0/srv-store/data');
      assert.deepEqual(mountsOf(after(first, ['/srv/store/data']), 'db'), mountsOf(first, 'db').slice(1));
      assert.equal(
        mountsOf(after(first, paths, 'scale: 2'), 'db')[1],
        '/srv/store/data db-anonymous $(SKEIN_REPLICA)/srv-store/data',
      );
    });

    it('is not replaced by an empty directory when the volume around it goes', () => {
      const first = db(...OUTER);
      assert.throws(() => after(first, ['/srv/store/data']), /VOLUME \/srv\/store\/data is in the claim outer/);
      assert.deepEqual(after(first, ['/srv/store/data'], ...OUTER).all('StatefulSet'), first.all('StatefulSet'));
      assert.equal(claimsOf(after(first, ['/srv/store/data'], 'volumes: [/srv/store/data]'), 'db'), 'db-anonymous');
    });

    it('is never used by an old and a new pod at once', () => {
      const order = 'deploy: {update_config: {order: start-first}}';
      const scaled = after(db(), ['/srv/store/data'], `scale: 2, ${order}`);
      for (const result of [db(order), db(`${order}, ${OUTER[0]}`, OUTER[1]), scaled]) {
        assert.equal(result.workload('db').kind, 'StatefulSet');
        assert.match(result.warnings.join(), /order: the old pod stops first, .* \/srv\/store\/data/);
      }
      assert.equal(db(`scale: 2, ${order}`).workload('db').kind, 'Deployment');
    });
  });

  describe('in shared volumes', () => {
    const bridged = (more = '') => `services:
  a: {image: x, volumes: ["va:/data"]}
  b: {image: x, volumes: ["vb:/data"]}
  alone: {image: x, volumes: ["vc:/data"]}
  archiver: {image: x, volumes: ["va:/a:ro", "vb:/b:ro"], ${more}}
volumes: {va: , vb: , vc: }`;

    it('is placed together, also for a service of a profile that is not enabled', () => {
      for (const result of [translated(bridged()), translated(bridged('profiles: [backup]'))]) {
        assert.deepEqual(
          ['a', 'b', 'alone'].map((name) => claimsOf(result, name)),
          ['va,vb', 'va,vb', 'vc'],
        );
        assert.deepEqual(mountsOf(result, 'a'), ['/data va']);
      }
    });

    for (const storageClass of ['skein-local', 'skein-directory'])
      it(`is refused where volumes of ${storageClass} are already on different machines`, () => {
        const first = translated(bridged(), {}, { storageClass });
        assert.deepEqual(
          first.translation.claims.map(({ object }) => object.spec?.accessModes?.join()),
          Array(3).fill('ReadWriteOnce'),
        );
        const claims = bound(first, (name) => ({ 'volume.kubernetes.io/selected-node': `of-${name}` }));
        assert.throws(() => translated(bridged(), {}, { claims }), /cannot move: va on of-va, vb on of-vb/);
        assert.equal(claimsOf(translated(bridged('profiles: [backup]'), {}, { claims }), 'a'), 'va');
      });
  });

  describe('in paths of a machine', () => {
    const compose = (more = '') => `services:
  app: {image: x, volumes: ["/srv/app:/data"], ${more}}
  backup: {image: x, volumes: ["/srv/app/db:/data:ro", "shared:/out"]}
  reader: {image: x, volumes: ["shared:/in"]}
  free: {image: x, volumes: ["/etc/localtime:/etc/localtime:ro"]}
volumes: {shared: }`;
    const on = (machines: object, text = compose()) =>
      translated(text, {}, { machines: { nodes: [node('h1'), node('h2')], pods: [], homes: [], ...machines } });
    const places = ({ pod }: Result) =>
      ['app', 'backup', 'reader', 'free']
        .map((name) => pod(name).affinity?.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution)
        .map((required) => required?.nodeSelectorTerms[0].matchExpressions.at(-1).values ?? '-')
        .join(' ');

    it('ties all services that are connected by it to one machine', () => {
      assert.equal(places(on({})), 'h1 h1 h1 -');
      assert.equal(places(on({}, compose('deploy: {placement: {constraints: [node.hostname != h1]}}'))), 'h2 h2 h2 -');
    });

    it('keeps them where they run, and where they ran before down, also under another name', () => {
      const running = on({ pods: [podOn(translated(compose()), 'app', 'h2')] });
      assert.equal(places(running), 'h2 h2 h2 -');
      assert.equal(places(on({ homes: running.translation.homes })), 'h2 h2 h2 -');
      assert.equal(places(on({ homes: [{ service: 'former', paths: ['/srv'], nodes: ['h2'] }] })), 'h2 h2 h2 -');
    });

    it('takes the machine of a local volume, or else the best of those that have one of the volumes', () => {
      const text = (mounts: string) => `services:
  backup: {image: x, volumes: ["a:/a"]}
  app: {image: x, volumes: ["b:/b", ${mounts}]}
  reader: {image: x}
  free: {image: x}
volumes: {a: , b: }`;
      const first = translated(text(''));
      const pods = [podOn(first, 'backup', 'h2'), podOn(first, 'app', 'h1')];
      const claims = bound(first, (name) => ({ 'volume.kubernetes.io/selected-node': name === 'a' ? 'h2' : 'h1' }));
      const joined = (order: string[], running: Json[]) => {
        const machines = { nodes: order.map((name) => node(name)), pods: running, homes: [] };
        return places(translated(text('"a:/a", "/srv/app:/data"'), {}, { claims, machines }));
      };
      for (const running of [[], pods]) {
        assert.equal(joined(['h3', 'h1', 'h2'], running), 'h1 h1 - -');
        assert.equal(joined(['h2', 'h1'], running), 'h2 h2 - -');
      }
      claims.find(({ metadata }) => metadata.name === 'b').spec.storageClassName = 'skein-local';
      assert.equal(joined(['h2', 'h1'], pods), 'h1 h1 - -');
    });

    it('keeps a renamed service where it runs, although nothing was recorded', () => {
      const old = translated(compose().replace('app:', 'former:'));
      assert.equal(places(on({ pods: [podOn(old, 'former', 'h2')] })), 'h2 h2 h2 -');
      assert.equal(places(on({ pods: [podOn(old, 'former', 'h2'), podOn(old, 'backup', 'h1')] })), 'h2 h1 h2 -');
      const readOnly = translated('services: {former: {image: x, volumes: ["/srv/app/db:/data:ro"]}}');
      assert.equal(places(on({ pods: [podOn(readOnly, 'former', 'h2')] })), 'h2 h2 h2 -');
      const pods = [podOn(old, 'former', 'h1'), podOn(old, 'former', 'h2')];
      assert.throws(() => on({ pods }), /its data may be on h1 or h2; choose one/);
    });

    it('is never left behind without a word', () => {
      const old = translated(compose());
      const apart = on({ pods: [podOn(old, 'app', 'h2'), podOn(old, 'backup', 'h1')] });
      assert.match(apart.warnings.join(), /each machine has its own: app on h2, backup on h1/);
      const moved = on(
        { homes: on({}).translation.homes },
        compose('deploy: {placement: {constraints: [node.hostname == h2]}}'),
      );
      assert.equal(places(moved), 'h2 h2 h2 -');
      assert.match(moved.warnings.join(), /moves to h2, and \/srv\/app stays behind on h1/);
      assert.throws(
        () => on({ homes: [{ service: 'app', paths: ['/srv/app'], nodes: ['h9'] }] }),
        /h9, which has left/,
      );
    });

    it('has a counterpart in published ports, whose machine is only preferred', () => {
      const text = 'services: {app: {image: x, ports: ["53:53"]}}';
      const preferred = (result: Result) =>
        result.pod('app').affinity.nodeAffinity.preferredDuringSchedulingIgnoredDuringExecution[0].preference
          .matchExpressions[0].values;
      const running = on({ pods: [podOn(translated(text), 'app', 'h2')] }, text);
      const failedOver = on({ pods: [podOn(running, 'app', 'h1')] }, text);
      assert.deepEqual([on({}, text), running, failedOver].map(preferred), [['h1'], ['h2'], ['h2']]);
    });

    it('is looked for on the machine where up runs', () => {
      const nodes = [node('a', { conditions: [] }), node('b'), node('c', { addresses: [{ address: '192.0.2.3' }] })];
      assert.deepEqual(
        byPreference(nodes, ownNodeIn(nodes, ['192.0.2.3'], 'laptop')).map(({ metadata }) => metadata.name),
        ['c', 'b', 'a'],
      );
    });
  });

  describe('in project directories that contain each other', () => {
    const writer = 'writer: {image: x, volumes: ["./media/new:/new"]}';
    const both = `services: {${writer}, reader: {image: x, volumes: ["./media:/media:ro"]}}`;

    it('is in one volume, and stays there when files appear or the outer mount goes', () => {
      const first = translated(both);
      assert.deepEqual([mountsOf(first, 'writer'), mountsOf(first, 'reader')], [['/new media new'], ['/media media']]);
      const later = translated(`services: {${writer}}`, { 'media/new/a': 'a' }, { claims: bound(first) });
      assert.deepEqual(mountsOf(later, 'writer'), ['/new media new']);
    });

    it('keeps a claim that the inner directory already has, and shows it in the outer one', () => {
      const result = translated(both, {}, { claims: bound(translated(`services: {${writer}}`)) });
      assert.deepEqual(mountsOf(result, 'writer'), ['/new media-new']);
      assert.deepEqual(mountsOf(result, 'reader').slice(0, 2), ['/media media', '/media/new media-new']);
      assert.match(result.warnings.join(), /\.\/media\/new is a volume of its own/);
    });

    it('keeps that claim when only the outer directory is still mounted', () => {
      const outer = 'services: {reader: {image: x, volumes: ["./media:/media"]}}';
      const inner = translated(`services: {${writer}}`);
      for (const first of [inner, translated(both, {}, { claims: bound(inner) })]) {
        const result = translated(outer, {}, { claims: bound(first) });
        assert.deepEqual(mountsOf(result, 'reader'), ['/media media', '/media/new media-new']);
      }
      const unrecorded = bound(inner, () => ({ 'compose.skein.dev/directory': undefined }));
      assert.throws(() => translated(outer, {}, { claims: unrecorded }), /media-new-\w+ may be .* inside \.\/media/);
      assert.equal(claimsOf(translated(both, {}, { claims: unrecorded }), 'reader').split(',').length, 2);
    });

    it('shows in a directory that is copied', () => {
      const result = translated(both, { 'media/index': 'a' });
      assert.deepEqual(mountsOf(result, 'reader'), ['/media media', '/media/new media-new']);
      assert.deepEqual(
        result.pod('reader').volumes[0].projected.sources[0].secret.items.map(({ path }: Json) => path),
        ['index', 'new/.keep'],
      );
    });
  });

  describe('sizes', () => {
    const sized = (options: string, claims: Json[] = []) =>
      translated(
        `services: {db: {image: x, volumes: ["data:/d"]}}\nvolumes: {data: {x-skein: {${options}}}}`,
        {},
        { claims },
      );
    const claim = (result: Result) => result.all('PersistentVolumeClaim')[0];
    const size = (result: Result) => claim(result).spec.resources.requests.storage;

    it('of a volume only grow, and only when the file says so', () => {
      const live = bound(sized('size: 2g'));
      assert.deepEqual(
        ['', 'size: 1g', 'size: 3g'].map((options) => size(sized(options, live))),
        ['2Gi', '2Gi', '3Gi'],
      );
      assert.match(sized('size: 1g', live).warnings.join(), /cannot shrink, so it keeps 2Gi/);
    });

    it('of a claim without a volume follow the file, unless it waits for data', () => {
      const blank = claim(sized(''));
      const smaller = claim(sized('size: 1g', [blank]));
      const restored = { ...blank, spec: { ...blank.spec, dataSourceRef: { kind: 'TrashEntry', name: 'a' } } };
      assert.deepEqual(
        [blank, restored, bound(sized(''))[0]].map((live) => isOutdatedClaim(smaller, live)),
        [true, false, false],
      );
    });
  });

  it('comes first among the warnings, which are grouped', () => {
    const warnings = new Warnings();
    for (const [line, key] of ['a.logging', 'b.logging', 'a.logging'].entries())
      warnings.add({ file: 'c.yaml', line: (line % 2) + 1 }, `${key}: no effect`, { key, kind: 'difference' });
    warnings.add({ file: 'c.yaml', line: 9 }, 'b.volumes: lost', { key: 'b.volumes', kind: 'data' });
    assert.deepEqual(warnings.lines(), [
      'Warning about data: c.yaml:9: b.volumes: lost',
      'Warning: c.yaml:1: a.logging: no effect',
      '    also c.yaml:2: b.logging',
    ]);
  });
});

describe("a Compose project's images", () => {
  const compose = (more = '') => `services: {web: {image: web, ${more}}}`;
  const knownImages = imagesWith({ web: {} });
  const plan = (text: string, known = knownImages, pullsAll = false, pods: Json[] = []) =>
    planInspections(translated(text).translation, known, pods, pullsAll);

  it('are pulled where the service runs, when they are new or their tags are to be followed', () => {
    const policies = (...args: Parameters<typeof plan>) =>
      plan(...args).flatMap(({ specs }) =>
        specs.map((spec) => `${spec.containers[0]?.imagePullPolicy} ${spec.nodeName}`),
      );
    assert.deepEqual(policies(compose()), []);
    assert.deepEqual(policies(compose(), new Map(), false, [podOn(translated(compose()), 'web', 'h2')]), [
      'IfNotPresent h2',
    ]);
    assert.deepEqual(
      [policies(compose('pull_policy: always')), policies(compose(), knownImages, true)],
      [['Always undefined'], ['Always undefined']],
    );
    assert.deepEqual(policies(compose('pull_policy: never'), knownImages, true), ['Never undefined']);
  });

  it('are read again without an announcement if their runtime gave no settings', () => {
    const unread = new Map([['web', { reference: 'web', id: 'sha256:1', isPinned: false }]]);
    const unchanged = (...args: Parameters<typeof plan>) => plan(...args).map(({ isUnchanged }) => isUnchanged);
    assert.deepEqual(unchanged(compose(), unread), [true]);
    assert.deepEqual(unchanged(compose(), unread, true), [false]);
    assert.deepEqual(unchanged(compose(), new Map()), [false]);
  });

  it('replace the pods exactly when a tag has moved', () => {
    const [inspection] = plan(compose(), knownImages, true);
    const after = (id: string) => {
      const known = new Map([['web', knownAfter(inspection!, { id }, knownImages.get('web'))]]);
      const result = translated(compose(), {}, { knownImages: known });
      assert.deepEqual(recordedImages(result.objects), known);
      return result.container('web').image;
    };
    assert.deepEqual(
      [after(knownImages.get('web')!.id), after('docker.io/library/web@sha256:2')],
      ['web@sha256:1', 'web@sha256:2'],
    );
  });

  it('do not count as read with the settings of another image', () => {
    const before = knownImages.get('web');
    const [changed] = plan('services: {web: {image: "web:2"}}');
    const [moved] = plan(compose(), knownImages, true);
    assert.equal(knownAfter(changed!, { id: 'other' }, before).settings, undefined);
    assert.equal(knownAfter(moved!, { id: 'other' }, before).settings, undefined);
  });

  it('are told apart when they cannot be pulled, are on their way, or a kubelet does not report them', () => {
    const outcome = (state: object) =>
      outcomeOf({ metadata: {}, spec: { nodeName: 'a' }, status: { containerStatuses: [{ state }] } } as Json).type;
    assert.deepEqual(
      ['ErrImagePull', 'ContainerCreating', 'RunContainerError'].map((reason) => outcome({ waiting: { reason } })),
      ['failed', 'waiting', 'unknown'],
    );
  });

  it('are reported within a limit, whatever they declare', () => {
    const many = Object.fromEntries(Array.from({ length: 5_000 }, (_, port) => [`${port}/tcp`, {}]));
    const reported = (config: unknown) =>
      parseImageReport(imageReportText({ id: 'a', settings: imageSettingsOf(config) }))?.settings;
    assert.deepEqual(reported({ ExposedPorts: many, Volumes: { 'a/../b': {}, '/': {} }, Healthcheck: 7 }), {
      Volumes: ['/b'],
      ExposedPorts: [],
    });
    assert.equal(reported({ Volumes: many }), undefined);
  });
});
