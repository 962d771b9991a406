import assert from 'node:assert/strict';
import { withEdit } from '../../../src/ui/model/edits.js';

describe('an edit of an object that has changed since it was opened', () => {
  it("keeps what others have added, changed and removed, and makes the user's changes", () => {
    const opened = { data: { a: '1', b: '1', c: '1', d: '1' } };
    const edited = { data: { a: 'mine', b: '1', d: '1' }, labels: { mine: '' } };
    const live = { data: { a: '1', b: 'theirs', c: '1', constructor: 'new' }, labels: { theirs: '' } };
    assert.deepEqual(withEdit(opened, edited, live), {
      value: { data: { a: 'mine', b: 'theirs', constructor: 'new' }, labels: { mine: '', theirs: '' } },
      conflicts: [],
    });
  });

  it('merges containers by name, and other lists not at all', () => {
    const pod = (image: string, port: number, args: string[]) => ({ containers: [{ name: 'app', image, port, args }] });
    assert.deepEqual(withEdit(pod('a', 1, ['x']), pod('b', 1, ['x', 'y']), pod('a', 2, ['z'])), {
      value: pod('b', 2, ['x', 'y']),
      conflicts: ['.containers[app].args'],
    });
  });

  it('names the fields that both have changed or removed, unless they agree', () => {
    const { value, conflicts } = withEdit({ a: 1, b: 1, c: 1, d: 1 }, { a: 2, b: 2, d: 2 }, { a: 3, c: 3, d: 2 });
    assert.deepEqual([value, conflicts.toSorted()], [{ a: 2, b: 2, d: 2 }, ['.a', '.b', '.c']]);
  });
});
