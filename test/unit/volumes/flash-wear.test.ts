import assert from 'node:assert/strict';
import { mkdir, mkdtemp, rm, stat, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { setImmediate as turn } from 'node:timers/promises';
import { COPIES, SKEIN_DRIVER } from '../../../src/api/storage/claims.js';
import { silentLogger } from '../../../src/base/log.js';
import { FlashWear, type WearDisk } from '../../../src/volumes/pool/flash-wear.js';
import { cardUnder } from '../../../src/volumes/pool/wear-disk.js';
import { ManualClock } from '../../simulator/manual-clock.js';

describe('the wear of an SD card', () => {
  let clock: ManualClock;
  let wear: FlashWear;
  let cause: string | undefined;
  let isCard: boolean;
  let bytes: number;
  let minutes: number;

  beforeEach(async () => {
    clock = new ManualClock();
    cause = undefined;
    isCard = true;
    bytes = minutes = 0;
    const volumes = ['idle', 'local', 'copied', 'elsewhere'].map((name) => ({
      metadata: { name, annotations: { [COPIES]: name === 'elsewhere' ? 'b' : 'a,b' } },
      spec: { claimRef: { namespace: 'shop', name }, csi: { driver: SKEIN_DRIVER, volumeHandle: name } },
    }));
    const disk: WearDisk = {
      cardWrites: () => Promise.resolve(isCard ? { card: 'mmcblk0', bytes } : undefined),
      activityOf: (volume) =>
        Promise.resolve({
          generation: volume === 'local' ? minutes : 1,
          snapshots: ['copied', 'elsewhere'].includes(volume) ? 12 * minutes : 0,
        }),
    };
    const faults = { set: (_: string, text: string | undefined) => void (cause = text) };
    wear = new FlashWear({ clock, log: silentLogger, faults, disk, volumes: { list: () => volumes } }, 'a');
    await wear.start();
  });

  afterEach(() => wear.stop());

  async function write(gigabytesADay: number, forMinutes: number): Promise<void> {
    for (let left = forMinutes; left > 0; left--) {
      bytes += (gigabytesADay * 1e9) / 1440;
      minutes++;
      await clock.advance(60_000);
      await turn();
    }
  }

  it('is reported with the claims that cause it, until the writes have clearly fallen', async () => {
    await write(20, 5);
    assert.equal(
      cause,
      'Its volume pool writes 20 GB a day to mmcblk0, for the claims shop/copied (copied every 5 s), shop/local.',
    );
    await write(4, 10);
    assert.match(cause ?? '', /writes 4 GB/);
    await write(1, 4);
    assert.equal(cause, undefined);
  });

  it('is not reported for a short upload', async () => {
    await write(1, 5);
    await write(500, 3);
    assert.equal(cause, undefined);
  });

  it('ends when the pool has moved to another disk', async () => {
    await write(20, 5);
    isCard = false;
    await write(20, 1);
    assert.equal(cause, undefined);
  });

  it('is found below a pool file and encryption', async () => {
    const sysfs = await mkdtemp(join(tmpdir(), 'skein-sysfs-'));
    try {
      const { dev } = await stat(sysfs);
      const number = `${(dev >> 8) & 0xfff}:${(dev & 0xff) | ((dev >>> 12) & 0xfff00)}`;
      const files = {
        'loop0/uevent': 'DEVNAME=loop0\n',
        'loop0/loop/backing_file': `${sysfs}\n`,
        [`dev/block/${number}/uevent`]: 'DEVNAME=dm-0\n',
        [`dev/block/${number}/slaves/mmcblk1p2/uevent`]: 'MAJOR=179\nDEVNAME=mmcblk1p2\n',
        'sda1/uevent': 'DEVNAME=sda1\n',
      };
      for (const [name, text] of Object.entries(files)) {
        await mkdir(dirname(join(sysfs, name)), { recursive: true });
        await writeFile(join(sysfs, name), text);
      }
      const cards = await Promise.all(['loop0', 'sda1', 'none'].map((name) => cardUnder(join(sysfs, name), sysfs)));
      assert.deepEqual(cards, ['mmcblk1', undefined, undefined]);
    } finally {
      await rm(sysfs, { recursive: true });
    }
  });
});
