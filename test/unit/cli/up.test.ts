/** `skein up` and `down` against the real API server. It has no controllers here, so no service ever becomes healthy. */
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { KubeObject } from '../../../src/api/object.js';
import { DEPLOYMENTS, SECRETS, SERVICES } from '../../../src/api/resource.js';
import { startWithProjects, type ProjectsCluster } from './projects-cluster.js';
import { skein } from './terminal.js';

describe('skein up on an API server', function () {
  this.timeout(60_000);
  let cluster: ProjectsCluster;
  let dir: string;
  before(async () => {
    cluster = await startWithProjects();
    dir = mkdtempSync(join(tmpdir(), 'skein-up-'));
    const servers = `clusters: [{name: c, cluster: {server: "${cluster.url}"}}]`;
    writeFileSync(
      join(dir, 'admin.kubeconfig'),
      `${servers}\ncontexts: [{name: x, context: {cluster: c}}]\ncurrent-context: x\n`,
    );
    const web = '{image: "web:$TAG", environment: [TAG, EMPTY=], ports: ["80$TAG:80"], configs: [text]}';
    writeFileSync(join(dir, 'compose.yaml'), `services: {web: ${web}}\nconfigs: {text: {content: é}}`);
  });
  after(async () => {
    await cluster.stop();
    rmSync(dir, { recursive: true });
  });
  const cli = (line: string, tag = '1') =>
    skein([...line.split(' '), '--project-directory', dir], { env: { SKEIN_DATA_DIR: dir, TAG: tag } });
  const state = (namespace = 'shop') =>
    Promise.all(
      [DEPLOYMENTS, SERVICES, SECRETS].map(async (kind) =>
        (
          await cluster.client.list<KubeObject>(kind, { namespace, labelSelector: '!compose.skein.dev/version-of' })
        ).items.map(({ metadata, spec }) => [metadata.name, spec]),
      ),
    );

  it('leaves a first deployment that fails in place, and then finds nothing to change', async () => {
    const { code, err } = await cli('up -p shop --timeout 1ms');
    assert.equal(code, 1);
    assert.match(
      err,
      /^Warning: unlike in Docker,\n(?: {4}.*\n)+error: web: timed out \(starting\)\nThe project is left as it is/,
    );
    assert.equal((await cli('up -p shop --dry-run=server')).out, 'No changes.\n');
  });

  it('shows an update, and takes all of it back when it fails', async () => {
    const before = await state();
    const { out, err } = await cli('up -p shop --timeout 1ms', '2');
    assert.match(out, /update deployment\/web\n {4}~ containers\[0\].image: "web:1" -> "web:2"\n {4}~ variable TAG\n/);
    assert.match(err, /The update was rolled back/);
    assert.deepEqual(await state(), before);
    assert.equal((await cli('up -p shop --dry-run=server')).out, 'No changes.\n');
  });

  it("neither takes over nor deletes another project's objects", async () => {
    const before = await state();
    assert.match(
      (await cli('up -p other -n shop')).err,
      /service\/web exists in the namespace shop and is not part of this project/,
    );
    assert.match((await cli('down -p other -n shop --volumes')).err, /has nothing of the project other/);
    assert.deepEqual(await state(), before);
  });

  it('refuses a project whose objects have the same names as those of another', async () => {
    await cli('up -p my_app --timeout 1ms');
    const before = await state('my-app');
    for (const line of ['up -p my-app', 'up -p my-app --dry-run=server', 'down -p my-app --volumes']) {
      const { code, err } = await cli(line, '2');
      assert.equal(code, 1);
      assert.match(err, /^error: the namespace my-app has the project my_app, whose objects have the same names/);
    }
    assert.deepEqual(await state('my-app'), before);
    assert.equal((await cli('up -p my_app --dry-run=server')).out, 'No changes.\n');
  });

  it('warns of an external volume that does not exist', async () => {
    const text =
      'services: {db: {image: db, volumes: ["kept:/a", "own:/b"]}}\nvolumes: {kept: {external: true}, own: }';
    writeFileSync(join(dir, 'external.yaml'), text);
    const { err } = await cli(`up -p external --dry-run=server -f ${join(dir, 'external.yaml')}`);
    assert.deepEqual(err.match(/the external volume \w+ is no claim/g), ['the external volume kept is no claim']);
    const real = await cli(`up -p external -f ${join(dir, 'external.yaml')}`);
    assert.match(real.err, /^error: the external volume kept is no claim .* run up once without external/m);
    assert.deepEqual([real.code, await state('external')], [1, [[], [], []]]);
  });

  it("shows each problem on one line, whatever the user's text contains", async () => {
    const errorsOf = async (services: object) => {
      writeFileSync(join(dir, 'odd.yaml'), JSON.stringify({ services }));
      return (await cli(`up -p shop --dry-run -f ${join(dir, 'odd.yaml')}`)).err.trimEnd().split('\n');
    };
    const errors = await errorsOf({ 'a\nb': { image: 'a' }, 'c\x1b': { image: 'a' } });
    assert.deepEqual(
      errors.map((line) => /^error: \S+ (services\S+): a service name/.exec(line)?.[1]),
      ['services.a\\nb', 'services.c\\x1b'],
    );
    for (const web of [{ 'x\ny': 1 }, { env_file: 'x\ny' }, { user: '${UNSET:?x\ny}' }, { depends_on: ['x\ny'] }])
      assert.match((await errorsOf({ web: { image: 'a', ...web } })).join('\n'), /^error: .*x\\ny.*$/);
  });
});
