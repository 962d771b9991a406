import assert from 'node:assert/strict';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { systemCommand, type Command } from '../../../../../src/platform/host/command.js';
import { TIMED_OUT } from '../../../../../src/platform/host/piped-command.js';
import { Repository } from '../../../../../src/features/backups/node/repository.js';
import { checkRestic, Restic, STREAM_STALL_MS } from '../../../../../src/features/backups/node/restic.js';
import { ManualClock } from '../../../../simulator/manual-clock.js';

describe('a restic repository', () => {
  const clock = new ManualClock();
  let scratch: string;
  before(async () => (scratch = await mkdtemp(join(tmpdir(), 'skein-restic-'))));
  after(() => rm(scratch, { recursive: true }));

  function open(command: Command, signal = new AbortController().signal): Repository {
    const credentials = { passphrase: 'passphrase', accessKeyId: 'id', secretAccessKey: 'secret' };
    return new Repository(
      new Restic({ command, clock, scratch, machine: 'here' }, { url: 's3:host/bucket' }, credentials, signal),
    );
  }

  /** restic needs so many seconds for each verb. */
  const taking = (seconds: Readonly<Record<string, number>>): Command => ({
    run(_, args) {
      const [limit, verb] = [Number(args[args.indexOf('restic') - 1]), args[args.indexOf('--quiet') + 1] ?? ''];
      const code = (seconds[verb] ?? 0) > limit ? TIMED_OUT : 0;
      return Promise.resolve({ code, stdout: '[]', stderr: code === 0 ? '' : 'retrying: unknown access key\n' });
    },
  });

  it('gives up early on a target that restic keeps retrying, and waits for a large repository', async () => {
    await assert.rejects(open(taking({ snapshots: 900, cat: 900 })).list(), {
      message: 'restic cat took longer than 30 s: retrying: unknown access key',
    });
    assert.deepEqual(await open(taking({ snapshots: 300, cat: 2 })).list(), []);
  });

  it('saves for as long as the bytes advance, and gives up when they stop', async () => {
    // This restic reads its input to the end.
    const script = 'cat >/dev/null; echo \'{"snapshot_id":"0123abcd"}\'';
    const reading: Command = {
      run(program, args, options) {
        const at = args.indexOf('restic');
        if (args.includes('unlock')) return Promise.resolve({ code: 0, stdout: '', stderr: '' });
        return systemCommand.run(program, at < 0 ? args : [...args.slice(0, at), 'sh', '-c', script], options);
      },
    };
    async function* slowly(pauseMs: number, count: number) {
      for (let sent = 0; sent < count; sent++) {
        yield Buffer.alloc(2 ** 16);
        await clock.advance(pauseMs);
      }
    }
    const name = { id: '20260131-120000-abcde', cluster: 'c', schedule: 's' };
    const { bytes } = await open(reading).savePart(name, 'data.tar', slowly(STREAM_STALL_MS - 1, 50));
    assert.equal(bytes, 50 * 2 ** 16);
    await assert.rejects(open(reading).savePart(name, 'data.tar', slowly(STREAM_STALL_MS, 2)), { code: 'ERR_STALLED' });
  });

  const answering = (code: number, stderr: string, stdout = ''): Command => ({
    run: () => Promise.resolve({ code, stdout, stderr }),
  });

  it('understands the errors of restic 0.18', async () => {
    const retry = 'Stat(<config/>) returned error, retrying after 1.4s: Stat: The specified bucket does not exist\n';
    await assert.rejects(open(answering(TIMED_OUT, retry)).list(), { code: 'ERR_NO_REPOSITORY' });
    const json = '{"message_type":"exit_error","code":12,"message":"Fatal: wrong password or no key found"}\n';
    await assert.rejects(open(answering(12, json)).list(), {
      message: 'restic snapshots failed: Fatal: wrong password or no key found',
    });
  });

  it('is not opened with a restic before 0.14', async () => {
    const check = (version: string) =>
      checkRestic({ command: answering(0, '', `restic ${version} compiled with go1.18.1`), machine: 'node a' });
    await assert.rejects(check('0.12.1'), { code: 'ERR_RESTIC_MISSING', message: /node a, restic 0.12.1 is too old/ });
    await check('0.14.0');
  });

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
    await assert.rejects(open(command, stop.signal).prune(true), reason);
    assert.deepEqual(started, [
      ['prune', false],
      ['unlock', false],
    ]);
  });
});
