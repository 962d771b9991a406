/** What fails a test run beside a failing test. */
import assert from 'node:assert/strict';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { verdictOf } from '../../conformance/verdict.js';
import { must } from '../../e2e/harness/command.js';
import { ROOT } from '../../e2e/harness/lab.js';

describe('a known conformance failure', () => {
  const error = new Error('404');

  it('is skipped while it fails, and fails the run once it passes', () => {
    const failed = verdictOf({ kind: 'failed', tookMs: 1, error }, 'of 1.33');
    assert.deepEqual(failed, { kind: 'skip', why: 'known failure' });
    const passed = verdictOf({ kind: 'passed', tookMs: 1 }, 'of 1.33');
    assert(passed.kind === 'fail');
    assert.match(passed.error.message, /remove it from known-failures\.txt/);
  });

  it('excuses no other row', () => {
    assert.deepEqual(verdictOf({ kind: 'failed', tookMs: 1, error }, undefined), { kind: 'fail', error });
  });
});

describe('the test reporter', function () {
  this.timeout(60_000);

  it('lists every kind of skip that is not allowed', async () => {
    const folder = await mkdtemp(join(tmpdir(), 'skein-reporter-'));
    const file = join(folder, 'skips.cjs');
    await writeFile(
      file,
      `describe.skip('a', () => it('in a skipped suite', () => {}));
      describe('b', () => {
        before(function () { this.skip(); });
        describe('c', () => it('below a hook that skips', () => {}));
      });
      describe('Kubernetes conformance api', () => {
        it('row (slow)');
        it('row', function () { this.test.title += ' (no kubectl)'; this.skip(); });
      });`,
    );
    try {
      const args = ['--no-config', '--reporter', join(ROOT, 'test/reporter.cjs'), file];
      const output = await must(join(ROOT, 'node_modules/.bin/mocha'), args, { env: { SKEIN_TEST_NOTES: '' } });
      assert.deepEqual(
        [...output.matchAll(/selection\.txt: (.*)/g)].map(([, title]) => title),
        ['a in a skipped suite', 'b c below a hook that skips', 'Kubernetes conformance api row (no kubectl)'],
      );
      assert.match(output, /^ {2}3 unexpected skips$/m);
      assert.match(output, /^ {2}1 not selected$/m);
    } finally {
      await rm(folder, { recursive: true });
    }
  });
});
