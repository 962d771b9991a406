import assert from 'node:assert/strict';
import { literalPrefix, regexProblem } from '../../../../src/api/gateway/regex.js';

describe('regular expressions of Ingresses and routes', () => {
  it('may use the usual syntax', () => {
    const patterns = String.raw`/api(/|$)(.*) ^/v\d+/[^/]{1,20}$ /(?!admin)(.*) /(?!.*\.js$).* /((?!x).)* /(?<id>[[:alpha:]]+) /[(]\)`;
    for (const pattern of patterns.split(' ')) assert.equal(regexProblem(pattern), undefined, pattern);
  });

  it('cannot leave their group, set options or hide work from the step limit', () => {
    const patterns = String.raw`/a)|(b /(a /\Q)\E /[])] /[[.].])] /\c) /a\ (*ACCEPT) /(?x)a /(a)\1 /(?R) /a{1001} /((?=.*a).)* /.*(?=a*b)`;
    for (const pattern of [...patterns.split(' '), 'a'.repeat(1025)]) assert.ok(regexProblem(pattern), pattern);
  });

  it('have a literal prefix that all their matches start with', () => {
    const rows = [
      ['/API(/|$)(.*)', '/api/'],
      ['/api(/|$)?x', '/api'],
      ['^/apis?', '/api'],
      ['/a|/b', '/'],
      ['/a(b|c)', '/a'],
      ['/?.*', '/'],
    ] as const;
    for (const [pattern, prefix] of rows) assert.equal(literalPrefix(pattern), prefix, pattern);
  });
});
