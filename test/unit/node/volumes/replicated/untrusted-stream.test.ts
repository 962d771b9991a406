import assert from 'node:assert/strict';
import { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { checkedStream } from '../../../../../src/node/volumes/replicated/untrusted-stream.js';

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
const check = (bytes: Buffer) =>
  buffer(Readable.from([...bytes].map((byte) => Buffer.of(byte))).pipe(checkedStream('data@1.1')));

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
