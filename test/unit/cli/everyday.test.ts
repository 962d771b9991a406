import assert from 'node:assert/strict';
import { chmodSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { CodeCache, EVERYDAY, everydayCommand } from '../../../src/cli/everyday.js';
import { skein } from './terminal.js';

describe('the script of everyday commands', () => {
  let home: string;
  beforeEach(() => (home = mkdtempSync(join(tmpdir(), 'skein-home-'))));
  afterEach(() => rmSync(home, { recursive: true }));

  it('takes only command lines that load no other command', () => {
    const lines = [
      '',
      '-h',
      'ps -a',
      'compose -f x.yaml up',
      '--help agent',
      'help ps',
      'agent',
      'kubectl get',
      '../up',
    ];
    assert.deepEqual(
      lines.map((line) => everydayCommand(line.split(' ').filter(Boolean)) ?? '-'),
      ['help', 'help', 'ps', 'up', '-', '-', '-', '-', '-'],
    );
  });

  it('names commands that exist', async () => {
    const { out } = await skein(['--help']);
    for (const name of EVERYDAY) assert.match(out, new RegExp(`^  ${name} `, 'm'));
  });

  it('ignores a cache that is damaged or of another build', () => {
    const cache = CodeCache.of(home, 'ps', 'one')!;
    assert.equal(cache.read(), undefined);
    cache.write(Buffer.from('code'));
    assert.equal(cache.read()?.toString(), 'code');
    assert.equal(CodeCache.of(home, 'ps', 'two')!.read(), undefined);
    const file = join(home, '.cache/skein/ps.v8');
    for (const length of [7, 2, 0]) {
      writeFileSync(file, readFileSync(file).subarray(0, length));
      assert.equal(cache.read(), undefined);
    }
  });

  it('has no cache in a home that is absent, or that others may write', () => {
    assert.equal(CodeCache.of(join(home, 'absent'), 'ps', 'one'), undefined);
    chmodSync(home, 0o1777);
    assert.equal(CodeCache.of(home, 'ps', 'one'), undefined);
  });
});
