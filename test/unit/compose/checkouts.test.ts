/** The same project, deployed by users with other rights and from other checkouts. */
import assert from 'node:assert/strict';
import type { Stored } from '../../../src/api/object.js';
import { allowedPathIn } from '../../../src/api/skein/machine-access.js';
import { NEW_PROJECT } from '../../../src/compose/translate/exposure.js';
import { read, translated, type Json } from './project.js';

describe('a project that is deployed again', () => {
  const file = (more = '') => `services: {db: {image: db, ports: ["5432:5432"], ${more}}}`;
  const first = translated(file(), {}, { machines: { nodes: undefined, pods: [], homes: [] } });
  const pod = { metadata: first.workload('db').spec.template.metadata, spec: { nodeName: 'h2' } } as Stored<Json>;
  const later = { existing: first.objects, machines: { nodes: undefined, pods: [pod], homes: [] } };

  it('prefers the machine of a published service only once its pod is replaced anyway', () => {
    assert.deepEqual(translated(file(), {}, later).workload('db'), first.workload('db'));
    assert.match(JSON.stringify(translated(file('user: db'), {}, later).pod('db').affinity), /preferred.*"h2"/);
  });

  it('keeps the modes of read-only files that differ only by a umask', () => {
    function modeAfter(mode: number): number {
      const compose = file('volumes: ["./a:/a:ro"]');
      const itemOf = (one: ReturnType<typeof translated>) =>
        one.pod('db').volumes[0].projected.sources[0].secret.items[0];
      const before = translated(compose, { a: 'text' });
      itemOf(before).mode = mode;
      return itemOf(translated(compose, { a: 'text' }, { existing: before.objects })).mode;
    }
    assert.deepEqual([modeAfter(0o664), modeAfter(0o755)], [0o664, 0o644]);
  });
});

describe('a namespace with allowed paths', () => {
  it('mounts what is inside one through it, and leaves the others to be refused', () => {
    const access = { paths: ['/srv/media', '/srv/notes:ro'].map(allowedPathIn), ports: new Set<number>() };
    const mounts = '["/srv/media/films/new:/a", "/srv/media/:/b", "/srv/notes/a:/c:ro", "/srv/notes/b:/d", "/srv:/e"]';
    const { pod, container } = translated(
      `services: {web: {image: web, volumes: ${mounts}}}`,
      {},
      { exposure: { ...NEW_PROJECT, access } },
    );
    const pathOf = (name: string) => pod('web').volumes.find((one: Json) => one.name === name).hostPath.path;
    assert.deepEqual(
      container('web').volumeMounts.map(({ name, subPath = '' }: Json) => `${pathOf(name)} ${subPath}`.trim()),
      ['/srv/media films/new', '/srv/media', '/srv/notes a', '/srv/notes/b', '/srv'],
    );
  });
});

describe('a file of SOPS on a disk', () => {
  it('is named in a warning, since only skein git decrypts it', () => {
    const env = 'A=ENC[AES256_GCM,data:QQ==]\nsops_mac=ENC[AES256_GCM,data:QQ==]\n';
    const yaml = 'a: ENC[AES256_GCM,data:QQ==]\nsops:\n    version: 3\n';
    const compose = 'services: {web: {image: web, volumes: ["./a.yaml:/a:ro"]}}';
    assert.match(read({ files: { 'compose.yaml': compose, '.env': env } }).warnings.join(), /\.env is encrypted/);
    assert.match(translated(compose, { 'a.yaml': yaml }).warnings.join(), /a\.yaml is encrypted with SOPS/);
  });
});
