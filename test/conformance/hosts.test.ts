/**
 * A selection of the rows that need containers, on two real hosts. It changes with each commit, and `SKEIN_CONFORMANCE_SEED` replays
 * that of another commit. `scripts/conformance --hosts` runs all rows.
 */
import { spawnSync } from 'node:child_process';
import { noHostsReason } from '../e2e/harness/lab.js';
import { loudlySkipped } from '../e2e/harness/report.js';
import { startHosts } from './clusters/hosts.js';
import { readRotation, rotatedIds } from './rotation.js';
import { describeRows } from './suite.js';
import { readRows } from './table.js';

const commit = spawnSync('git', ['rev-parse', 'HEAD'], { encoding: 'utf8' }).stdout?.trim();
const seed = (process.env['SKEIN_CONFORMANCE_SEED'] || commit || 'none').slice(0, 12);
const rows = readRows();

const reason = noHostsReason();
if (reason !== undefined) {
  describe('Kubernetes conformance on real hosts', () => {
    it('runs rows', function () {
      loudlySkipped(reason);
      this.skip();
    });
  });
} else {
  describeRows(`Kubernetes conformance on real hosts (SKEIN_CONFORMANCE_SEED=${seed})`, {
    rows: rotatedIds(readRotation(), seed).flatMap((chosen) => rows.filter(({ id }) => id === chosen)),
    concurrency: 10,
    start: () => startHosts(2),
  });
}
