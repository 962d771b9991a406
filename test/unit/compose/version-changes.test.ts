import assert from 'node:assert/strict';
import { versionChanges } from '../../../src/compose/deploy/versions/version-changes.js';
import { translated } from './project.js';
import { systemRandom } from '../../../src/base/random.js';
import { dataNames } from '../../../src/compose/translate/data-names.js';

const options = { dataNames: dataNames([], systemRandom) };
const version = (services: object) => translated(JSON.stringify({ services }), {}, options).translation;

describe('what a version has changed', () => {
  it('names variables, commands and services, without any value', () => {
    const before = version({
      web: { image: 'web', command: 'serve old-secret', environment: { A: 'old-secret', B: '' } },
      cache: { image: 'cache' },
    });
    const after = version({
      web: { image: 'web', command: 'serve new-secret', environment: { A: 'new-secret', C: '' } },
      queue: { image: 'queue' },
    });
    const text = versionChanges(before, after);
    for (const line of [
      '~ variable A',
      '- variable B',
      '+ variable C',
      '~ command',
      'create deployment/queue',
      'delete deployment/cache',
    ])
      assert.ok(text.includes(line), `${line} is not in:\n${text}`);
    assert.doesNotMatch(text, /secret/);
    assert.equal(versionChanges(after, after), 'No changes.');
  });

  it('is short, however much has changed', () => {
    const many = version(Object.fromEntries(Array.from({ length: 50 }, (_, at) => [`web${at}`, { image: 'web' }])));
    const lines = versionChanges({ services: [] }, many).split('\n');
    assert.equal(lines.length, 41);
    assert.match(lines.at(-1)!, /^and \d+ more lines$/);
  });
});
