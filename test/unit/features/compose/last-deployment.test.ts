import assert from 'node:assert/strict';
import { succeeding, versionAfterMerge } from '../../../../src/features/compose/projects/last-deployment.js';
import { recordSecret } from '../../../../src/features/compose/projects/operation-record.js';
import type { Json } from '../../compose/project.js';

let seconds = 10;

/** The records of a side after one more command. A deployment that has worked leaves a version named like itself. */
function after(side: Json[], id: string, { command = 'up', end = 'Deployed', needsMajority = false } = {}): Json[] {
  const left = { Deployed: { left: { digest: id } }, Failed: { left: undefined } }[end];
  const record: Json = { needsMajority, ...succeeding(command as Json, side), ...(command === 'up' && left) };
  const secret = recordSecret(id, record);
  return [...side, { ...secret, metadata: { ...secret.metadata, creationTimestamp: `00:${seconds++}` } }];
}
const winner = (...sides: Json[][]) => versionAfterMerge([...new Set(sides.flat())])?.digest;

describe('the version after a merge', () => {
  const majority = { needsMajority: true };
  const base = after([], 'base', majority);

  it('is not deployed again if one side alone has deployed, whichever records are left', () => {
    const side = after(after(base, 'a'), 'b');
    assert.equal(winner(side, after(base, 'restart', { command: 'restart' })), undefined);
    assert.equal(winner(side.toSpliced(1, 1)), undefined);
  });

  it('is that of the majority, or else the later', () => {
    assert.equal(winner(after(base, 'a', majority), after(after(base, 'b'), 'c')), 'a');
    assert.equal(winner(after(base, 'a'), after(base, 'b')), 'b');
  });

  it('is the one that an update has returned to', () => {
    const undone = after(after(base, 'a', majority), 'b', { ...majority, end: 'Undone' });
    assert.equal(winner(undone, after(base, 'c')), 'a');
  });

  it('is none after a removal on either side, or a failure that the winner has left', () => {
    assert.equal(winner(after(base, 'a', majority), after(base, 'b', { command: 'down' })), undefined);
    assert.equal(winner(after(base, 'a', { ...majority, end: 'Failed' }), after(base, 'b')), undefined);
  });

  it('is deployed once', () => {
    const merged = [...new Set([...after(base, 'a'), ...after(base, 'b')])];
    assert.equal(winner(after(merged, 'again', { command: 'rollback' })), undefined);
  });
});
