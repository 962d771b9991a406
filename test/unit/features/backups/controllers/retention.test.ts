import assert from 'node:assert/strict';
import { backupId, type StoredBackup } from '../../../../../src/api/backups/catalog.js';
import type { Retention } from '../../../../../src/api/backups/resources.js';
import { planRetention, type RetentionScope } from '../../../../../src/features/backups/controllers/retention.js';

const at = (time: string, more: Partial<StoredBackup> = {}): StoredBackup => {
  const timeMs = Date.parse(`${time}:00Z`);
  return {
    id: backupId(timeMs, 'x'),
    cluster: 'own',
    schedule: 'own',
    timeMs,
    manifest: 'm',
    parts: [],
    files: [],
    complete: true,
    affected: [],
    ...more,
  };
};
const [INCOMPLETE, INTERRUPTED] = [{ complete: false }, { complete: false, manifest: undefined }];

function expired(policy: Retention, backups: readonly StoredBackup[], scope: Partial<RetentionScope> = {}): number[] {
  const all = {
    cluster: 'own',
    schedule: 'own',
    policy,
    nowMs: backups[0]?.timeMs ?? 0,
    pinned: new Set<string>(),
    ...scope,
  };
  return planRetention(backups, all).flatMap(({ backup, keep }) => (keep ? [] : [backups.indexOf(backup)]));
}

describe('the retention of backups', () => {
  it('gives a reason for each backup that it keeps or removes', () => {
    const backups = [
      at('2026-03-05T03', INTERRUPTED),
      at('2026-03-04T03', INCOMPLETE),
      ...['2026-03-03T03', '2026-03-02T03', '2026-03-01T03', '2026-02-28T03'].map((time) => at(time)),
      at('2026-02-27T03', INCOMPLETE),
      at('2026-02-26T03', INTERRUPTED),
    ];
    const scope = { cluster: 'own', schedule: 'own', policy: { daily: 2 }, nowMs: backups[0]!.timeMs };
    const verdicts = planRetention(backups, { ...scope, pinned: new Set([backups[4]!.id]) });
    assert.deepEqual(
      verdicts.map(({ keep, reason }) => `${keep ? 'keep' : 'remove'}: ${reason}`),
      [
        'keep: it may still be running',
        'keep: it is daily 1 of 2 among the incomplete backups',
        'keep: it is daily 1 of 2 among the complete backups',
        'keep: it is daily 2 of 2 among the complete backups',
        'keep: it was just made, or a restore uses it',
        'remove: the retention policy no longer keeps it',
        'remove: it is incomplete, and newer ones replace it',
        'remove: it was never finished',
      ],
    );
  });

  it('keeps the newest of each period', () => {
    // The first two are on a Monday.
    const backups = [
      '2026-03-02T15',
      '2026-03-02T03',
      '2026-03-01T03',
      '2026-02-28T03',
      '2026-02-20T03',
      '2025-12-31T03',
    ].map((time) => at(time));
    assert.deepEqual(expired({ last: 2 }, backups), [2, 3, 4, 5]);
    assert.deepEqual(expired({ daily: 3 }, backups), [1, 4, 5]);
    assert.deepEqual(expired({ weekly: 3 }, backups), [1, 3, 5]);
    assert.deepEqual(expired({ monthly: 2, yearly: 2 }, backups), [1, 2, 4]);
    assert.deepEqual(expired({}, backups), [1, 2, 3, 4, 5]);
    assert.deepEqual(expired({ daily: 9 }, backups, { nowMs: Date.UTC(2099) }), [1]);
  });

  it('lets no incomplete backup displace a complete one', () => {
    const backups = [
      at('2026-03-04T03', INCOMPLETE),
      at('2026-03-03T03', INCOMPLETE),
      at('2026-03-02T03'),
      at('2026-03-01T03', INCOMPLETE),
    ];
    assert.deepEqual(expired({ last: 1 }, backups), [1, 3]);
  });

  for (const complete of [true, false]) {
    it(`applies the policy to each namespace's own good backups (${complete ? 'warnings' : 'missing volumes'})`, () => {
      const backups = [[], ['a'], ['a', 'b'], ['a'], ['a'], [], []].map((affected, age) =>
        at(`2026-03-0${9 - age}T03`, { affected, complete: complete || affected.length === 0 }),
      );
      // Others keep 0, 1 and 2; b keeps 0, 1 and 3; a keeps 0, 5 and 6.
      assert.deepEqual(expired({ daily: 3 }, backups), [4]);
    });
  }

  it("leaves other clusters' and schedules' backups, and those in use", () => {
    const backups = [
      at('2026-03-09T03'),
      at('2026-03-03T03', { cluster: 'old' }),
      at('2026-03-02T03', { schedule: 'other' }),
      at('2026-03-01T03'),
    ];
    assert.deepEqual(expired({}, backups, { pinned: new Set([backups[3]?.id ?? '']) }), []);
  });

  it('leaves the parts of a backup that may still be running', () => {
    const backups = [
      at('2026-03-04T03', INTERRUPTED),
      at('2026-03-03T03', INTERRUPTED),
      at('2026-03-01T03', INTERRUPTED),
    ];
    assert.deepEqual(expired({}, backups), [2]);
    assert.deepEqual(expired({}, backups, { failed: backups[0]?.id }), [0, 2]);
  });
});
