import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { mkdtemp, readdir, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { launchedCommand } from '../../../../src/platform/host/launcher.js';
import {
  NOT_INSTALLED,
  runPiped,
  TIMED_OUT,
  type Bytes,
  type PipedOptions,
} from '../../../../src/platform/host/piped-command.js';
import { ownProgram } from '../../../../src/platform/host/programs.js';
import { eventually } from '../../../support/eventually.js';

describe('a piped program', function () {
  this.timeout(60_000);
  let folder: string;
  const run = ([program = '', ...args]: string[], options: Partial<PipedOptions> = {}) =>
    runPiped({ command: launchedCommand, scratch: join(folder, 'scratch') }, ownProgram(program), args, {
      timeoutMs: 50_000,
      signal: new AbortController().signal,
      ...options,
    });
  const started = () => eventually('it runs', 50_000, () => Promise.resolve(existsSync(join(folder, 'started'))));

  beforeEach(async () => (folder = await mkdtemp(join(tmpdir(), 'skein-piped-test-'))));
  afterEach(async () => {
    assert.deepEqual(await readdir(join(folder, 'scratch')), [], 'its private files are gone');
    await rm(folder, { recursive: true });
  });

  it('streams more than a pipe holds, both ways', async () => {
    const chunks = Array.from({ length: 40 }, (_, index) => Buffer.alloc(100_000, index));
    let received: Buffer | undefined;
    const output = async (content: Bytes) => void (received = await buffer(content));
    assert.equal((await run(['cat'], { input: Readable.from(chunks), output })).code, 0);
    assert.ok(received?.equals(Buffer.concat(chunks)));
  });

  it('gets its environment and files as they are', async () => {
    const value = ' a "b" $(c) \\ ';
    const { stdout } = await run(['sh', '-c', 'printf "%s|" "$VALUE"; cat key'], {
      env: { VALUE: value },
      files: { key: 'text' },
    });
    assert.equal(stdout, `${value}|text`);
  });

  it('never sees the end of an input that failed', async () => {
    async function* input() {
      yield Buffer.from('a part');
      await started();
      throw new Error('the source broke');
    }
    const script = 'touch "$0/started"; while read -r line; do :; done; touch "$0/ended"';
    await assert.rejects(run(['sh', '-c', script, folder], { input: input() }), /the source broke/);
    assert.equal(existsSync(join(folder, 'ended')), false);
  });

  it('fails its output when it fails', async () => {
    let isWhole = false;
    const output = async (content: Bytes) => void (isWhole = Boolean(await buffer(content)));
    const { code, stderr } = await run(['sh', '-c', 'echo a part; echo why >&2; exit 3'], { output });
    assert.deepEqual([code, stderr, isWhole], [3, 'why\n', false]);
  });

  it('is interrupted by the signal and by its deadline', async () => {
    const abort = new AbortController();
    const running = run(['sh', '-c', 'touch "$0/started"; exec sleep 600', folder], { signal: abort.signal });
    await started();
    abort.abort(new Error('enough'));
    await assert.rejects(running, /enough/);
    assert.equal((await run(['sleep', '600'], { timeoutMs: 1 })).code, TIMED_OUT);
  });

  it('is reported when it is missing, or does not read', async () => {
    const input = () => Readable.from([Buffer.alloc(1_000_000)]);
    const output = async (content: Bytes) => {
      await buffer(content);
    };
    assert.equal((await run(['no-such-program'], { input: input(), output })).code, NOT_INSTALLED);
    assert.equal((await run(['false'], { input: input() })).code, 1);
  });
});
