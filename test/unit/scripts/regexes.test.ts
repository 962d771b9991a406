import assert from 'node:assert/strict';
import { complexityOf } from '../../../scripts/check/regex-complexity.mjs';
import { regexProblems } from '../../../scripts/check/regexes.mjs';

describe('the check of regular expressions', () => {
  const cases = {
    exponential: [/^(a+)+$/, /^(a|a)*$/, /^(?:\d+\.?\d*s)+$/, /^(\w+\s?)*$/, /^(?:a|ab|b){1,50}$/],
    polynomial: [/\/+$/, /^\d+\.?\d*$/, /a.*b/, /\$\(([^)]*)\)/g, /^\s*x/m, /a*b|a/g, /x(?!.*y)/, /^.*a.*b$/],
    linear: [/^\d+(\.\d*)?$/, /\d+/g, /(?<!\/)\/+$/, /\b\w+=/, /\d+x/y, /^[a-z]([-a-z]*[a-z])?$/, /0{1,9}$/, /^a.*b/m],
  };
  for (const [expected, patterns] of Object.entries(cases)) {
    it(`recognizes ${expected} patterns`, () => {
      for (const pattern of patterns) assert.equal(complexityOf(pattern), expected, String(pattern));
    });
  }

  it('follows constants, refuses patterns made at run time, and honours exemptions', () => {
    const source = [
      "const PART: string = 'a+';",
      'export const slow = new RegExp(`^(${PART})+$`);',
      'export const fine = new RegExp(`^${PART}$`);',
      'export const made = (text: string) => new RegExp(text);',
      '// regex-exempt: the input has at most nine characters.',
      'export const bounded = /0+$/;',
      'export const unbounded = /0+$/;',
    ].join('\n');
    const found = regexProblems(source).map(({ line, problem }) => `${line} ${problem.split(':')[0]}`);
    assert.deepEqual(found, ['2 takes exponential time', '4 is not constant', '7 takes polynomial time']);
  });
});
