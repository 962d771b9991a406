import assert from 'node:assert/strict';
import { diskProgress } from '../../../../src/platform/host/disk-progress.js';

const MOUNTINFO = [
  '22 1 179:2 / / rw,noatime shared:1 - ext4 /dev/root rw',
  '30 22 0:26 / /run rw shared:5 - tmpfs tmpfs rw',
  '90 22 0:41 / /srv/my\\040data/btrfs rw,noatime shared:40 master:2 - btrfs /dev/loop32 rw,subvol=/',
  '',
].join('\n');

/** A pool in a file on an SD card. Counts are in sectors. */
function machine() {
  const card = { read: 7, written: 9, inFlight: 0 };
  const loop = { read: 3, written: 5, inFlight: 0 };
  const stat = ({ read, written, inFlight }: typeof card) => `  1 0 ${read} 1  2 0 ${written} 2  ${inFlight} 30 3\n`;
  const read = (path: string) =>
    ({
      '/proc/self/mountinfo': MOUNTINFO,
      '/sys/dev/block/179:2/stat': stat(card),
      '/sys/class/block/loop32/stat': stat(loop),
      '/sys/class/block/loop32/loop/backing_file': '/srv/my data/pool.img\n',
    })[path];
  const gaugeOf = (path: string, counted?: 'writes') => {
    const gauge = diskProgress(path, counted, read);
    assert.equal(gauge(), 0);
    return gauge;
  };
  return { card, loop, gaugeOf };
}

describe('the progress of the disk under a path', () => {
  it('counts what the device of its file system completes', () => {
    const { card, loop, gaugeOf } = machine();
    const gauges = ['/srv/my data/btrfs/volumes/a', '/srv/my data/btrfs-2', '/run/a'].map((path) => gaugeOf(path));
    loop.written += 2;
    loop.read += 1;
    card.written += 10;
    assert.deepEqual(
      gauges.map((gauge) => gauge()),
      [3 * 512, 10 * 512, 0],
    );
  });

  it('counts the disk under a loop device only while that waits for it', () => {
    const { card, loop, gaugeOf } = machine();
    const gauge = gaugeOf('/srv/my data/btrfs', 'writes');
    card.written += 1000;
    assert.equal(gauge(), 0, 'a frozen pool beside a busy neighbour makes no progress');
    loop.inFlight = 1;
    card.written += 4;
    assert.equal(gauge(), 4 * 512);
  });

  it('can leave out reads, which a frozen file system still serves', () => {
    const { loop, gaugeOf } = machine();
    const gauge = gaugeOf('/srv/my data/btrfs', 'writes');
    loop.read += 1000;
    assert.equal(gauge(), 0);
  });
});
