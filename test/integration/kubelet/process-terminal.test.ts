/** The terminal of a command in a container of the `process` runtime, which the dashboard's Shell uses in the demo. */
import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { PassThrough, Readable } from 'node:stream';
import { systemClock } from '../../../src/base/clock.js';
import { runBeside } from '../../../src/node/runtime/process/process-exec.js';
import { eventually } from '../../support/eventually.js';

function open(command: readonly string[], env: Record<string, string> = {}) {
  const [stdin, abort, state] = [new PassThrough(), new AbortController(), { screen: '' }];
  const show = (data: Uint8Array) => void (state.screen += Buffer.from(data).toString());
  const resize = Readable.from([{ columns: 132, rows: 43 }]);
  const options = { command, tty: true, stdin, onStdout: show, onStderr: show, resize, signal: abort.signal };
  const place = { env: { PATH: process.env['PATH'] ?? '', ...env }, cwd: '/', clock: systemClock };
  const shows = (text: RegExp) => eventually(`the screen shows ${text}`, 20_000, () => text.exec(state.screen));
  return { stdin, abort, state, shows, ended: runBeside(command, options, place) };
}

describe('a terminal in the process runtime', function () {
  this.timeout(60_000);

  it('runs a line at Enter, has the size of the window, and returns the exit code', async () => {
    const { stdin, shows, ended } = open(['sh']);
    stdin.write('until [ "$(stty size)" = "43 132" ]; do sleep 0.1; done; echo "$((6 * 7)) on $TERM"\r');
    await shows(/42 on xterm\r\n/);
    stdin.write('exit 3\r');
    assert.equal(await ended, 3);
  });

  it("passes the words and the container's SHELL on unchanged", async () => {
    const command = ['sh', '-c', 'printf "%s|" "$SHELL" "$@"', 'sh', "it's", '$HOME; a b'];
    const { state, ended } = open(command, { SHELL: '/no/such shell' });
    assert.deepEqual([await ended, state.screen], [0, "/no/such shell|it's|$HOME; a b|"]);
    assert.equal(await open(['no-such-program']).ended, 127);
  });

  it('ends the program when the client goes away', async () => {
    const { abort, shows, ended } = open(['sh', '-c', 'echo "pid $$."; exec sleep 999']);
    const [, pid] = (await shows(/pid (\d+)\./)).value;
    abort.abort(new Error('enough'));
    await assert.rejects(ended, /enough/);
    await eventually('it is gone', 20_000, () => !existsSync(`/proc/${pid}/fd/0`));
  });
});
