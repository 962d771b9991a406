import assert from 'node:assert/strict';
import {
  formatMaintenance,
  inMaintenance,
  MAINTENANCE,
  maintenanceOf,
  MAX_MAINTENANCE_MS,
} from '../../../src/api/skein/maintenance.js';

const NOW = Date.parse('2026-01-01T00:00:00Z');
const marked = (value: string) => ({ metadata: { name: 'a', annotations: { [MAINTENANCE]: value } } });
const until = (ms: number) => marked(formatMaintenance({ reason: 'reboot', until: NOW + ms }));

describe('the maintenance mark of a node', () => {
  it('holds until its time, and can be read afterwards', () => {
    assert.equal(inMaintenance(until(1000), NOW), true);
    assert.equal(inMaintenance(until(0), NOW), false);
    assert.deepEqual(maintenanceOf(until(-1000)), { reason: 'reboot', until: NOW - 1000 });
  });

  it('does not hold when it lies too far in the future', () => {
    assert.equal(inMaintenance(until(MAX_MAINTENANCE_MS), NOW), true);
    assert.equal(inMaintenance(until(MAX_MAINTENANCE_MS + 1), NOW), false);
  });

  it('is absent when the value is malformed', () => {
    for (const value of ['', 'reboot', 'reboot until soon', 'lunch until 2026-01-01T00:10:00Z']) {
      assert.equal(maintenanceOf(marked(value)), undefined, value);
    }
    assert.equal(inMaintenance({ metadata: { name: 'a' } }, NOW), false);
  });
});
