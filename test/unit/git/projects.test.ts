import assert from 'node:assert/strict';
import { ignoredBy } from '../../../src/compose/build/dockerignore.js';
import { policySelecting } from '../../../src/api/policy-selection.js';
import { previewLimits } from '../../../src/cli/git/objects.js';
import { slugOf } from '../../../src/git/runner/preview-project.js';
import { plain } from '../../../src/compose/read/tree.js';
import type { Json } from '../compose/project.js';
import { settingsOf } from '../../../src/cli/git/settings.js';
import { withBases } from '../../../src/git/runner/build-plan.js';
import { directoriesIn } from '../../../src/git/runner/projects.js';
import { ADDRESS, fixture, read, treeOf, type Contents } from './commit.js';

const web = (keys = '') => ({ 'compose.yaml': `services: {web: {image: web, ${keys}}}` });
const mounting = (path: string) => web(`volumes: ["${path}:/x:ro"]`);
const link = (target: string) => ({ kind: 'link', target }) as const;

describe('a project from Git', () => {
  const refusals: Record<string, [Contents, RegExp]> = {
    'a mount that leaves the repository': [mounting('../data'), /leads out of the repository/],
    'an absolute env_file': [web('env_file: /outside/keys'), /leads out of the repository/],
    'an absolute link': [{ ...web(), '.env': link('/outside/keys') }, /leads out of the repository/],
    'a link that climbs through another': [{ ...mounting('./b'), 'd/a': link('..'), b: link('d/a/..') }, /leads out/],
    'a loop of links': [{ ...mounting('./a'), a: link('a') }, /loop of symbolic links/],
    'the home directory': [mounting('~/data'), /no home directory/],
    'a submodule': [{ ...mounting('./lib/x'), lib: { kind: 'submodule' } }, /"lib" is a submodule/],
    'a pointer of LFS': [{ ...mounting('./a'), a: 'version https://git-lfs.github.com/spec/v1\n' }, /in Git LFS/],
    'a build without a builder': [{ 'compose.yaml': 'services: {web: {build: .}}' }, /may not build.*--build NODE/],
    "a variable of the runner's environment": [web('command: "${PATH:?unset}"'), /unset/],
  };
  for (const [what, [contents, message]] of Object.entries(refusals))
    it(`refuses ${what}`, () => assert.rejects(read(contents), message));

  it('does not take the file of a directory above', () =>
    assert.rejects(read({ ...web(), 'a/README': '' }, { path: ['*'] }, { directory: 'a' }), /"a" has no Compose file/));

  it("has the name in its file, else the source's, or its directory's if there may be several", async () => {
    const nameOf = async (path: string, head = '') =>
      (await read({ 'deploy/compose.yaml': head + web()['compose.yaml'] }, { path: [path] }, { directory: 'deploy' }))
        .project.name;
    assert.deepEqual(
      [await nameOf('deploy', 'name: own\n'), await nameOf('deploy'), await nameOf('*')],
      ['own', 'shop', 'deploy'],
    );
  });

  it('changes only with the files and variables that it uses', async () => {
    const contents = { ...web('volumes: ["./www:/x:ro"], environment: [USED]'), 'www/a': '1' };
    const digest = async (more = {}, variables = {}, id = 'c2') =>
      (await read({ ...contents, ...more }, {}, { id, variables })).digest;
    const first = await digest({}, {}, 'c1');
    assert.equal(await digest({ README: '', '.env': 'OTHER=1' }, { UNUSED: '1' }), first);
    for (const changed of [digest({ 'www/a': '2' }), digest({ 'www/b': '' }), digest({}, { USED: '1' })])
      assert.notEqual(await changed, first);
  });
});

describe('the variables of a source', () => {
  const environmentOf = async (...args: Parameters<typeof read>) =>
    (plain((await read(...args)).project.model) as Json).services.web.environment;
  const withFile = web('env_file: .env');

  it('are the file .env if Git has none, whatever their values', async () => {
    const variables = { A: 'plain', B: "it's $5 #1", C: ' a\\', D: 'two\r\nlines "\\n" ${A}', E: '', F: 'a $b' };
    assert.deepEqual(await environmentOf(withFile, {}, { variables, own: { A: 'own' } }), { ...variables, A: 'own' });
  });

  it("change a file in Git only if they are the project's own", async () => {
    const stored = { variables: { A: 'shared' }, own: { B: 'own' } };
    assert.deepEqual(await environmentOf({ ...withFile, '.env': 'A=1\nB=2' }, {}, stored), { A: '1', B: 'own' });
  });

  it('go into a Secret where that file is mounted, and into no copy of its directory', async () => {
    const file = 'services: {web: {image: web, configs: [env], volumes: [".:/app:ro"]}}\nconfigs: {env: {file: .env}}';
    const { objects } = await read({ 'compose.yaml': file }, {}, { variables: { A: 'hidden' } });
    assert.doesNotMatch(JSON.stringify(objects), /hidden/);
    assert.equal(JSON.stringify(objects).split(btoa('A=hidden\n')).length, 2);
  });

  it('are advised for a missing env_file, and not to commit it', () =>
    assert.rejects(read(withFile), /\.env does not exist; commit it only if SOPS .* skein git env set shop/));

  it('include PWD', async () => {
    const { objects } = await read({ ...mounting('${PWD}/conf'), 'conf/a': 'text' });
    assert.deepEqual(objects, (await read({ ...mounting('./conf'), 'conf/a': 'text' })).objects);
  });
});

describe('secrets in Git', () => {
  const withEnv = (text: string) => read({ ...web(), '.env': text });
  const sops = fixture('sops.env');

  it('are read from the files of sops, also as Windows saves them', async () => {
    for (const text of [sops, fixture('sops-partial-mac.env'), `\uFEFF${sops.replaceAll('\n', '\r\n')}`]) {
      const { project, files } = await withEnv(text);
      assert.deepEqual(['PASSWORD', 'EMPTY', 'QUOTED', 'PORT_unencrypted'].map(project.lookup), [
        'correct horse',
        '',
        'two\nlines=ü',
        '80',
      ]);
      assert.ok(files.secrets.has('correct horse'));
    }
  });

  it('are refused after any change without sops', async () => {
    const edits = [
      [/^PASSWORD.*\n/m, ''],
      [/^PASSWORD/m, 'OTHER'],
      [/=80/, '=81'],
      [/^/, 'NEW=1\n'],
      [/^sops_mac.*\n/m, ''],
    ] as const;
    for (const [pattern, text] of edits) await assert.rejects(withEnv(sops.replace(pattern, text)), /its MAC is wrong/);
    await assert.rejects(withEnv(sops.replace('=age1', '=age2')), /not encrypted for age1/);
  });

  it('are read from the files of age, and fail only the project that needs a damaged one', async () => {
    const contents = { 'key.age': fixture('key.age'), 'other.age': 'damaged' };
    assert.deepEqual([...(await read({ ...contents, ...mounting('./key') })).files.secrets], ['from age']);
    await assert.rejects(read({ ...contents, ...mounting('./other') }), /"other" cannot be decrypted/);
  });
});

describe('a build from Git', () => {
  it('gets the files that are not ignored, and none decrypted', async () => {
    const contents = {
      ...web('build: .'),
      Dockerfile: 'FROM a',
      '.dockerignore': '*\r\n!key*\r\n!d/kept',
      'key.age': fixture('key.age'),
      'd/kept': '',
      'd/not': '',
    };
    const [plan] = (await read(contents, { build: 'a' })).builds;
    assert.deepEqual(
      plan?.context.map(({ name }) => name),
      ['.dockerfile.skein', '.dockerignore', 'key.age', 'd', 'd/kept'],
    );
    assert.deepEqual(plan.context[2]?.content, Buffer.from(fixture('key.age')));
    assert.equal((await read({ ...contents, 'd/not': 'changed' }, { build: 'a' })).builds[0]?.digest, plan.digest);
  });

  it('is left out without a builder if the service names an image', async () => {
    assert.deepEqual((await read(web('build: .'))).translation.builds, []);
  });

  it('refuses what would reach beyond the repository or its pod', async () => {
    for (const build of [
      '..',
      '"https://example.com/a.git"',
      '{dockerfile: /outside}',
      '{network: host}',
      '{ssh: [default]}',
    ])
      await assert.rejects(
        read({ ...web(`build: ${build}`), Dockerfile: '' }, { build: 'a' }),
        /the repository|a build from Git/,
      );
  });

  it("follows the rules of Docker's documentation for .dockerignore", () => {
    const isIgnored = ignoredBy('# a\n*/temp*\ntemp?\n**/*.go\n*.md\n!README*.md\nREADME-secret.md\n/out/\n[a-b].c');
    const ignored = [
      'a/temporary',
      'a/temp/b',
      'tempa',
      'a.go',
      'a/b/c.go',
      'a.md',
      'README-secret.md',
      'out/a',
      'b.c',
    ];
    assert.deepEqual(
      [...ignored, '# a', 'a/b/temp', 'temp', 'ago', 'a/a.md', 'README.md', 'a/out', 'c.c'].filter(isIgnored),
      ignored,
    );
  });
});

describe('a preview', () => {
  const preview = (text: string, more = {}) =>
    read({ 'compose.yaml': text, ...more }, { previews: '*', domain: 'try.test' });
  const urlsOf = async (services: string) =>
    (await preview(`services: {${services}}`)).translation.services.flatMap(({ urls }) => urls).sort();

  it('opens the internet only to the services that are not on internal networks alone', async () => {
    const { translation } = await preview(`
      services: {web: {image: a, networks: [default, back]}, db: {image: a, networks: [back]}}
      networks: {back: {internal: true}}`);
    const policies = previewLimits('try', 'try-1').flatMap(([{ kind }, one]) =>
      kind === 'NetworkPolicy' ? [one] : [],
    );
    const toInternet = policies.filter((one) => JSON.stringify(one).includes('ipBlock'));
    const selectedBy = (some: readonly object[]) =>
      translation.services.flatMap(({ name, workload }) =>
        policySelecting((workload as Json).spec.template, some as Json) ? [name] : [],
      );
    assert.deepEqual(selectedBy(policies).sort(), ['db', 'web']);
    assert.deepEqual(selectedBy(toInternet), ['web']);
  });

  it("replaces production's hosts, and keeps services together that share one", async () => {
    const routed = (more = '') => `{image: a, x-skein: {host: shop.test, port: 80, ${more}}}`;
    assert.deepEqual(await urlsOf(`web: ${routed()}, api: ${routed('path: /api')}, db: {image: a, ports: [5432]}`), [
      'https://web-fix.try.test/',
      'https://web-fix.try.test/api',
    ]);
  });

  it('gives hosts to the public ports of a project that has none', async () => {
    assert.deepEqual(await urlsOf('web: {image: a, ports: ["80:81"]}, admin: {image: a, ports: ["127.0.0.1:82:82"]}'), [
      'https://web-fix.try.test/',
    ]);
  });

  it('publishes no port, and has volumes of its own', async () => {
    const { objects } = await preview(`
      services: {web: {image: a, ports: ["80:80"], volumes: ["a:/a", "b:/b"]}}
      volumes: {a: {external: true}, b: {driver_opts: {type: nfs, device: "files.test:/shop"}}}`);
    assert.equal(objects.filter(({ kind }) => kind === 'PersistentVolumeClaim').length, 2);
    assert.doesNotMatch(JSON.stringify(objects), /LoadBalancer|hostPort|files\.test/);
  });

  it('has its own override file and variables', async () => {
    const { objects } = await preview(web()['compose.yaml'], {
      '.env': fixture('sops.env').replace('=age1', '=age2'),
      '.env.preview': 'URL=web-${SKEIN_PREVIEW}',
      'compose.preview.yaml': 'services: {seed: {image: a, command: "${URL}"}}',
    });
    assert.ok(JSON.stringify(objects).includes(btoa('web-fix.try.test')));
  });

  it("has none of production's values in an env_file, a mount or a build", async () => {
    const file = 'services: {web: {build: ., env_file: [.env, db/db.env], volumes: ["./db:/db:ro"]}}';
    const files = {
      '.env': 'A=production',
      '.env.preview': 'A=1',
      'db/db.env': 'B=production',
      'db/db.env.preview': '',
    };
    const flags = { previews: '*', domain: 'try.test', build: 'a' };
    const { objects, builds } = await read({ 'compose.yaml': file, Dockerfile: 'FROM a', ...files }, flags);
    const secrets = objects.flatMap((one: Json) => Object.values<string>(one.kind === 'Secret' ? one.data : {}));
    const texts = [
      ...secrets.map((one) => atob(one)),
      ...(builds[0]?.context ?? []).map(({ content }) => (Buffer.isBuffer(content) ? content.toString() : '')),
    ];
    assert.ok(texts.includes('1') && texts.includes('A=1'));
    assert.doesNotMatch(texts.join(), /production/);
  });

  it("is held while it would read production's variables, until it has a file of its own", async () => {
    const flags = { previews: '*', domain: 'try.test', build: 'a' };
    for (const [path, keys] of [
      ['.env', 'image: a'],
      ['config/mail', 'image: a, env_file: config/mail'],
      ['db/db.env', 'image: a, volumes: ["./db:/db:ro"]'],
      ['app/.env.production', 'build: app'],
    ] as const) {
      const files = {
        'compose.yaml': `services: {web: {${keys}}}`,
        'app/Dockerfile': 'FROM a',
        'other.env': 'A=1',
        [path]: 'SMTP=mail',
      };
      await assert.rejects(read(files, flags), /has production's values.*commit ".*\.preview"/, path);
      await read({ ...files, [`${path}.preview`]: 'SMTP=none' }, flags);
      await read(files, { build: 'a' });
    }
  });

  it('gets a short label that no other branch has', () => {
    assert.equal(slugOf('Preview/a_b'), 'preview-a-b');
    assert.notEqual(slugOf('preview-a-b', ['preview-a-b']), 'preview-a-b');
    assert.equal(slugOf('a'.repeat(200)).length, 31);
  });
});

describe('the directories of a Git source', () => {
  const file = 'services: {web: {image: web}}';
  const found = (paths: string[], contents: Contents) =>
    directoriesIn(treeOf(contents), { ...settingsOf(ADDRESS, {}, undefined), paths });

  it('include links, but no directory twice', async () => {
    const contents = {
      'apps/again': link('blog'),
      'apps/blog/compose.yaml': file,
      'apps/loop': link('loop'),
      'apps/shop': link('../teams/shop'),
      'teams/shop/compose.yaml': file,
    };
    assert.deepEqual(found(['apps/*'], contents), ['apps/blog', 'apps/shop']);
    const { project } = await read(contents, { path: ['apps/shop'] }, { directory: 'apps/shop' });
    assert.equal(project.name, 'shop');
  });

  it('are refused if one that is named leads out of the repository', () => {
    assert.throws(
      () => found(['a', 'b'], { 'a/compose.yaml': file, b: link('/srv') }),
      /"b" leads out of the repository/,
    );
  });
});

describe('a build from Git that uses the image of another service', () => {
  it('comes after that one, and is repeated when that image is new', async () => {
    const { builds } = await read(
      {
        'compose.yaml': `services:
  shop: {build: {dockerfile_inline: FROM parent, additional_contexts: {parent: "service:common"}}}
  common: {build: {dockerfile_inline: FROM scratch}, profiles: [bases]}`,
      },
      { build: 'h1' },
    );
    assert.deepEqual(
      builds.map(({ service }) => service),
      ['common', 'shop'],
    );
    const [first, second] = ['one', 'two'].map((image) => withBases(builds[1]!, new Map([['common', image]])));
    assert.deepEqual(first!.options.contexts, [{ name: 'parent', value: 'docker-image://one' }]);
    assert.notEqual(first!.digest, second!.digest);
    assert.equal(withBases(builds[0]!, new Map()), builds[0]);
  });
});
