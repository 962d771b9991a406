import assert from 'node:assert/strict';
import type { Stored } from '../../../../src/api/object.js';
import type { Node } from '../../../../src/api/types/core-v1.js';
import { copiesAfter, planCopies, REPLACE_MS, type Refusals } from '../../../../src/volumes/replicated/copy-plan.js';
import { stored } from '../../../support/stored.js';

const NOW = Date.parse('2026-01-01T01:00:00Z');
const node = (name: string, ready = true, forMs = 0) =>
  stored<Node>({
    metadata: { name },
    status: {
      conditions: [
        { type: 'Ready', status: ready ? 'True' : 'Unknown', lastTransitionTime: new Date(NOW - forMs).toISOString() },
      ],
    },
  });
const plan = (homes: string[], nodes: Stored<Node>[], refusals: Refusals = { all: [], lasting: [] }) =>
  planCopies({ homes, self: 'a', copies: 1, refusals }, nodes, NOW);
const THREE = [node('c'), node('b'), node('a')];

describe('where copies of a volume go', () => {
  it('is another machine, always the same', () => {
    assert.deepEqual(plan(['a'], THREE).targets, ['b']);
    assert.deepEqual(plan(['a', 'c'], THREE).targets, ['c']);
    assert.deepEqual(plan(['a'], [node('a')]).targets, []);
  });

  it('is a machine where the pod may run, or else one that has a part of the group, or else any', () => {
    const wanted = { homes: ['a'], self: 'a', copies: 1, refusals: { all: [], lasting: [] } };
    const targets = (more: object) => planCopies({ ...wanted, ...more }, THREE, NOW).targets;
    assert.deepEqual(targets({ partial: ['b'], suits: ({ metadata }: Node) => metadata.name === 'c' }), ['c']);
    assert.deepEqual(targets({ partial: ['c'] }), ['c']);
    assert.deepEqual(targets({ suits: () => false }), ['b']);
  });

  it("is a machine of the writer's architecture where there is one", () => {
    const on = (name: string, architecture: string) =>
      stored<Node>({ ...node(name), metadata: { name, labels: { 'kubernetes.io/arch': architecture } } });
    assert.deepEqual(plan(['a'], [on('a', 'amd64'), on('b', 'arm64'), on('c', 'amd64')]).targets, ['c']);
    assert.deepEqual(plan(['a'], [on('a', 'amd64'), on('b', 'arm64')]).targets, ['b']);
  });

  it('is another zone where there is one, unless its machine refuses copies', () => {
    const inZone = (name: string, zone: string) =>
      stored<Node>({
        ...node(name),
        metadata: { name, labels: { 'topology.kubernetes.io/zone': zone } },
      });
    const nodes = [inZone('a', 'here'), inZone('b', 'here'), inZone('c', 'there')];
    assert.deepEqual(plan(['a'], nodes).targets, ['c']);
    assert.deepEqual(plan(['a'], nodes, { all: ['c'], lasting: [] }).targets, ['b']);
  });

  it('is a machine that the class allows', () => {
    const isAllowed = ({ metadata }: Node) => metadata.name !== 'b';
    const wanted = { homes: ['a'], self: 'a', copies: 2, refusals: { all: [], lasting: [] }, isAllowed };
    assert.deepEqual(planCopies(wanted, THREE, NOW).targets, ['c']);
  });

  it('is a worker only with its label, also if the volume was written there before', () => {
    const worker = (labels: object) =>
      stored<Node>({
        ...node('b'),
        metadata: { name: 'b', labels: { 'skein.dev/kubelet': 'worker', ...labels } },
      });
    for (const homes of [['a'], ['a', 'b']]) {
      const without = plan(homes, [node('a'), worker({}), node('c')]);
      assert.deepEqual([without.targets, copiesAfter(without, [])], [['c'], []]);
      assert.deepEqual(
        plan(homes, [node('a'), worker({ 'worker.skein.dev/volume-copies': 'true' }), node('c')]).targets,
        ['b'],
      );
    }
  });

  it('is not elsewhere at once when a machine with a copy is away, but after a while', () => {
    const away = (forMs: number) => plan(['a', 'b'], [node('a'), node('b', false, forMs), node('c')]);
    assert.deepEqual([away(1_000).targets, copiesAfter(away(1_000), [])], [[], ['b']]);
    assert.deepEqual([away(REPLACE_MS).targets, copiesAfter(away(REPLACE_MS), ['c'])], [['c'], ['c']]);
  });

  it('keeps a lost copy in mind until another has arrived, and forgets one taken out of the cluster', () => {
    assert.deepEqual(copiesAfter(plan(['a', 'b'], [node('a'), node('b', false, REPLACE_MS), node('c')]), []), ['b']);
    assert.deepEqual(copiesAfter(plan(['a', 'b'], [node('a'), node('c')]), []), []);
  });

  it('stays a machine at which one did not arrive, and is another when that lasts', () => {
    const once = plan(['a', 'b'], THREE, { all: ['b'], lasting: [] });
    assert.deepEqual([once.targets, copiesAfter(once, [])], [['b'], ['b']]);
    const lasting = plan(['a', 'b'], THREE, { all: ['b'], lasting: ['b'] });
    assert.deepEqual([lasting.targets, copiesAfter(lasting, ['c'])], [['b', 'c'], ['c']]);
  });

  it('is each machine in turn while none takes the first', () => {
    assert.deepEqual(plan(['a'], THREE, { all: ['b'], lasting: [] }).targets, ['c']);
    assert.deepEqual(plan(['a'], THREE, { all: ['b', 'c'], lasting: [] }).targets, ['b']);
  });

  it('spares machines that take no pods', () => {
    const cordoned = { ...node('b'), spec: { unschedulable: true } };
    assert.deepEqual(plan(['a'], [node('a'), cordoned, node('c')]).targets, ['c']);
  });
});
