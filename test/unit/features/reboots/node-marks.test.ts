import assert from 'node:assert/strict';
import type { Stored } from '../../../../src/api/object.js';
import { formatMaintenance, inMaintenance, MAINTENANCE } from '../../../../src/api/skein/maintenance.js';
import { REBOOT_BOOT } from '../../../../src/api/skein/reboots.js';
import type { Node } from '../../../../src/api/types/core-v1.js';
import { failurePatch, marksPatch } from '../../../../src/features/reboots/node-marks.js';
import type { Round } from '../../../../src/features/reboots/record.js';
import { mergePatch } from '../../../simulator/merge-patch.js';
import { MINUTE, node, NOW, round } from './states.js';
import { stored } from '../../../support/stored.js';

function through(start: Stored<Node>, ...phases: (Round['phase'] | undefined)[]): Stored<Node> {
  return phases.reduce((before, phase) => {
    const state = phase && round(phase);
    const patched = stored(mergePatch(structuredClone(before), marksPatch(before, state, NOW) ?? {}, false) as Node);
    assert.equal(marksPatch(patched, state, NOW), undefined, 'one patch is enough');
    return patched;
  }, start);
}

describe('what a round of reboots writes on a Node', () => {
  it('cordons and marks only the node whose turn it is, and names the boot only when it is drained', () => {
    assert.deepEqual(through(node('a'), 'waiting'), node('a'));
    assert.deepEqual(through(node('b'), 'draining'), node('b'));
    const [draining, rebooting] = [through(node('a'), 'draining'), through(node('a'), 'draining', 'rebooting')];
    assert.deepEqual([draining.spec?.unschedulable, draining.metadata.annotations?.[REBOOT_BOOT]], [true, undefined]);
    assert.equal(rebooting.metadata.annotations?.[REBOOT_BOOT], 'a1');
    assert.ok(inMaintenance(rebooting, NOW + 15 * MINUTE));
    const settling = through(rebooting, 'settling');
    assert.deepEqual([settling.spec, inMaintenance(settling, NOW)], [{}, true]);
  });

  for (const end of ['done', 'failed', 'cancelled', undefined] as const) {
    it(`undoes only its own cordon when the round is ${end ?? 'not in a restored cluster'}`, () => {
      for (const start of [node('a'), node('a', { cordoned: true })]) {
        assert.deepEqual(through(start, 'draining', end), start);
        assert.deepEqual(through(start, 'draining', 'rebooting', 'settling', end), start);
      }
    });
  }

  it('leaves the mark of a shutdown alone', () => {
    const start = node('a', {
      annotations: { [MAINTENANCE]: formatMaintenance({ reason: 'shutdown', until: NOW + 1 }) },
    });
    assert.deepEqual(through(start, 'rebooting', 'done'), start);
  });

  it('reports a failure as a condition until it is dismissed', () => {
    const failed = round('failed', { failures: [{ node: 'a', reason: 'NotReturned', message: 'look' }] });
    const reported = stored(mergePatch(node('a'), failurePatch(node('a'), failed, NOW), false) as Node);
    const condition = { type: 'RebootFailed', status: 'True', reason: 'NotReturned', message: 'look' };
    assert.deepEqual(reported.status?.conditions?.[1], { ...condition, lastTransitionTime: '2026-01-03T03:00:00Z' });
    assert.deepEqual(
      [failurePatch(reported, failed, NOW), failurePatch(node('b'), failed, NOW)],
      [undefined, undefined],
    );
    assert.deepEqual(mergePatch(reported, failurePatch(reported, round('failed'), NOW), false), node('a'));
  });
});
