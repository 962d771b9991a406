import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { choicesOf } from '../../../src/compose/deploy/observation/exposure.js';
import { objects as part } from '../../../src/migrations/0006-compose-marks.js';
import type { Objects } from '../../../src/migrations/migration.js';
import { translated, type Json } from '../compose/project.js';

const EXPOSURE = 'compose.skein.dev/exposure';
const deployedBy = (release: string): Json[] =>
  readFileSync(new URL(`../../fixtures/compose/${release}.jsonl`, import.meta.url), 'utf8')
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line))
    .map((one) => ({ ...one, metadata: { ...one.metadata, namespace: 'earlier' } }));
const named = (all: Json[], kind: string, name: string) =>
  all.find((one) => one.kind === kind && one.metadata.name === name);
const reading = (all: Json[]) => (({ kind }: Json) => all.filter((one) => one.kind === kind)) as Objects;

/** The objects after each change, if the migration is killed after every one. */
function states(all: Json[]): Json[][] {
  const [change] = part.plan(reading(all));
  if (!change) return [];
  assert.deepEqual([change.verb, change.object.kind], ['update', 'Service']);
  const next = all.map((one) => (one === named(all, 'Service', change.object.metadata.name!) ? change.object : one));
  return [next, ...states(next)];
}

describe('the migration of Compose projects', () => {
  for (const release of ['400d1ee9', 'a1b25e3b']) {
    it(`leaves a project of ${release} open and its hosts published, from its first change on`, () => {
      const all = deployedBy(release);
      const { metadata } = named(all, 'Service', 'app');
      const ingress = { kind: 'Ingress', metadata, spec: { rules: [{ host: 'a.test' }] } };
      const published = { kind: 'Service', metadata: { ...metadata, name: 'app-published' } };
      const steps = states([...all, ingress, published]);
      assert.equal(steps.length, all.filter(({ kind }) => kind === 'Service').length);
      for (const state of steps)
        assert.deepEqual(choicesOf(state), { isIsolated: false, translatesRoutes: false, keptHosts: ['a.test'] });
      assert.equal(named(steps.at(-1)!, 'Service', 'app-published'), published);
      assert.equal(named(states(all).at(-1)!, 'Service', 'app').metadata.annotations[EXPOSURE], 'open');
    });
  }

  it('changes nothing in a project of today, and keeps the choices of one that is partly marked', () => {
    const { objects } = translated('services: {a: {image: a, ports: ["80:80"]}, b: {image: b}}');
    assert.deepEqual(states([...objects]), []);
    delete named([...objects], 'Service', 'b').metadata.annotations[EXPOSURE];
    assert.equal(named(states([...objects]).at(-1)!, 'Service', 'b').metadata.annotations[EXPOSURE], 'isolated');
  });

  it('names a project whose running containers may have the only copy of their data', () => {
    const obstaclesOf = (all: Json[], phase: string) => {
      const pod = { kind: 'Pod', metadata: named(all, 'Service', 'bare').metadata, status: { phase } };
      return part.obstacles!(reading([...all, pod]));
    };
    const first = deployedBy('400d1ee9');
    assert.match(obstaclesOf(first, 'Running').join(), /^the project earlier .*\(bare\).* run skein up of 0\.5\.0/);
    assert.deepEqual([obstaclesOf(first, 'Failed'), obstaclesOf(deployedBy('a1b25e3b'), 'Running')], [[], []]);
    named(first, 'Deployment', 'bare').metadata.annotations = { 'compose.skein.dev/moving-data': '{}' };
    assert.equal(obstaclesOf(first, 'Failed').length, 1);
  });
});
