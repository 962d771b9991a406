import assert from 'node:assert/strict';
import { uidProblems } from '../../../scripts/check/uids.mjs';

describe('the rule for uids', () => {
  for (const text of [
    "seen.add(pod.metadata.uid ?? '');",
    "const { uid = '', labels = {} } = pod.metadata;",
    "const { uid: id = '' } =\n  metadata;",
    "function evict({ metadata: { name, uid = '' } }: Pod) {}",
  ]) {
    it(`refuses ${JSON.stringify(text)}`, () => {
      assert.match(uidProblems('src/a.ts', `\n${text}`).join(), /^src\/a\.ts:2: /);
    });
  }

  it('accepts other defaults', () => {
    const text = "const { uid = '' } = user;\nconst { namespace = '', uid } = object.metadata;";
    assert.deepEqual(uidProblems('src/a.ts', text), []);
  });
});
