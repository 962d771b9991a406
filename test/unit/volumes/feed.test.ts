import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { PassThrough, Readable } from 'node:stream';
import { feed } from '../../../src/volumes/feed.js';

/** A program, and the promise of its exit code. */
function start(script: string) {
  const child = spawn('sh', ['-c', script], { stdio: ['pipe', 'ignore', 'ignore'] });
  return { child, ended: once(child, 'close').then(([code]) => code as number) };
}

describe('the input of a program', () => {
  it('may be longer than the program wants: its exit code counts, and the rest is read to the end', async () => {
    const { child, ended } = start('head -c 10 >/dev/null');
    const input = Readable.from([Buffer.alloc(10), ...Array.from({ length: 50 }, () => Buffer.alloc(64 * 1024))]);
    const read = once(input, 'end');
    await feed(input, child.stdin, ended);
    assert.equal(await ended, 0);
    await read;
  });

  it('is all there when the program reads to the end', async () => {
    const { child, ended } = start('[ "$(wc -c)" = 3000000 ]');
    await feed(Readable.from([Buffer.alloc(1_000_000), Buffer.alloc(2_000_000)]), child.stdin, ended);
    assert.equal(await ended, 0);
  });

  it('says so when it breaks off, and the program does not take that for the end', async () => {
    const { child, ended } = start('cat >/dev/null');
    const input = new PassThrough();
    input.write('half');
    const fed = feed(input, child.stdin, ended);
    input.destroy(new Error('the line is cut'));
    await assert.rejects(fed, /the line is cut/);
    assert.equal(child.exitCode, null);
    child.kill('SIGKILL');
    await ended;
  });
});
