import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join, resolve } from 'node:path';

const CHANGED = resolve('scripts/test.d/changed.mjs');
const STORE = `import { LIMIT } from './limits.js';
import type { Shape } from './shape.js';
export class Store {
  read(shape?: Shape) { return LIMIT; }
  write() { return 'written'; }
  repair() { return 'repaired'; }
}`;
const FILES = {
  'src/shape.ts': 'export interface Shape {}\nexport const sides = () => 3;',
  'src/limits.ts': 'export const LIMIT = 1;',
  'src/store.ts': STORE,
  'src/dns.ts': 'export const lookUp = () => 1;',
  'docs/page.md': 'text',
  'test/fixtures/pod.yaml': 'kind: Pod',
  'test/harness.ts': "export const MAIN = 'dist/release/main.js';",
  'test/unit/store.test.ts': "import { Store } from '../../src/store.js';",
  'test/unit/pods.test.ts': "read(`../fixtures/${name}.yaml`); read('docs/page.md');",
  'test/e2e/reader.test.ts': "import { MAIN } from '../harness.js';",
  'test/e2e/writer.test.ts': "import { MAIN } from '../harness.js';",
  'test/e2e/new.test.ts': "import { MAIN } from '../harness.js';",
  'test/record.json': JSON.stringify({
    seconds: { 'e2e test/e2e/reader.test.ts': 20, 'e2e test/e2e/writer.test.ts': 30 },
    recorded: ['e2e test/e2e/reader.test.ts', 'e2e test/e2e/writer.test.ts'],
    ran: { 'src/store.ts': { '0x1': 'read', '0x2': 'write' }, 'src/dns.ts': { '0x2': 'lookUp' } },
  }),
};
const TESTS = Object.keys(FILES).filter((file) => file.endsWith('.test.ts'));
const ALL = ['store', 'pods', 'reader', 'writer', 'new'];

describe('the tests that a change selects', function () {
  this.timeout(60_000);
  let cwd: string;
  let said: string;
  const git = (...args: string[]) =>
    execFileSync('git', ['-c', 'user.name=a', '-c', 'user.email=a@example.org', ...args], { cwd });

  function write(file: string, text: string): void {
    mkdirSync(dirname(join(cwd, file)), { recursive: true });
    writeFileSync(join(cwd, file), text);
  }

  function selected(...base: string[]): string[] {
    const input = TESTS.map((file) => `${file.split('/')[1]} ${file}\n`).join('');
    const { stdout, stderr, status } = spawnSync(process.execPath, [CHANGED, ...base], {
      cwd,
      input,
      encoding: 'utf8',
    });
    assert.equal(status, 0, stderr);
    said = stderr;
    return stdout.match(/\w+(?=\.test\.ts)/g) ?? [];
  }

  function after(file: string, text: string): string[] {
    write(file, text);
    return selected();
  }

  beforeEach(() => {
    cwd = mkdtempSync(join(tmpdir(), 'skein-changed-'));
    for (const [file, text] of Object.entries(FILES)) write(file, text);
    git('init', '-q', '-b', 'main');
    git('add', '.');
    git('commit', '-qm', 'start');
  });
  afterEach(() => rmSync(cwd, { recursive: true }));

  it('are those that import a changed function, have run it, or have no record, each with its reason', () => {
    assert.deepEqual(after('src/store.ts', STORE.replace('written', 'lost')), ['store', 'writer', 'new']);
    assert.match(said, /depends on src\/store\.ts:\n +test\/unit\/store/);
    assert.match(
      said,
      /e2e: 2 of 3 files, which took 30 s \(1 never timed\)\n +ran write of src\/store\.ts:\n +test\/e2e\/writer/,
    );
    assert.match(said, /nothing is recorded.*\n +test\/e2e\/new/);
  });

  it('are all that have run the file, if no record knows the function', () => {
    assert.deepEqual(after('src/store.ts', STORE.replace('repaired', 'broken')), ['store', 'reader', 'writer', 'new']);
  });

  it('include those that have run an importer of a changed constant', () => {
    assert.deepEqual(after('src/limits.ts', 'export const LIMIT = 2;'), ['store', 'reader', 'writer', 'new']);
  });

  it('include those that have run a file whose import or field has changed, or that has a new statement', () => {
    for (const text of [
      STORE.replace('./limits', './dns'),
      STORE.replace('Store {', 'Store { size = 0;'),
      `${STORE}\nsetUp();`,
    ])
      assert.deepEqual(after('src/store.ts', text), ['store', 'reader', 'writer', 'new'], text);
  });

  it('are none for types and comments, and not those that import only types', () => {
    assert.deepEqual(after('src/store.ts', `// Why.\n${STORE.replace('write()', 'write(): string')}`), []);
    assert.deepEqual(after('src/shape.ts', 'export const sides = () => 4;'), ['new']);
  });

  it('are those that name a changed fixture, page or helper', () => {
    assert.deepEqual(after('docs/page.md', 'other'), ['pods']);
    git('checkout', '-q', '.');
    assert.deepEqual(after('test/fixtures/new.yaml', 'kind: Job'), ['pods']);
    assert.deepEqual(after('test/harness.ts', ''), ['pods', 'reader', 'writer', 'new']);
  });

  it('include the users of a file that is gone or does not parse', () => {
    assert.deepEqual(after('src/dns.ts', 'export const = ;'), ['writer', 'new']);
    rmSync(join(cwd, 'src/dns.ts'));
    assert.deepEqual(selected(), ['writer', 'new']);
  });

  it('are all for an unknown file', () => {
    assert.deepEqual(after('package.json', '{}'), ALL);
    assert.match(said, /it is unknown what depends on package\.json/);
  });

  it("count a branch's commits, and not those that main has gained since", () => {
    git('branch', 'work');
    write('package.json', '{}');
    git('add', '.');
    git('commit', '-qm', 'on main');
    git('switch', '-q', 'work');
    write('docs/page.md', 'other');
    git('commit', '-qam', 'on the branch');
    assert.deepEqual([selected(), selected('HEAD')], [['pods'], []]);
  });
});
