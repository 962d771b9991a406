import assert from 'node:assert/strict';
import { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import {
  checkedStream,
  pinnedTo,
  pinnedToVolume,
  sealCommand,
  type Pins,
} from '../../../../src/volumes/subvolumes/send-stream.js';

const [SUBVOL, MKFILE, SYMLINK, RENAME, LINK, CLONE, END] = [1, 3, 8, 9, 10, 16, 21];
const [PATH, PATH_TO, PATH_LINK, CLONE_PATH] = [15, 16, 17, 22];

function command(type: number, attributes: Record<number, string> = {}): Buffer {
  const body = Buffer.concat(
    Object.entries(attributes).flatMap(([key, text]) => [Buffer.of(Number(key), 0, text.length, 0), Buffer.from(text)]),
  );
  return Buffer.concat([Buffer.of(body.length, 0, 0, 0, type, 0, 0, 0, 0, 0), body]);
}

const streamOf = (...commands: Buffer[]) => Buffer.concat([Buffer.from('btrfs-stream\0\x01\0\0\0'), ...commands]);
const within = (...commands: Buffer[]) => streamOf(command(SUBVOL, { [PATH]: 'data@1.1' }), ...commands, command(END));
const check = (bytes: Buffer, pins?: Pins) =>
  buffer(Readable.from([...bytes].map((byte) => Buffer.of(byte))).pipe(checkedStream('data@1.1', pins)));

describe('a command of a send stream', () => {
  it('is sealed with the checksum that btrfs computes', () => {
    const end = command(END);
    sealCommand(end);
    assert.equal(end.toString('hex'), '000000001500506cc99d');
  });
});

describe('a send stream from a worker', () => {
  it('passes unchanged, with symbolic links to anywhere', async () => {
    const bytes = within(command(MKFILE, { [PATH]: 'a/b' }), command(SYMLINK, { [PATH]: 'l', [PATH_LINK]: '/etc' }));
    assert.deepEqual(await check(bytes), bytes);
  });

  it('is refused when it names anything outside of its snapshot', async () => {
    const streams = [
      streamOf(command(SUBVOL, { [PATH]: 'other@9.9' }), command(END)),
      within(command(SUBVOL, { [PATH]: 'data@1.1' })),
      within(command(MKFILE, { [PATH]: 'a/../../b' })),
      within(command(RENAME, { [PATH]: 'a', [PATH_TO]: '/b' })),
      within(command(LINK, { [PATH]: 'a', [PATH_LINK]: '../b' })),
      within(command(CLONE, { [PATH]: 'a', [CLONE_PATH]: '../../volumes/other/b' })),
      Buffer.concat([within(), within()]),
    ];
    for (const bytes of streams) await assert.rejects(check(bytes), /the copy is refused/);
    await assert.rejects(check(within().subarray(0, -1)), /ended early/);
  });
});

describe('the UUIDs in an untrusted send stream', () => {
  const [SNAPSHOT, UUID, CLONE_UUID] = [2, 1, 20];
  const uuid = (letter: string) => letter.repeat(16);
  const hex = (letter: string) => Buffer.from(uuid(letter)).toString('hex');

  /** A difference from `parent`, with a clone out of `source`. */
  function difference(own: string, parent: string, source: string): Buffer {
    const commands = [
      command(SNAPSHOT, { [PATH]: 'data@1.1', [UUID]: uuid(own), [CLONE_UUID]: uuid(parent) }),
      command(CLONE, { [PATH]: 'a', [CLONE_UUID]: uuid(source) }),
    ];
    for (const one of commands) sealCommand(one);
    return streamOf(...commands, command(END));
  }

  it("are replaced by the receiver's when a linked cluster sends it", async () => {
    const pins = pinnedTo(Buffer.from(uuid('n')), Buffer.from(uuid('b')));
    assert.deepEqual(await check(difference('o', 'p', 'o'), pins), difference('n', 'b', 'n'));
    assert.deepEqual(await check(difference('o', 'p', 'x'), pins), difference('n', 'b', 'b'));
  });

  it('stay when a worker sends it, and may name only snapshots of its volume', async () => {
    const listing = [
      `ID 1 received_uuid ${hex('p')} uuid ${hex('q')} path copies/data@1.0.done`,
      `ID 2 received_uuid - uuid ${hex('f')} path volumes/other`,
    ].join('\n');
    const pins = pinnedToVolume(listing, 'data');
    for (const bytes of [difference('o', 'p', 'o'), difference('o', 'q', 'p')])
      assert.deepEqual(await check(bytes, pins), bytes);
    // `x` could be a volume that was made after the listing.
    for (const [own = '', parent = '', source = ''] of ['fpp', 'ofp', 'opf', 'oxp', 'opx', 'oop'])
      await assert.rejects(check(difference(own, parent, source), pins), /refers to another volume/);
  });
});
