import assert from 'node:assert/strict';
import { leftAfterMerge, succeeding, unfinishedAmong } from '../../../../src/features/compose/projects/merging.js';
import type { Json } from '../../compose/project.js';

let seconds = 10;
const project = (status: object = {}, uid = 'u'): Json => ({ metadata: { uid }, status });
const majority = { needsMajority: true };

function recordOf(id: string, fields: object = {}): Json {
  const operation = { id, startedAt: `00:${seconds++}` };
  return { record: { project: 'u', needsMajority: false, runs: 1, operation, ...fields } };
}

/** The records of a side after one more deployment. One that is not taken back leaves a version named like itself. */
function after(side: Json[], id: string, { isUndone = false, of = project(), ...fields }: Json = {}): Json[] {
  const left = !isUndone && { left: { services: { web: id } } };
  return [...side, recordOf(id, { outcome: 'Succeeded', ...succeeding(of, side), ...left, ...fields })];
}
const winner = (...sides: Json[][]) => leftAfterMerge([...new Set(sides.flat())])?.services;

describe('the records of a project after a merge', () => {
  const base = after([], 'base', majority);

  it('have no winner if one side alone has deployed, whichever of them are left', () => {
    const side = after(after(base, 'a'), 'b');
    assert.equal(winner(side, [...base, recordOf('restart')]), undefined);
    assert.equal(winner(side.toSpliced(1, 1)), undefined);
  });

  it('let the majority win, or else the later, and only once', () => {
    assert.deepEqual(winner(after(base, 'a', majority), after(after(base, 'b'), 'c')), { web: 'a' });
    const merged = [...new Set([...after(base, 'a'), ...after(base, 'b')])];
    assert.deepEqual([winner(merged), winner(after(merged, 'again'))], [{ web: 'b' }, undefined]);
  });

  it('take no removal, and nothing of an earlier Project, for what an update has returned to', () => {
    const removed = after(base, 'down', { left: { services: {} } });
    const undone = { ...majority, isUndone: true };
    assert.deepEqual(winner(after(base, 'a', undone), after(base, 'b')), { web: 'base' });
    assert.deepEqual(winner(after(removed, 'a', undone), after(removed, 'b')), { web: 'b' });
    assert.deepEqual(winner(after(base, 'a', { ...undone, of: project({}, 'new') }), after(base, 'b')), { web: 'b' });
  });

  const ends = (status: object, all: Json[], hasMajority = true) => {
    const { current, overtaken } = unfinishedAmong(project(status), all, hasMajority);
    return [current, ...overtaken].map((one) => one?.record.operation.id);
  };

  it("go on with the majority's operation, before one that the Project names", () => {
    const all = [recordOf('rewind', majority), recordOf('stop'), recordOf('new', { ...majority, runs: 0 })];
    assert.deepEqual(ends({ operation: { id: 'stop' } }, all), ['rewind', 'stop']);
    assert.deepEqual(ends({ operation: { id: 'new' } }, all), ['rewind', 'stop', 'new']);
    assert.deepEqual(ends({ operation: { id: 'stop' } }, all, false), ['stop']);
  });

  it('do not go on with a deployment that has lost, or with an operation of an earlier Project', () => {
    const all = [...after(base, 'a', majority), after(base, 'b', { outcome: undefined })[1]];
    assert.deepEqual(ends({ operation: { id: 'b' } }, all), [undefined, 'b']);
    assert.deepEqual(ends({}, [recordOf('rewind', { ...majority, project: 'old' })]), [undefined]);
  });

  it('end an operation that was given up without a majority, and do not forget that it may have deployed', () => {
    const status = { givenUp: 'a', operation: { id: 'b' } };
    const begun = after(base, 'a', { ...majority, outcome: undefined });
    const side = after(begun, 'b', { of: project(status), outcome: undefined });
    assert.deepEqual([ends(status, side, false), ends(status, side)], [['b'], ['b', 'a']]);
    assert.deepEqual(winner(side), { web: 'a' });
  });
});
