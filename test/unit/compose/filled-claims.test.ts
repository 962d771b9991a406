import assert from 'node:assert/strict';
import { mergesOf } from '../../../src/api/skein/merged-files.js';
import { mountedFiles } from '../../../src/compose/deploy/observation/mounted-files.js';
import { translate } from '../../../src/compose/translate/translate.js';
import { isRisk, Warnings } from '../../../src/compose/warnings.js';
import { read, translated, type Json } from './project.js';

type Result = ReturnType<typeof translated>;
type Files = Record<string, string>;

const app = (volumes: string, more = '') => `services: {app: {image: app, volumes: [${volumes}], ${more}}}`;
const long = (options: string) => app(`{type: bind, source: ./data, target: /data, x-skein: {${options}}}`);
const templateOf = ({ workload }: Result, name = 'app') => workload(name).spec.template;
const filesOf = (result: Result, name = 'app') =>
  mountedFiles(templateOf(result, name), result.container(name))
    .map(({ path }) => path)
    .filter((path) => !path.endsWith('.skein-directory'));
const claimOf = ({ pod }: Result, name = 'app') =>
  pod(name).volumes.find((one: Json) => one.persistentVolumeClaim)?.persistentVolumeClaim.claimName;
const after = ({ all }: Result) => ({
  claims: all('PersistentVolumeClaim').map((one) => ({ ...one, spec: { ...one.spec, volumeName: 'pv' } })),
});

function risks(compose: string, others: Files, options = {}): string[] {
  const { project, files } = read({ files: { 'compose.yaml': compose, ...others } });
  const warnings = new Warnings();
  translate(project, files, { namespace: 'shop', ...options }, warnings.add);
  return warnings.all().flatMap((one) => (isRisk(one) ? [one.text] : []));
}

describe('a project path that a service may write to', () => {
  const files = { 'data/settings': 'a', 'data/more/seed': 'b' };

  it('is kept in a claim that gets its files, and needs no acceptance', () => {
    const result = translated(app('./data:/data'), files);
    assert.equal(result.workload('app').kind, 'StatefulSet');
    assert.match(claimOf(result), /^data-/);
    assert.equal(result.container('app').volumeMounts[0].readOnly, undefined);
    assert.deepEqual(filesOf(result).sort(), ['/data/more/seed', '/data/settings']);
    assert.deepEqual(risks(app('./data:/data'), files), []);
  });

  it('may be a single file', () => {
    const result = translated(app('./app.db:/var/app.db'), { 'app.db': '' });
    assert.match(claimOf(result), /^app-db-/);
    assert.deepEqual(filesOf(result), ['/var/app.db']);
  });

  it('gives the same objects at the next up, and others after an edit', () => {
    const first = translated(app('./data:/data'), files);
    const later = (now: Files) => translated(app('./data:/data'), now, after(first)).objects;
    assert.deepEqual(later(files), first.objects);
    assert.notDeepEqual(later({ ...files, 'data/settings': 'new' }), first.objects);
  });

  it('is a read-only copy with :ro, with several replicas, and on every machine', () => {
    for (const compose of [
      app('./data:/data:ro'),
      app('./data:/data', 'scale: 2'),
      app('./data:/data', 'deploy: {mode: global}'),
    ]) {
      const result = translated(compose, files);
      assert.deepEqual([claimOf(result), result.container('app').volumeMounts[0].readOnly], [undefined, true], compose);
    }
  });

  it('keeps its claim when it becomes read-only, or gets replicas', () => {
    const first = translated(app('./data:/data'), files);
    for (const compose of [app('./data:/data:ro'), app('./data:/data', 'scale: 2')])
      assert.equal(claimOf(translated(compose, files, after(first))), claimOf(first));
  });

  it('is one claim for its writer, its readers, and mounts of a part of it', () => {
    const compose = `services:
      app: {image: app, volumes: [./data:/data]}
      web: {image: web, volumes: [./data:/srv:ro]}
      one: {image: one, volumes: [./data/settings:/settings:ro]}`;
    const result = translated(compose, files);
    assert.equal(result.all('PersistentVolumeClaim').length, 1);
    assert.deepEqual([claimOf(result, 'web'), claimOf(result, 'one')], [claimOf(result), claimOf(result)]);
    assert.deepEqual(filesOf(result, 'one'), ['/settings']);
  });

  it('keeps private files in a Secret', () => {
    assert.equal(translated(app('./.env.app:/app/.env'), { '.env.app': 'A=1' }).all('ConfigMap').length, 0);
    assert.equal(translated(app('./data:/data'), { 'data/tls.key': 'k' }).all('ConfigMap').length, 0);
  });

  it('loses a file that the project has removed only by consent', () => {
    const first = after(translated(app('./data:/data'), files));
    assert.match(
      risks(app('./data:/data'), { 'data/settings': 'a' }, first).join(),
      /no longer has .\/data\/more\/seed/,
    );
  });

  it('is left as it is by a checkout that lacks the path, and with fill: false', () => {
    const first = translated(app('./data:/data'), files);
    for (const [compose, now] of [
      [app('./data:/data'), {}],
      [long('fill: false'), { 'data/settings': 'other' }],
    ] as const) {
      const result = translated(compose, now, after(first));
      assert.deepEqual([claimOf(result), mergesOf(templateOf(result).metadata)], [claimOf(first), []]);
      assert.deepEqual(risks(compose, now, after(first)), []);
    }
  });

  it("asks before it brings files into an earlier release's claim", () => {
    const { claims } = after(translated(app('./data:/data')));
    assert.deepEqual(risks(app('./data:/data'), files, { claims }), []);
    delete claims[0].metadata.annotations['compose.skein.dev/files'];
    assert.match(risks(app('./data:/data'), files, { claims }).join(), /has data already/);
  });

  it('tells the node whose version stays in a conflict', () => {
    assert.equal(mergesOf(templateOf(translated(long('on_conflict: service'), files)).metadata)[0]?.choice, 'service');
    assert.throws(() => translated(long('on_conflict: both'), files), /project.*service/);
  });
});
