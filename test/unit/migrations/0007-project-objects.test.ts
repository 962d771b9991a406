import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { objects as part } from '../../../src/migrations/0007-project-objects.js';
import type { Objects } from '../../../src/migrations/migration.js';
import type { Json } from '../compose/project.js';

const deployedBy = (release: string, namespace = 'earlier'): Json[] =>
  readFileSync(new URL(`../../fixtures/compose/${release}.jsonl`, import.meta.url), 'utf8')
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line))
    .map((one) => ({ ...one, metadata: { ...one.metadata, namespace } }));
const reading = (all: Json[]) => (({ kind }: Json) => all.filter((one) => one.kind === kind)) as Objects;

/** What is created, if the migration is killed after every change. */
function created(all: Json[]): Json[] {
  const [change] = part.plan(reading(all));
  if (!change) return [];
  assert.equal(change.verb, 'create');
  const object = { ...change.object, kind: change.resource.kind };
  return [object, ...created([...all, object])];
}

describe('the migration to Projects', () => {
  for (const release of ['400d1ee9', 'a1b25e3b']) {
    it(`gives a project of ${release} one Project in each namespace, and changes nothing else`, () => {
      const all = [...deployedBy(release), ...deployedBy(release, 'other')];
      const name = all.find(({ kind }) => kind === 'Deployment').metadata.labels['compose.skein.dev/project'];
      const [definition, ...projects] = created(all);
      assert.equal(definition.metadata.name, 'projects.compose.skein.dev');
      assert.deepEqual(
        projects.map(({ kind, metadata }) => [kind, metadata.namespace, metadata.name]),
        ['earlier', 'other'].map((namespace) => ['Project', namespace, name]),
      );
    });
  }

  it('creates nothing without a project, or in a namespace that is being deleted', () => {
    const namespace = { kind: 'Namespace', metadata: { name: 'earlier', deletionTimestamp: '2027-01-01T00:00:00Z' } };
    assert.deepEqual([created([]), created([...deployedBy('a1b25e3b'), namespace])], [[], []]);
  });

  it('is held up by a rewind that a client has left unfinished', () => {
    const all = deployedBy('a1b25e3b');
    assert.deepEqual(part.obstacles?.(reading(all)), []);
    const name = `${created(all)[1].metadata.name}.rewind`;
    const journal = { kind: 'ConfigMap', metadata: { namespace: 'earlier', name } };
    assert.match(String(part.obstacles?.(reading([...all, journal]))), /was interrupted: finish it/);
  });
});
