import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';

const STEPS = `ALL_STEPS=(one two)
SEARCH_ONLY=()
helper() { depends_on test/one.ts; }
step_one() { helper; echo "$seed" >dist/seed; ls "$release"; }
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
  function check(args: string[], two = 'true', command = 'scripts/release-check') {
    const env = { PATH: process.env['PATH'], TWO: two, SKEIN_RELEASE_CHECK_DIR: join(cwd, 'dist') };
    const { stdout, status } = spawnSync(command, args, { cwd, env, encoding: 'utf8' });
    return [...Array.from(stdout.matchAll(/^== (.*)/gm), ([, step]) => step), status];
  }

  beforeEach(() => {
    cwd = mkdtempSync(join(tmpdir(), 'skein-release-check-'));
    for (const folder of ['src', 'test/fixtures', 'test/release']) mkdirSync(join(cwd, folder), { recursive: true });
    for (const name of ['release-check.d/results.mjs', 'release-check.d/inputs.mjs', 'release-search', 'test.d'])
      cpSync(`scripts/${name}`, join(cwd, 'scripts', name), { recursive: true });
    symlinkSync(resolve('node_modules'), join(cwd, 'node_modules'));
    write('test/one.ts', "import './harness.js';");
    write('test/harness.ts', "join(ROOT, 'test/fixtures'); fetch('http://shop.test/');");
    write(
      'scripts/release-check',
      readFileSync('scripts/release-check', 'utf8').replace(/^SEARCH_ONLY=\([^)]*\)/m, STEPS),
    );
    write('scripts/setup', '#!/bin/sh\n');
    write('scripts/release', '#!/bin/sh\nmkdir release && touch release/archive && echo >>dist/builds\n');
    write('.gitignore', '/dist\n/release\n/node_modules\n');
    git('init', '-q');
    commit();
  });

  afterEach(() => rmSync(cwd, { recursive: true }));

  it('resumes at what failed, and keeps its verdicts until the source changes', () => {
    assert.deepEqual(check([], 'false'), ['one', 'two', 1]);
    const page = readFileSync(join(cwd, 'test/release/verdicts.md'), 'utf8');
    assert.match(page, /\| one \| passed \| (\w{10}) \| \d+ \|.*\n\| two \| FAILED \| \1 /);
    commit();
    assert.deepEqual(check([]), ['two', 0]);
    commit();
    assert.deepEqual(check(['--verify']), [0]);
    write('src/main.ts', 'new');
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

  it('repeats only the steps whose own files or functions have changed', () => {
    const after = (path: string, text: string) => {
      write(path, text);
      commit();
      return check([]);
    };
    assert.deepEqual(check([]), ['one', 'two', 0]);
    assert.deepEqual(after('test/other.ts', 'new'), [0]);
    assert.deepEqual(after('test/fixtures/pod.yaml', 'new'), ['one', 0]);
    const script = readFileSync(join(cwd, 'scripts/release-check'), 'utf8');
    assert.deepEqual(after('scripts/release-check', script.replace('helper() {', 'helper() { true;')), ['one', 0]);
  });

  it('counts neither a run with options nor one during which the source changed', () => {
    assert.deepEqual(check(['--suite', 'testing', 'one']), ['one', 0]);
    assert.deepEqual(check([], 'touch src/main.ts'), ['one', 'two', 0]);
    rmSync(join(cwd, 'src/main.ts'));
    assert.deepEqual(check([]), ['two', 0]);
  });

  it('gives no verdict for a checkout with uncommitted changes', () => {
    write('notes', 'unrelated');
    assert.deepEqual(check([]), ['one', 'two', 0]);
    commit();
    assert.deepEqual(check([]), ['one', 'two', 0]);
    assert.deepEqual(check([]), [0]);
  });

  it('repeats after a change of the source only the steps that import or have executed it', () => {
    const script = readFileSync(join(cwd, 'scripts/release-check'), 'utf8');
    const after = (path: string, text: string) => {
      write(path, text);
      commit();
      return check([], `printf 'main.js\\t9\\tstart\\n' >"$SKEIN_TEST_NOTES/a.ran"`);
    };
    for (const folder of ['dist/release/bundle', 'dist/source-maps']) mkdirSync(join(cwd, folder), { recursive: true });
    write('dist/release/bundle/main.js', 'function start(){}');
    write(
      'dist/source-maps/main.js.map',
      JSON.stringify({ version: 3, sources: ['../src/main.ts'], names: [], mappings: 'AAAA' }),
    );
    write('src/main.ts', 'export function start() {}');
    write('src/model.ts', '');
    write('test/harness.ts', "import '../src/model.js';");
    const steps = script.replace('; ls "$release"', '').replace('step_two() {', 'step_two() { record_source;');
    assert.deepEqual(after('scripts/release-check', steps), ['one', 'two', 0]);
    assert.deepEqual(after('src/other.ts', 'export function other() {}'), [0]);
    assert.deepEqual(after('src/model.ts', 'export const size = 1;'), ['one', 0]);
    assert.deepEqual(after('src/main.ts', 'export function start() { fail(); }'), ['two', 0]);
    assert.deepEqual(check(['--verify']), [0]);
  });

  it('searches with the steps that take a seed, and gives the gate no verdict', () => {
    assert.deepEqual(check(['--seed', '7'], 'true', 'scripts/release-search'), ['one', 0]);
    assert.equal(readFileSync(join(cwd, 'dist/seed'), 'utf8'), '7\n');
    assert.deepEqual(check([]), ['one', 'two', 0]);
    assert.equal(readFileSync(join(cwd, 'dist/seed'), 'utf8'), '\n');
  });
});

describe('scripts/release-check', () => {
  it('lists every step in its help, which decides what runs', () => {
    const script = readFileSync('scripts/release-check', 'utf8');
    const names = (pattern: RegExp) => new Set(script.match(pattern));
    assert.deepEqual(names(/(?<=^# {3})[a-z][a-z0-9-]*(?= )/gm), names(/(?<=^step_)[\w-]+/gm));
  });
});
