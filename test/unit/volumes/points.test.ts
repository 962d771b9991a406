import assert from 'node:assert/strict';
import { DEFAULT_POINTS, parsePoints, POINTS, pointsOf, type PointCause } from '../../../src/api/storage/points.js';
import { PROJECT_LABEL } from '../../../src/api/skein/compose-labels.js';
import { nameOf, parsePoint, type Point } from '../../../src/volumes/points/point.js';
import { dueSlotOf, expiredOf, yieldingOf } from '../../../src/volumes/points/retention.js';
import { isVolumeName } from '../../../src/volumes/pool/volume-pool.js';
import { isUnderPressure } from '../../../src/volumes/trash/purge-plan.js';

const [HOUR, GIB] = [3_600_000, 2 ** 30];
const at = (hours: number, cause: PointCause = 'scheduled', version = ''): Point => ({
  volume: 'pvc-1-2',
  atMs: hours * HOUR,
  cause,
  version,
  owner: 'abc',
  within: { term: 3, count: 16 },
});
const hoursOf = (points: readonly Point[]) => points.map(({ atMs }) => atMs / HOUR).sort((a, b) => a - b);

describe('points', () => {
  it('have a name that earlier releases erase, and that says all about them', () => {
    for (const point of [at(1), at(2, 'update', 'v1')]) {
      assert.ok(isVolumeName(nameOf(point)) && nameOf(point).startsWith('clone-'));
      assert.deepEqual(parsePoint(nameOf(point)), point);
    }
    for (const name of [
      'clone-held-1',
      'clone-point-01-update--a-1.1-v',
      'clone-point-1-other--a-1.1-v',
      'clone-point-1-update--a-1.1',
    ])
      assert.equal(parsePoint(name), undefined);
  });

  it("are on for a project's claims, and otherwise follow the claim and then its class", () => {
    const object = (value?: string, labels = {}) => ({
      metadata: { labels, annotations: value ? { [POINTS]: value } : {} },
    });
    const project = { [PROJECT_LABEL]: 'shop' };
    const choices = [
      pointsOf(object(), undefined),
      pointsOf(object(undefined, project), object()),
      pointsOf(object(undefined, project), object('false')),
      pointsOf(object('true'), object('false')),
    ];
    assert.deepEqual(
      choices.map(({ type }) => type),
      ['off', 'on', 'off', 'on'],
    );
    assert.deepEqual(parsePoints('updates=5, keep=2d'), {
      type: 'on',
      settings: { updates: 5, scheduled: 9, keepMs: 48 * HOUR },
      hasSchedule: false,
    });
    assert.deepEqual(parsePoints('keep=1h30m'), parsePoints('keep=90m'));
    for (const text of ['', 'yes', 'keep=5', 'keep=0s', 'keep=91d', 'updates=11', 'updates=1h', 'scheduled=-1'])
      assert.equal(parsePoints(text).type, 'invalid', text);
  });

  it('number nine or ten over a busy day, and always reach a day back', () => {
    let points: Point[] = [];
    for (let hours = 0; hours < 100; hours += 0.25) {
      if (dueSlotOf(points, DEFAULT_POINTS, 0, hours * HOUR) !== undefined) points.push(at(hours));
      const expired = expiredOf(points, DEFAULT_POINTS, hours * HOUR);
      points = points.filter((one) => !expired.includes(one));
      const ageHours = hours - (hoursOf(points)[0] ?? hours);
      if (hours > 28)
        assert.ok(points.length <= 10 && ageHours > 23.5 && ageHours < 27, `${hours}: ${hoursOf(points).join()}`);
    }
  });

  it('keep the last state of a volume that has been idle for days, until a day after it has changed', () => {
    assert.deepEqual(expiredOf([at(0)], DEFAULT_POINTS, 500 * HOUR), []);
    assert.deepEqual(expiredOf([at(0), at(500)], DEFAULT_POINTS, 523 * HOUR), []);
    assert.deepEqual(hoursOf(expiredOf([at(0), at(500)], DEFAULT_POINTS, 525 * HOUR)), [0]);
  });

  it('keep the last working version through failed updates and rewinds, for a day', () => {
    const failed = [2, 3, 4, 5].map((hours) => at(hours, 'update'));
    const points = [
      at(0, 'update', 'v1'),
      at(1, 'update', 'v2'),
      ...failed,
      ...[6, 7, 8].map((hours) => at(hours, 'rewind')),
    ];
    assert.deepEqual(hoursOf(expiredOf(points, DEFAULT_POINTS, 9 * HOUR)), [0, 2]);
    assert.equal(expiredOf(points, DEFAULT_POINTS, 33 * HOUR).length, points.length);
  });

  it('yield before the trash does, and sooner under a fast writer', () => {
    const points = [3, 1, 4, 2].map((hours) => at(hours));
    const room = (freeGiB: number) => ({ freeBytes: freeGiB * GIB, totalBytes: 10 * GIB });
    assert.deepEqual(yieldingOf(points, room(2.1), 0), []);
    assert.deepEqual([hoursOf(yieldingOf(points, room(1.9), 0)), isUnderPressure(room(1.9))], [[1, 2], false]);
    assert.equal(yieldingOf(points, room(1.4), 0).length, 4);
    assert.equal(yieldingOf(points, room(4), 3 * GIB).length, 4);
    assert.equal(yieldingOf(points, { ...room(9), below: room(1) }, 0).length, 4);
  });
});
