import assert from 'node:assert/strict';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { silentLogger } from '../../../../src/base/log.js';
import { ManagedImages, type ImageOrigin } from '../../../../src/node/images/managed-images.js';
import { ImageCollector } from '../../../../src/node/images/image-collector.js';
import type { Container, Image } from '../../../../src/node/runtime/runtime.js';
import { ManualClock } from '../../../simulator/manual-clock.js';

describe('image collector', () => {
  let clock: ManualClock;
  let images: Image[];
  let used: string[];
  let own: Set<string>;
  let elsewhere: Set<string>;
  let available: number;
  let events: string[];
  let collector: ImageCollector;

  const image = (name: string, digests = [`reg/${name}@sha256:1`]): Image => ({
    id: `sha256:${name}`,
    tags: [`${name}:1`],
    digests,
    sizeBytes: 10,
    user: '',
  });
  let origins: Record<string, ImageOrigin>;
  const names = () => images.map(({ tags }) => tags[0]);

  beforeEach(() => {
    clock = new ManualClock();
    images = ['a', 'b', 'c', 'd'].map((name) => image(name));
    used = ['sha256:a'];
    own = new Set(images.map(({ id }) => id));
    elsewhere = new Set();
    available = 10;
    events = [];
    origins = {};
    collector = new ImageCollector(
      {
        clock,
        log: silentLogger,
        runtime: {
          list: () =>
            Promise.resolve({
              sandboxes: [],
              containers: used.map((imageId) => ({ imageId, image: '', annotations: {} }) as unknown as Container),
            }),
          listImages: () => Promise.resolve(images),
          removeImage: (id) => {
            images = images.filter((one) => one.id !== id);
            available += 10;
            return Promise.resolve();
          },
        },
        managed: {
          originOf: (id) => Promise.resolve(own.has(id) ? (origins[id] ?? 'unknown') : undefined),
          forget: () => Promise.resolve(),
        },
        room: () => Promise.resolve({ available, capacity: 100 }),
        keptElsewhere: ({ id }) => Promise.resolve(elsewhere.has(id)),
        nodeEvent: (reason) => events.push(reason),
      },
      { highPercent: 85, lowPercent: 80 },
    );
  });

  it('removes those not used for longest, until the disk is as empty as it should be', async () => {
    await collector.collect();
    assert.equal(images.length, 4, 'what was just seen for the first time is left alone');
    used = ['sha256:a', 'sha256:b'];
    await clock.advance(120_000);
    await collector.collect();
    assert.deepEqual(names(), ['a:1', 'b:1', 'd:1']);
    assert.deepEqual(events, ['FreeDiskSpaceFailed']);
  });

  it('leaves everything where there is room', async () => {
    available = 20;
    await collector.collect();
    await clock.advance(120_000);
    await collector.collect();
    assert.equal(images.length, 4);
  });

  it('never removes what the owner of the machine brought, nor the last copy of what no registry has', async () => {
    images = [image('built'), image('only', []), image('copied', []), image('pulled')];
    own = new Set(['sha256:only', 'sha256:copied', 'sha256:pulled']);
    elsewhere = new Set(['sha256:copied']);
    await collector.collectAll();
    await clock.advance(120_000);
    await collector.collectAll();
    assert.deepEqual(names(), ['built:1', 'only:1']);
  });

  it('goes by the recorded origin where the engine gives every image a digest', async () => {
    images = ['imported', 'pulled', 'older'].map((name) => ({ ...image(name), hasLocalDigests: true }));
    own = new Set(images.map(({ id }) => id));
    origins = { 'sha256:imported': 'archive', 'sha256:pulled': 'registry' };
    await collector.collectAll();
    await clock.advance(120_000);
    await collector.collectAll();
    assert.deepEqual(names(), ['imported:1', 'older:1']);
  });
});

describe('managed images', () => {
  let directory: string;
  beforeEach(async () => (directory = await mkdtemp(join(tmpdir(), 'images-'))));
  afterEach(() => rm(directory, { recursive: true }));

  it('are remembered over a restart', async () => {
    const before = new ManagedImages(directory);
    await Promise.all([before.add('a', 'registry'), before.add('b', 'archive')]);
    await before.forget('a');
    const after = new ManagedImages(directory);
    assert.deepEqual([await after.originOf('a'), await after.originOf('b')], [undefined, 'archive']);
  });

  it('share their list with releases that keep no origins', async () => {
    await writeFile(join(directory, 'images.json'), '["a"]');
    const images = new ManagedImages(directory);
    await images.add('b', 'registry');
    assert.equal(await images.originOf('a'), 'unknown');
    assert.equal(await readFile(join(directory, 'images.json'), 'utf8'), '["a","b"]');
  });

  it('are none when the file is damaged', async () => {
    await writeFile(join(directory, 'images.json'), '["a"');
    const images = new ManagedImages(directory);
    assert.equal(await images.originOf('a'), undefined);
    await images.add('b', 'registry');
    assert.equal(await new ManagedImages(directory).originOf('b'), 'registry');
  });
});
