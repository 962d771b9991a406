/** What `skein up --import` copies where, and when it refuses. */
import assert from 'node:assert/strict';
import { importMarkOf } from '../../../src/api/storage/imports.js';
import type { DockerContainer, DockerVolume } from '../../../src/cli/compose/import/docker.js';
import { refuseOtherData, refuseUnfinished, withMark } from '../../../src/compose/deploy/observation/import-marks.js';
import { planImport, writersText } from '../../../src/cli/compose/import/plan.js';
import { receiversFor } from '../../../src/cli/compose/import/receivers.js';
import { sized } from '../../../src/cli/compose/import/sizes.js';
import { translate } from '../../../src/compose/translate/translate.js';
import { DIRECTORY, imagesWith, read, translated, type Json } from '../compose/project.js';
import { stored } from '../../support/stored.js';

const GIB = 2 ** 30;
const [ANONYMOUS, OTHER] = ['a'.repeat(64), 'b'.repeat(64)];
const pathOf = (volume: string) => `/docker/${volume}/_data`;

const volume = (Name: string, more: Partial<DockerVolume> = {}): DockerVolume => ({
  Name,
  Driver: 'local',
  Mountpoint: pathOf(Name),
  Labels: Name.startsWith('shop_') ? { 'com.docker.compose.project': 'shop' } : null,
  Options: null,
  ...more,
});

/** `mounts` has a volume's name or an absolute path for each path of the container. */
function container(name: string, mounts: Record<string, string>, more: Json = {}): DockerContainer {
  const [project = '', service = '', number = ''] = name.split('-');
  const Labels = {
    'com.docker.compose.project': project,
    'com.docker.compose.service': service,
    'com.docker.compose.container-number': number,
    'com.docker.compose.oneoff': number === 'run' ? 'True' : 'False',
  };
  const Mounts = Object.entries(mounts).map(([Destination, source]) => ({
    Destination,
    RW: more.isReadOnly !== true,
    ...(source.startsWith('/')
      ? { Type: 'bind', Source: source }
      : { Type: 'volume', Name: source, Source: pathOf(source) }),
  }));
  return {
    Name: `/${name}`,
    Image: '',
    State: { Running: false },
    Config: { Labels },
    HostConfig: {},
    Mounts,
    ...more,
  };
}

interface Machine {
  readonly volumes?: readonly DockerVolume[];
  readonly containers?: readonly DockerContainer[];
  /** Files by their paths, absolute or in the project. */
  readonly files?: readonly string[];
  /** The targets of symbolic links to directories. */
  readonly links?: Readonly<Record<string, string>>;
}

function planned(compose: string, { volumes = [], containers = [], files: paths = [], links = {} }: Machine) {
  const { project, files } = read({
    files: { 'compose.yaml': compose, ...Object.fromEntries(paths.map((one) => [one, ''])) },
  });
  const knownImages = imagesWith({ db: { Volumes: { '/srv/data': {} } }, web: {}, job: {} });
  const translation = translate(
    project,
    files,
    { namespace: 'shop', knownImages, importsDirectories: true },
    () => undefined,
  );
  const stat = (path: string) =>
    volumes.some(({ Mountpoint }) => Mountpoint === path)
      ? { kind: 'directory' as const, mode: 0o755, realPath: path }
      : files.stat(links[path] ?? path);
  const isEmpty = (path: string) => files.list(path).length === 0;
  const { claims, warnings, mayLackData } = planImport({
    project,
    translation,
    containers,
    volumes,
    files: { stat, isEmpty },
  });
  const lines = claims.flatMap(({ name, parts }) =>
    parts.map(({ directory, path, hidden }) =>
      `${directory} > ${name}/${path} ${hidden.map((one) => `-${one}`).join(' ')}`
        .replaceAll(/-[0-9a-f]{10}\b/g, '')
        .trim(),
    ),
  );
  return { lines, warnings, mayLackData, translation };
}

describe('the plan of an import', () => {
  const NESTED = 'services: {db: {image: db, volumes: ["data:/srv"]}}\nvolumes: {data: {}}';

  it('finds volumes by their names after docker compose down, and says which are missing', () => {
    const compose = `services: {web: {image: web, volumes: ["my_data:/a", "fixed:/b", "new:/c", /cache]}}
volumes: {my_data: {}, fixed: {name: Own.Name}, new: {}}`;
    const { lines, warnings } = planned(compose, {
      volumes: [volume('shop_my_data'), volume('Own.Name'), volume('new')],
    });
    assert.deepEqual(lines, ['/docker/shop_my_data/_data > my-data/', '/docker/Own.Name/_data > own-name/']);
    assert.equal(warnings.length, 2);
    assert.match(warnings[0]!, /^the Docker volume shop_new does not exist, so the volume new starts empty/);
    assert.match(warnings[1]!, /^no Docker container of web has a volume at \/cache/);
  });

  it("puts an image's VOLUME at its place in the named volume around it", () => {
    const { lines, warnings } = planned(NESTED, {
      volumes: [volume('shop_data'), volume(ANONYMOUS)],
      containers: [container('shop-db-1', { '/srv': 'shop_data', '/srv/data': ANONYMOUS })],
      files: [`${pathOf('shop_data')}/data/old`],
    });
    assert.deepEqual(lines, ['/docker/shop_data/_data > data/ -data', `${pathOf(ANONYMOUS)} > data/data`]);
    assert.match(warnings.join(), /^the Docker volume shop_data has files in data that another volume hides/);
  });

  it("gives each replica its own anonymous volume, and ignores other projects' and one-off containers", () => {
    const { lines, warnings } = planned('services: {db: {image: db, deploy: {replicas: 2}}}', {
      volumes: [ANONYMOUS, OTHER, 'x', 'third'].map((name) => volume(name)),
      containers: [
        container('other-db-1', { '/srv/data': 'x' }),
        container('shop-db-run', { '/srv/data': 'x' }),
        container('shop-db-11', { '/srv/data': 'third' }),
        container('shop-db-10', { '/srv/data': OTHER }),
        container('shop-db-2', { '/srv/data': ANONYMOUS }),
      ],
      files: [`${pathOf('third')}/row`],
    });
    assert.deepEqual(lines, [
      `${pathOf(ANONYMOUS)} > db-anonymous/0/srv-data`,
      `${pathOf(OTHER)} > db-anonymous/1/srv-data`,
    ]);
    assert.match(warnings.join(), /^the Docker volume third has files, but .* it is not imported$/);
  });

  it('takes the directories that a service can write to, with those inside them', () => {
    const compose = `services:
  web: {image: web, volumes: ["./media:/media", "./conf:/conf:ro", "./missing:/missing"]}
  job: {image: job, volumes: ["./media/new:/new:ro", {type: bind, source: ./media/big, target: /big, x-skein: {size: 1t}}]}`;
    const files = ['media/a', 'media/new/b', 'media/big/c', 'conf/d'];
    const { lines, warnings, translation } = planned(compose, { files });
    assert.deepEqual(lines, [`${DIRECTORY}/media > media/ -big`, `${DIRECTORY}/media/big > media-big/`]);
    assert.match(warnings.join(), /^\.\/missing does not exist/);

    const claims = translation.claims.map(({ object }) => ({ ...object, status: { phase: 'Bound' as const } }));
    const later = translated(compose, Object.fromEntries(files.map((one) => [one, ''])), { claims });
    for (const { name, workload } of translation.services)
      assert.deepEqual(
        later.container(name).volumeMounts,
        (workload.spec as Json).template.spec.containers[0].volumeMounts,
      );
  });

  it('may lack data if a volume has no source or stays behind, but not for a directory that never existed', () => {
    const compose =
      'services: {web: {image: web, volumes: ["data:/a", "./uploads:/b", "./new:/c"]}}\nvolumes: {data: {}}';
    const files = ['uploads/photo', `${pathOf('shop_old')}/row`];
    const lacks = (...names: string[]) =>
      planned(compose, { files, volumes: names.map((one) => volume(one)) }).mayLackData;
    assert.equal(lacks('shop_data'), false);
    assert.equal(lacks('prod_data'), true);
    assert.equal(lacks('shop_data', 'shop_old'), true);
    assert.equal(planned(NESTED, { volumes: [volume('shop_data')] }).mayLackData, true);
  });

  it('refuses directories that share files through a symbolic link', () => {
    const compose =
      'services: {web: {image: web, volumes: ["./data:/a"]}, job: {image: job, volumes: ["./current:/b"]}}';
    for (const target of ['data/v2', 'data']) {
      const links = { [`${DIRECTORY}/current`]: `${DIRECTORY}/${target}` };
      assert.throws(() => planned(compose, { files: ['data/v2/row'], links }), /share files through a symbolic link/);
    }
  });

  it('follows the container if the file now names a new volume, and refuses if both have files', () => {
    const compose = 'services: {web: {image: web, volumes: ["data:/data"]}}\nvolumes: {data: {}}';
    const machine = { volumes: [volume('shop_data')], containers: [container('shop-web-1', { '/data': '/mnt/old' })] };
    assert.deepEqual(planned(compose, { ...machine, files: ['/mnt/old/row'] }).lines, ['/mnt/old > data/']);
    assert.throws(
      () => planned(compose, { ...machine, files: ['/mnt/old/row', `${pathOf('shop_data')}/row`] }),
      /both the Docker volume shop_data and \/mnt\/old have files for the same place in the volume data/,
    );
  });

  it('refuses a volume whose files are not at its mount point', () => {
    for (const more of [{ Driver: 'rclone' }, { Options: { type: 'nfs', device: ':/export' } }])
      assert.throws(
        () => planned(NESTED, { volumes: [volume('shop_data', more)] }),
        /has a driver or a device of its own/,
      );
  });

  it('names the commands that stop every writer', () => {
    const running = { State: { Running: true } };
    const HostConfig = { PortBindings: { '80/tcp': [{ HostPort: '8080' }], '81/tcp': null } };
    const textOf = (...containers: DockerContainer[]) =>
      writersText('shop', containers, [pathOf('shop_data')], { stat: () => undefined });
    const harmless = [
      container('shop-db-1', { '/srv': 'shop_data' }),
      container('reader', { '/srv': 'shop_data' }, { ...running, isReadOnly: true }),
      container('neighbour', { '/srv': 'shop_data2' }, running),
    ];
    assert.equal(textOf(...harmless), undefined);
    const text = textOf(
      ...harmless,
      container('shop-web-1', {}, { ...running, HostConfig }),
      container('shop-db-run', {}, running),
      container('writer', { '/x': `${pathOf('shop_data')}/sub` }, running),
    );
    assert.match(text!, /running: shop-web-1 \(holds port 8080\), shop-db-run, writer\n/);
    assert.match(text!, /\n {4}docker compose -p shop stop\n {4}docker stop shop-db-run writer$/);
  });

  it('sizes a claim for twice its files, and refuses a given size that is too small', () => {
    const compose =
      'services: {web: {image: web, volumes: ["a:/a", "b:/b"]}}\nvolumes: {a: {}, b: {x-skein: {size: 2g}}}';
    const [free, fixed] = translated(compose).translation.claims;
    const sizeOf = (plan: Json, bytes: number) => sized(plan, bytes).object.spec?.resources?.requests?.['storage'];
    assert.deepEqual([sizeOf(free, GIB), sizeOf(free, 30.2 * GIB), sizeOf(fixed, GIB)], ['10Gi', '61Gi', '2Gi']);
    assert.throws(
      () => sizeOf(fixed, 1.9 * GIB),
      /the volume b has 2Gi, but its 1.9 GiB of files need at least 2221Mi/,
    );
  });

  it('makes connected volumes together, on a machine that suits all their services', () => {
    const { translation } = translated(`services:
  web: {image: web, volumes: ["a:/a"]}
  job: {image: job, volumes: ["a:/a", "b:/b", "kept:/k", "new:/n"], deploy: {placement: {constraints: [node.hostname == h2]}}}
  db: {image: db, volumes: ["c:/c"]}
volumes: {a: {}, b: {}, c: {}, kept: {}, new: {}}`);
    const receivers = receiversFor(translation, { project: 'shop', namespace: 'shop' }, ['a', 'b', 'c'], ['kept']);
    const shown = receivers.map(({ pod: { spec } }) => [
      spec?.volumes?.map(({ name }) => name).join(),
      JSON.stringify(spec?.affinity).includes('h2'),
    ]);
    assert.deepEqual(shown.map(String).toSorted(), ['a,b,kept,true', 'c,false']);
  });
});

describe('the claims of an import', () => {
  const claim = (name: string, mark?: string, spec: object = { volumeName: 'pv' }) =>
    stored(withMark({ metadata: { name, namespace: 'shop' }, spec }, mark));

  it('keep a plain up away until all are complete', () => {
    refuseUnfinished([claim('a'), claim('b', 'complete')]);
    for (const mark of ['0123456789', 'failed', ''])
      assert.throws(
        () => refuseUnfinished([claim('a', 'complete'), claim('b', mark), claim('c')]),
        /delete pvc a b -n shop\.$/,
      );
    assert.equal(importMarkOf(withMark(claim('a', 'complete'), undefined)), undefined);
  });

  it('are never those with other data', () => {
    refuseOtherData(
      [claim('a', 'failed'), claim('b', 'complete'), claim('c', undefined, {}), claim('d')],
      ['a', 'b', 'c'],
    );
    assert.throws(() => refuseOtherData([claim('a', 'failed'), claim('b')], ['a', 'b']), /never overwrites one: b\./);
    assert.throws(() => refuseOtherData([claim('a', 'complete')], ['a']), /never overwrites one: a\./);
    assert.throws(() => refuseOtherData([claim('a', 'failed')], ['b']), /its source is gone/);
  });
});

describe('an import of a single file', () => {
  it('lacks no data, because the file comes with the project', () => {
    const lacks = (mount: string) =>
      planned(`services: {web: {image: web, volumes: ["./up:/up", "${mount}"]}}`, {
        files: ['up/one', 'app.db', 'app.conf'],
      }).mayLackData;
    assert.deepEqual(['./app.db:/a', './app.db:/a:ro', './app.conf:/a'].map(lacks), [false, false, false]);
  });
});
