import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { PATIENCE } from '../../support/patience.js';

const IDLE = `
const { systemClock } = await import('./src/base/clock.ts');
setTimeout(() => undefined, ${2_500 * PATIENCE});
setTimeout(() => {
  const beganMs = performance.now();
  systemClock.timer(0, () => { console.log(performance.now() - beganMs); process.exit(); });
}, 200);
`;

describe('a timer without a delay', function () {
  this.timeout(20_000);

  it('fires at once in a process that has nothing else to do', async () => {
    const args = ['--import', 'tsx', '--input-type=module', '-e', IDLE];
    const { stdout } = await promisify(execFile)(process.execPath, args);
    assert.ok(Number(stdout) < 1_000 * PATIENCE, `after ${stdout} ms`);
  });
});
