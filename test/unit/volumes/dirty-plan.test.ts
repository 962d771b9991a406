import assert from 'node:assert/strict';
import { dirtyFloor, FIRST_BYTES, nextDirtyLimit } from '../../../src/volumes/pool/dirty-plan.js';

const MIB = 2 ** 20;
const REST = { readBytes: 0, writtenBytes: 0, writes: 0, inFlight: 0, busyMs: 0 };

/** The limit after some seconds in which the disk was always busy. */
function after(limit: number, mibPerSecond: number, requestKib: number, seconds = 10): number {
  const writtenBytes = mibPerSecond * MIB;
  const second = { ...REST, writtenBytes, writes: writtenBytes / 1024 / requestKib, busyMs: 1000 };
  for (let count = 0; count < seconds; count++) limit = nextDirtyLimit(limit, REST, second);
  return limit;
}

describe("the limit of a pool's unwritten data", () => {
  it('leaves a mebibyte to the writer with the least memory, within a bound', () => {
    const pod = (
      memory?: string,
      readOnly = false,
      source: object = { persistentVolumeClaim: { claimName: 'a' } },
    ) => ({
      metadata: {},
      spec: {
        volumes: [{ name: 'data', ...source }],
        containers: [
          { name: 'sidecar', resources: { limits: { memory: '8Mi' } } },
          {
            name: 'writer',
            volumeMounts: [{ name: 'data', mountPath: '/data', readOnly }],
            resources: { limits: { ...(memory && { memory }) } },
          },
        ],
      },
    });
    const floor = (...pods: ReturnType<typeof pod>[]) => dirtyFloor(pods, 8192 * MIB) / MIB;
    assert.equal(floor(pod('1Gi'), pod('256Mi'), pod()), 32);
    assert.equal(floor(pod('16Mi')), 64);
    assert.equal(floor(pod(), pod('256Mi', true), pod('256Mi', false, { emptyDir: {} })), 0);
  });

  it('is up to two seconds of what the disk writes, and none for a fast disk', () => {
    assert.deepEqual(
      [1, 8, 24, 100, 1000].map((speed) => after(FIRST_BYTES, speed, 512) / MIB),
      [4, 4, 36, 200, Infinity],
    );
  });

  it('is not lowered by the small commits of a database, nor by much in one slow second', () => {
    assert.equal(after(Infinity, 10, 16), Infinity);
    assert.equal(after(50 * MIB, 1, 16), 50 * MIB);
    assert.equal(after(50 * MIB, 1, 512, 1), 25 * MIB);
  });

  it('comes back when a disk has filled its cache', () => {
    assert.equal(after(Infinity, 8, 512), 4 * MIB);
  });

  it('stays while the disk rests or only reads', () => {
    assert.equal(nextDirtyLimit(8 * MIB, REST, { ...REST, writtenBytes: MIB, writes: 1, busyMs: 1 }), 8 * MIB);
    assert.equal(nextDirtyLimit(8 * MIB, REST, { ...REST, readBytes: MIB, busyMs: 1000 }), 8 * MIB);
  });
});
