import assert from 'node:assert/strict';
import { versionMark, type ClaimPoints, type PointCause } from '../../../src/api/storage/points.js';
import { wishOf } from '../../../src/cli/commands/rewind.js';
import { choosePoints, type Moment } from '../../../src/compose/deploy/plans/rewind-plan.js';

const VERSION = { services: [], others: [], time: '2027-01-01T00:00:00Z' };
const point = (atMs: number, cause: PointCause = 'scheduled', version = '') => ({ atMs, cause, version });
const claim = (name: string, points: ClaimPoints['points'], more: Partial<ClaimPoints> = {}): ClaimPoints => ({
  claim: name,
  uid: name,
  createdMs: 0,
  node: 'a',
  points,
  ...more,
});
function chosen(claims: readonly ClaimPoints[], moment: Moment, isNamed = false): string {
  const { targets, refusals, warnings } = choosePoints(claims, moment, isNamed);
  return (refusals.length > 0 ? refusals : [...targets.map((one) => `${one.claim}@${one.toMs}`), ...warnings]).join(
    '; ',
  );
}
const until = (atMs: number): Moment => ({ type: 'time', atMs });

describe('the points of a rewind', () => {
  it('are of one instant, also if one volume has a later point of its own', () => {
    for (const cause of ['scheduled', 'manual', 'rewind'] as const) {
      const claims = [claim('db', [point(10), point(20, cause)]), claim('files', [point(10)])];
      assert.match(chosen(claims, until(29)), /^db@10; files@10; the point \S+020Z is not of all volumes/);
      assert.match(chosen(claims, { type: 'point', atMs: 20 }), /^the volume files has no point of/);
    }
    const apart = [claim('db', [point(10), point(20, 'manual')]), claim('files', [point(10)], { node: 'b' })];
    assert.match(chosen(apart, until(29)), /^db@10; files@10;/);
  });

  it('are the last until the time, also on another machine whose volumes have been idle', () => {
    const claims = [claim('db', [point(10), point(20), point(30)]), claim('files', [point(10)], { node: 'b' })];
    assert.match(chosen(claims, until(29)), /^db@20; files@10; the points of db, files are not of one instant/);
    assert.match(chosen(claims, until(9)), /^no point is that old: the oldest is 1970-01-01T00:00:00.010Z/);
  });

  it('are refused if one volume has lost its point, or its node does not answer', () => {
    const db = claim('db', [point(10)]);
    assert.match(chosen([db, claim('wal', [point(20)])], until(15)), /^the volume wal has no point of/);
    assert.match(chosen([db, claim('wal', [])], until(15)), /^the volume wal has no point of/);
    assert.match(chosen([db, claim('wal', [], { isUnknown: true, refusal: 'down' })], until(15)), /not known: down$/);
  });

  it('leave out, by name, what is newer or can have none, unless the user has named it', () => {
    const others = [claim('new', [point(20)], { createdMs: 12 }), claim('plain', [], { refusal: 'it is a directory' })];
    const claims = [claim('db', [point(10)]), ...others];
    assert.match(
      chosen(claims, until(15)),
      /^db@10; .* new stays as it is: it did not exist then; .* plain stays as it is: it is a directory$/,
    );
    assert.match(chosen(claims, until(15), true), /^the volume new has no point/);
  });

  it('say when they are not of one instant', () => {
    for (const more of [{ node: 'b' }, { isShared: true }])
      assert.match(
        chosen([claim('db', [point(1)]), claim('wal', [point(1)], more)], until(1)),
        /db, wal are not of one instant/,
      );
  });

  it('are exactly those of the end of a version, or of the last rewind', () => {
    const last = point(20, 'update', versionMark(VERSION.time));
    const db = claim('db', [point(10), last, point(25, 'update'), point(30, 'rewind')]);
    const moment = { type: 'version', mark: versionMark(VERSION.time) } as const;
    assert.equal(chosen([db, claim('wal', [last])], moment), 'db@20; wal@20');
    assert.match(chosen([db, claim('wal', [point(10)])], moment), /^the volume wal has no point/);
    assert.equal(chosen([db, claim('wal', [point(28, 'rewind')])], { type: 'undo' }), 'db@30');
  });

  it('of an undo are those of all volumes that were rewound, and never those of an earlier rewind', () => {
    const db = claim('db', [point(20, 'rewind'), point(30, 'rewind')], { rewoundMs: 30 });
    const wal = (rewoundMs: number) => claim('wal', [point(20, 'rewind')], { rewoundMs });
    assert.equal(chosen([db, wal(20)], { type: 'undo' }), 'db@30');
    for (const claims of [[db, wal(30)], [wal(30)]])
      assert.match(chosen(claims, { type: 'undo' }), /^the data that the rewind of wal replaced is not on its machine/);
  });

  it('are named by a duration, or by a time with or without its fraction', () => {
    assert.deepEqual(['20m', '1970-01-01T00:00:05.250Z', '1970-01-01T01:00:05+01:00'].map(wishOf), [
      { agoMs: 1_200_000 },
      { atMs: 5_250 },
      { atMs: 5_999 },
    ]);
    for (const text of ['', '20', '-5m', 'yesterday', '2027-13-01T00:00Z'])
      assert.throws(() => wishOf(text), /neither a duration/);
  });
});
