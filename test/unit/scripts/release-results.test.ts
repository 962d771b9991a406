import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

const STEPS = `ALL_STEPS=(one two)
step_one() { :; }
step_two() { eval "$TWO"; }`;

describe('scripts/release-check, with two steps in a repository of its own', function () {
  this.timeout(120_000);
  let cwd: string;
  const write = (path: string, text: string) => writeFileSync(join(cwd, path), text, { mode: 0o755 });
  const git = (...args: string[]) => execFileSync('git', args, { cwd });

  function commit(): void {
    git('add', '.');
    git('-c', 'user.name=a', '-c', 'user.email=a@example.org', 'commit', '-qm', 'change');
  }

  /** Returns the steps that ran, and the exit status. */
  function check(args: string[], two = 'true') {
    const env = { PATH: process.env['PATH'], TWO: two, SKEIN_RELEASE_CHECK_DIR: join(cwd, 'dist') };
    const { stdout, status } = spawnSync('scripts/release-check', args, { cwd, env, encoding: 'utf8' });
    return [...Array.from(stdout.matchAll(/^== (.*)/gm), ([, step]) => step), status];
  }

  beforeEach(() => {
    cwd = mkdtempSync(join(tmpdir(), 'skein-release-check-'));
    mkdirSync(join(cwd, 'docs/internals'), { recursive: true });
    cpSync('scripts/release-check.d/results.mjs', join(cwd, 'scripts/release-check.d/results.mjs'));
    write(
      'scripts/release-check',
      readFileSync('scripts/release-check', 'utf8').replace(/^ALL_STEPS=\([^)]*\)/m, STEPS),
    );
    write('scripts/setup', '#!/bin/sh\n');
    write('scripts/release', '#!/bin/sh\nmkdir release && touch release/archive && echo >>dist/builds\n');
    write('.gitignore', '/dist\n/release\n');
    git('init', '-q');
    commit();
  });

  afterEach(() => rmSync(cwd, { recursive: true }));

  it('resumes at what failed, and keeps its verdicts until the source changes', () => {
    assert.deepEqual(check([], 'false'), ['one', 'two', 1]);
    const page = readFileSync(join(cwd, 'docs/internals/release-check.md'), 'utf8');
    assert.match(page, /\| one \| passed \| (\w{10}) \| \d+ \|.*\n\| two \| FAILED \| \1 /);
    commit();
    assert.deepEqual(check([]), ['two', 0]);
    commit();
    assert.deepEqual(check(['--verify']), [0]);
    write('source', 'new');
    commit();
    assert.deepEqual(check(['--verify']), [1]);
  });

  it('builds the release again only when it or the source has changed', () => {
    const builds = () => {
      assert.deepEqual(check(['one']), ['one', 0]);
      return readFileSync(join(cwd, 'dist/builds')).length;
    };
    assert.deepEqual([builds(), builds()], [1, 1]);
    write('release/archive', 'other');
    assert.equal(builds(), 2);
    write('source', 'new');
    assert.deepEqual([builds(), builds()], [3, 4]);
    commit();
    assert.deepEqual([builds(), builds()], [5, 5]);
  });

  it('counts neither a short run nor one during which the source changed', () => {
    assert.deepEqual(check(['--short', 'one']), ['one', 0]);
    assert.deepEqual(check([], 'touch source'), ['one', 'two', 0]);
    rmSync(join(cwd, 'source'));
    assert.deepEqual(check([]), ['two', 0]);
  });
});
