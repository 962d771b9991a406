/** The points of a simulated pool. A rewind is one more write, as it is to replication. */
import type { PointDisk } from '../../src/volumes/points/point-disk.js';
import { nameOf } from '../../src/volumes/points/point.js';
import { newestOf, numberText } from '../../src/volumes/replicated/snapshot-number.js';
import { readStream, streamOf, written, type Content, type DiskImage } from './sim-snapshot-disk.js';

export interface SimPointDeps {
  readonly volumes: readonly string[];
  /** Throws if the pool cannot be read. */
  readonly imageOf: (volume: string) => DiskImage;
  /** Takes time, and fails on a pool that takes no writes. */
  readonly change: (apply: () => unknown) => Promise<void>;
  readonly onReplace: (volume: string, source: Content) => void;
}

function need<T>(value: T | undefined, what: string): T {
  if (value === undefined) throw new Error(`there is no ${what}`);
  return value;
}

export function simPointDisk({ volumes, imageOf, change, onReplace }: SimPointDeps): PointDisk {
  const contentOf = (point: Parameters<PointDisk['erase']>[0]) =>
    need(imageOf(point.volume).points.get(nameOf(point)), 'such point').content;
  return {
    list: async () => volumes.flatMap((volume) => [...imageOf(volume).points.values()].map(({ point }) => point)),
    refusalOf: () => Promise.resolve(undefined),
    room: () => Promise.resolve({ freeBytes: 2 ** 40, totalBytes: 2 ** 40 }),
    isUnchangedSince: async (point) => contentOf(point) === imageOf(point.volume).volume,
    erase: (point) => change(() => imageOf(point.volume).points.delete(nameOf(point))),
    async take(names, describe) {
      let contents: Content[] = [];
      await change(() => (contents = names.map((volume) => need(imageOf(volume).volume, 'volume'))));
      const points = [];
      for (const [at, volume] of names.entries()) {
        const [image, content] = [imageOf(volume), contents[at]!];
        const newest = newestOf([...image.snapshots.values()].map(({ number }) => number));
        const point = describe(
          volume,
          newest,
          image.snapshots.get(newest ? numberText(newest) : '')?.content === content,
        );
        await change(() => image.points.set(nameOf(point), { point, content }));
        points.push(point);
      }
      return points;
    },
    send: async (point, base) =>
      streamOf({
        content: contentOf(point),
        base: need(imageOf(point.volume).snapshots.get(numberText(base)), 'such snapshot').content,
      }),
    async receive(point, stream, admit) {
      const [image, { content, base }] = [imageOf(point.volume), readStream(stream)];
      // btrfs finds the parent by its UUID, not by its name.
      await change(() =>
        need(
          [...image.snapshots.values()].find((one) => one.content === base),
          'such parent',
        ),
      );
      const keep = () => change(() => image.points.set(nameOf(point), { point, content }));
      if (!(await admit(keep))) throw new Error('the point is no longer needed');
    },
    async replace(sources, atMs, mayGoOn) {
      for (const source of sources) {
        const image = imageOf(source.volume);
        const content = contentOf(need('entry' in source ? undefined : source, 'point in the trash'));
        await change(() => {
          mayGoOn(source.volume);
          onReplace(source.volume, content);
          image.trash.push(need(image.volume, 'volume'));
          image.volume = written(image.volume, `rewind ${atMs} to ${content.label}`);
        });
      }
    },
  };
}
