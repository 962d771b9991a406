import assert from 'node:assert/strict';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Command } from '../../../../../src/host/command.js';
import { Repository } from '../../../../../src/node/volumes/backup/repository.js';
import { Restic } from '../../../../../src/node/volumes/backup/restic.js';

describe('a restic repository', () => {
  let scratch: string;
  before(async () => (scratch = await mkdtemp(join(tmpdir(), 'skein-restic-'))));
  after(() => rm(scratch, { recursive: true }));

  it('removes the lock of an interrupted command, and reports the interruption even if that fails', async () => {
    const [stop, reason] = [new AbortController(), new Error('stopped')];
    const started: unknown[] = [];
    const command: Command = {
      run(_, args, options) {
        started.push([args.at(-1), options?.signal?.aborted]);
        stop.abort(reason);
        return Promise.resolve({ code: 1, stdout: '', stderr: '' });
      },
    };
    const credentials = { passphrase: 'p', accessKeyId: 'a', secretAccessKey: 's' };
    const restic = new Restic(
      { command, scratch, machine: 'here' },
      { url: 's3:host/bucket' },
      credentials,
      stop.signal,
    );
    await assert.rejects(new Repository(restic).prune(true), reason);
    assert.deepEqual(started, [
      ['prune', false],
      ['unlock', false],
    ]);
  });
});
