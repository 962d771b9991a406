/**
 * Replays the histories that a search once failed on, other than those that the simulation tier replays itself. A seed gives another
 * history after its generator has changed, so a fix also needs a test of its own. Run by `scripts/release-check seeds`.
 */
import assert from 'node:assert/strict';
import { runDoubtHistory } from '../simulation/data/doubts.js';
import { runDataHistory, runRoleHistory, runTombstoneHistory, runWorkerHistory } from '../simulation/data/history.js';
import { History } from '../simulation/federation/history.js';
import { wholeStage } from '../simulation/federation/whole-stage.js';
import { EXCLUSIVE, within, World } from '../simulation/federation/world.js';
import { runRegroupingHistory, runVolumeHistory } from '../simulation/volume-history.js';

const SUITES = [
  { name: 'volume history ', run: runVolumeHistory, seeds: [11512, 15138, 17589, 24022, 29339, 32161, 33777, 5925020] },
  { name: 'regrouping history ', run: runRegroupingHistory, seeds: [505, 971, 973, 1319] },
  { name: 'data history ', run: runDataHistory, seeds: [344133, 28470466, 28470789, 31505026, 31505533] },
  { name: 'data history w', run: runWorkerHistory, seeds: [5924649, 5924696, 16075148] },
  { name: 'data history r', run: runRoleHistory, seeds: [16075085, 28470009, 28470017] },
  { name: 'data history t', run: runTombstoneHistory, seeds: [30] },
  { name: 'data history d', run: runDoubtHistory, seeds: [5924769] },
];

/** The one problem that each of these histories still has. test/README.md describes them. */
const KNOWN_ISSUES: Record<string, RegExp> = {
  'data history w5924649': /^reclaimed: \S+ of persistentvolumeclaims\/blog\/files on w0, which nobody deleted .*$/,
  'data history w5924696': /^(?:listed: \S+ on w0 is in use, but in the trash list .*\n?){2}$/,
  'data history d5924769': /^password: the volume of plain was initialized with another$/,
  'data history w16075148': /^reclaimed: \S+ of persistentvolumeclaims\/blog\/cache-\w+-\w+-data on p1, .*$/,
  'data history r16075085': /^worker: w0 does not return .*$/,
  'data history t30':
    /^claim: nobody deleted persistentvolumeclaims\/blog\/scratch-data \S+ but it lost its name and a pod still writes to it .*$/,
};

describe('histories that once failed', function () {
  this.timeout(600_000);
  for (const { name, run, seeds } of SUITES) {
    for (const seed of seeds) {
      const known = KNOWN_ISSUES[`${name}${seed}`];
      it(`${name}${seed}${known ? ' has only its known issue' : ''}`, async () => {
        const { problems } = await run(seed);
        if (!known) return assert.deepEqual(problems, []);
        assert.notDeepEqual(problems, [], 'this history passes now: remove it from KNOWN_ISSUES');
        assert.match(problems.join('\n'), known);
      });
    }
  }

  it('federation history 5924788', () =>
    within(new World(5924788, { a: 3, b: 1 }), async (world) => {
      await world.open(EXCLUSIVE);
      await new History(wholeStage(world), world.seed).run(6);
      world.assertNeverTwice();
    }));
});
