import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import * as fs from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import * as fc from 'fast-check';
import { MERGE_RECORD, type ConflictChoice } from '../../../src/api/skein/merged-files.js';
import type { Pod } from '../../../src/api/types/core-v1.js';
import { ClaimTree } from '../../../src/volumes/mounts/claim-tree.js';
import { mergeFiles } from '../../../src/volumes/mounts/merged-volume.js';
import { hasChangedFiles } from '../../../src/volumes/points/tree-changes.js';

type Files = Record<string, string>;

describe("a project's files in a claim", () => {
  let [top, root] = ['', ''];
  beforeEach(() => {
    top = fs.mkdtempSync(join(tmpdir(), 'skein-merge-'));
    fs.mkdirSync((root = join(top, 'claim')));
  });
  afterEach(() => fs.rmSync(top, { recursive: true }));

  function merge(files: Files, { choice, service = 'app', mode = 0o644 }: Options = {}) {
    const containers = [{ name: service, volumeMounts: [{ name: 'data', mountPath: '/data' }] }];
    const payload = new Map(Object.entries(files).map(([path, text]) => [path, { data: Buffer.from(text), mode }]));
    const pod = { metadata: {}, spec: { containers } } as Pod;
    return mergeFiles(root, pod, { source: 'files', target: 'data', choice }, payload);
  }
  interface Options {
    choice?: ConflictChoice;
    service?: string;
    mode?: number;
  }
  const merged = async (...args: Parameters<typeof merge>) => assert.equal(await merge(...args), undefined);
  function write(path: string, text: string): void {
    fs.mkdirSync(dirname(join(root, path)), { recursive: true });
    fs.writeFileSync(join(root, path), text);
  }
  const contents = (): Files =>
    Object.fromEntries(
      fs
        .readdirSync(root, { recursive: true, encoding: 'utf8' })
        .filter((path) => path !== MERGE_RECORD && fs.lstatSync(join(root, path)).isFile())
        .map((path) => [path, fs.readFileSync(join(root, path), 'utf8')]),
    );

  it('brings in what the project has changed, and keeps what the service has changed', async () => {
    await merged({ a: '1', b: '1', 'old/c': '1', d: '1' });
    write('b', 'service');
    write('own', 'service');
    fs.rmSync(join(root, 'd'));
    await merged({ a: '2', b: '1', d: '1', 'new/e': '1' });
    assert.deepEqual(contents(), { a: '2', b: 'service', own: 'service', 'new/e': '1' });
    assert.ok(!fs.existsSync(join(root, 'old')));
  });

  for (const [title, act, next] of [
    ['changed by both', () => write('b', 'service'), { a: '2', b: '2' }],
    ['changed by the service and removed from the project', () => write('b', 'service'), { a: '2' }],
    ['removed by the service and changed in the project', () => fs.rmSync(join(root, 'b')), { a: '2', b: '2' }],
  ] as const)
    it(`changes nothing if a file was ${title}`, async () => {
      await merged({ a: '1', b: '1' });
      act();
      const before = contents();
      assert.match((await merge(next)) ?? '', /both the project and a service have changed \/data\/b\. .*on_conflict/);
      assert.deepEqual(contents(), before);
      await merged({ a: '1', b: '1' });
      assert.deepEqual(contents(), before);
    });

  it('keeps the chosen version in a conflict', async () => {
    await merged({ a: '1' });
    write('a', 'service');
    await merged({ a: '2' }, { choice: 'service' });
    assert.deepEqual(contents(), { a: 'service' });
    await merged({ a: '3' }, { choice: 'project' });
    assert.deepEqual(contents(), { a: '3' });
  });

  it('sees no conflict if both have made the same change', async () => {
    await merged({ a: '1' });
    write('a', '2');
    await merged({ a: '2' });
    await merged({ a: '3' });
    assert.deepEqual(contents(), { a: '3' });
  });

  it('does not bring back older files when a service that was not updated restarts', async () => {
    await merged({ a: '1' });
    await merged({ a: '1' }, { service: 'web' });
    await merged({ a: '2' });
    await merged({ a: '1' }, { service: 'web' });
    assert.deepEqual(contents(), { a: '2' });
  });

  it('lets a file become a directory and the reverse, and follows a new mode', async () => {
    await merged({ a: '1', 'b/c': '1', run: '1' });
    await merged({ 'a/d': '1', b: '1', run: '1' }, { mode: 0o755 });
    assert.deepEqual(contents(), { 'a/d': '1', b: '1', run: '1' });
    assert.equal(fs.statSync(join(root, 'run')).mode & 0o777, 0o755);
  });

  it('replaces nothing when its record is damaged', async () => {
    await merged({ a: '1' });
    write(MERGE_RECORD, '{"files": 5');
    assert.match((await merge({ a: '2' })) ?? '', /have changed \/data\/a/);
    assert.deepEqual(contents(), { a: '1' });
  });

  it('writes nothing outside the claim through a link, and does not wait for a pipe', async () => {
    fs.mkdirSync(join(top, 'outside'));
    fs.writeFileSync(join(top, 'outside/file'), '1');
    await merged({ a: '1', pipe: '1', 'in/file': '1' });
    for (const path of ['a', 'pipe', 'in']) fs.rmSync(join(root, path), { recursive: true });
    fs.symlinkSync(join(top, 'outside/file'), join(root, 'a'));
    fs.symlinkSync(join(top, 'outside'), join(root, 'in'));
    execFileSync('mkfifo', [join(root, 'pipe')]);
    const next = { a: '2', pipe: '2', 'in/file': '2' };
    assert.match((await merge(next)) ?? '', /\/data\/a, \/data\/pipe, \/data\/in\/file/);
    await assert.rejects(merge(next, { choice: 'project' }), /in is not a directory/);
    await assert.rejects(merge({ '../outside/file': '2' }), /invalid path/);
    assert.deepEqual(fs.readdirSync(join(top, 'outside')), ['file']);
    assert.equal(fs.readFileSync(join(top, 'outside/file'), 'utf8'), '1');
  });

  it('gives exactly the files of any version after merges that were interrupted', async function () {
    this.timeout(120_000);
    const version = fc.dictionary(fc.constantFrom('a', 'b', 'c/d', 'c/e'), fc.constantFrom('1', '2', '33'));
    const original = Object.getOwnPropertyDescriptor(ClaimTree.prototype, 'write')!;
    let writesLeft = 0;
    ClaimTree.prototype.write = function (...args) {
      return writesLeft-- > 0 ? original.value.apply(this, args) : Promise.reject(new Error('killed'));
    };
    const history = fc.array(fc.tuple(version, fc.nat(6)), { maxLength: 3 });
    await fc
      .assert(
        fc.property(history, version, async (earlier, last) => {
          root = fs.mkdtempSync(join(top, 'claim-'));
          write('c/own', 'service');
          for (const [files, writes] of earlier) {
            writesLeft = writes;
            await merged(files).catch((error: Error) => assert.equal(error.message, 'killed'));
          }
          writesLeft = Infinity;
          await merged(last);
          assert.deepEqual(contents(), { ...last, 'c/own': 'service' });
        }),
        { numRuns: 40 },
      )
      .finally(() => Object.defineProperty(ClaimTree.prototype, 'write', original));
  });

  describe('compared with a point', () => {
    async function hasChangedAfter(act: () => unknown): Promise<boolean> {
      await merged({ settings: '1' });
      write('db/rows', 'one');
      execFileSync('cp', ['-a', root, join(top, 'point')]);
      await act();
      return hasChangedFiles(join(top, 'point'), root);
    }
    const cases: Record<string, [isChange: boolean, act: () => unknown]> = {
      nothing: [false, () => undefined],
      "the project's new files": [false, () => merged({ settings: '22', 'more/new': '1' })],
      'the same content again': [false, () => write('db/rows', 'one')],
      'other content of the same size': [true, () => write('db/rows', 'two')],
      'a new file': [true, () => write('db/new', '')],
      'a removed file': [true, () => fs.rmSync(join(root, 'db/rows'))],
      'another mode': [true, () => fs.chmodSync(join(root, 'db'), 0o700)],
      "a service's write to a file of the project": [true, () => write('settings', '2')],
    };
    for (const [title, [isChange, act]] of Object.entries(cases))
      it(`${isChange ? 'has' : 'has not'} changed through ${title}`, async () =>
        assert.equal(await hasChangedAfter(act), isChange));
  });
});
