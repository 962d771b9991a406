/** Every rule of the list of problems has a case in advice.test.ts. It needs no hosts. */
import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { NOTICES } from '../../src/api/problems/events.js';
import { CONDITIONS, MAJORITY_LOST, NODE_DOWN } from '../../src/api/problems/machines.js';
import { RULES } from '../../src/api/problems/peer.js';
import { ROOT } from '../e2e/harness/lab.js';
import { SUITES } from './advice/suites.js';

/** The names in the tables, and those that the code spells out. */
function allRules(): Set<string> {
  const folder = join(ROOT, 'src/api/problems');
  const files = [...readdirSync(folder).map((name) => join(folder, name)), join(ROOT, 'src/cluster/problems.ts')];
  const source = files.map((file) => readFileSync(file, 'utf8')).join();
  return new Set([
    ...(source.match(/(?<=rule: ')\w+|(?<=')\w+Problem(?=')/g) ?? []),
    ...Array.from(CONDITIONS.keys(), (type) => `Node${type.replace('skein.dev/', '')}`),
    ...Array.from(NOTICES.values(), ([rule]) => rule),
    ...Object.keys(RULES),
    MAJORITY_LOST,
    NODE_DOWN,
  ]);
}

describe('the cases of the advice', () => {
  it('cover every rule', () => {
    const cases = Object.values(SUITES).flatMap((suite) => suite.cases);
    const tried = new Set(cases.flatMap(({ expect }) => Object.keys(expect)));
    const rules = allRules();
    console.log(`      ${cases.length} cases try ${tried.size} of ${rules.size} rules`);
    assert.deepEqual([...tried].sort(), [...rules].sort());
  });
});
