import assert from 'node:assert/strict';
import {
  chmodSync,
  linkSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  rmSync,
  statfsSync,
  statSync,
  symlinkSync,
  truncateSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { withRoomFor } from '../../../../src/node/runtime/copy-limits.js';
import { fillVolume } from '../../../../src/node/runtime/volume-filler.js';

describe('filling a volume from an image', () => {
  let root: string;
  const at = (path: string) => join(root, path);
  const fill = () => fillVolume(at('image'), at('volume'));
  beforeEach(() => {
    root = mkdtempSync(join(tmpdir(), 'skein-fill-'));
    for (const path of ['image/sub', 'volume', 'outside']) mkdirSync(at(path), { recursive: true });
    writeFileSync(at('image/sub/file'), 'whole', { mode: 0o600 });
    symlinkSync('/nowhere', at('image/link'));
    chmodSync(at('image'), 0o750);
  });
  afterEach(() => rmSync(root, { recursive: true }));

  it('counts a volume as empty while it has only the empty directories of other mounts', async () => {
    mkdirSync(at('volume/sub/inner'), { recursive: true });
    writeFileSync(at('volume/sub/inner/row'), '');
    await fillVolume(at('image'), at('volume'), ['sub/inner']);
    rmSync(at('volume/sub/inner/row'));
    await fill();
    assert.deepEqual(readdirSync(at('volume')), ['sub']);
    await fillVolume(at('image'), at('volume'), ['sub/inner']);
    assert.deepEqual(readdirSync(at('volume/sub')), ['file', 'inner']);
  });

  it('copies files, links and modes', async () => {
    await fill();
    assert.deepEqual(readdirSync(at('volume')), ['link', 'sub']);
    assert.deepEqual(
      [readFileSync(at('volume/sub/file'), 'utf8'), readlinkSync(at('volume/link'))],
      ['whole', '/nowhere'],
    );
    assert.deepEqual(
      ['volume', 'volume/sub/file'].map((path) => statSync(at(path)).mode & 0o777),
      [0o750, 0o600],
    );
  });

  it('fills a volume that a container without such a directory gets at the same time', async () => {
    chmodSync(at('outside'), 0o755);
    await Promise.all([fillVolume(at('outside'), at('volume')), fill()]);
    assert.deepEqual(readdirSync(at('volume')), ['link', 'sub']);
  });

  it('leaves a volume with data alone', async () => {
    writeFileSync(at('volume/data'), '');
    await fill();
    assert.deepEqual(readdirSync(at('volume')), ['data']);
  });

  it('completes an interrupted copy', async () => {
    mkdirSync(at('volume/sub'));
    for (const path of ['.skein-filling', 'sub/file']) writeFileSync(at(`volume/${path}`), 'wh');
    await fill();
    assert.equal(readFileSync(at('volume/sub/file'), 'utf8'), 'whole');
  });

  it('follows no link in the volume', async () => {
    writeFileSync(at('volume/.skein-filling'), '');
    symlinkSync(at('outside'), at('volume/sub'));
    await assert.rejects(fill(), { code: /ENOTDIR|ELOOP/ });
    assert.deepEqual(readdirSync(at('outside')), []);
  });

  it('copies a file whose name is not UTF-8', async () => {
    const name = Buffer.from('caf\xe9', 'latin1');
    writeFileSync(Buffer.concat([Buffer.from(at('outside/')), name]), '');
    await fillVolume(at('outside'), at('volume'));
    assert.deepEqual(readdirSync(at('volume'), 'buffer'), [name]);
  });

  it('writes nothing when hard links and holes add up to more than the limit', async () => {
    truncateSync(at('image/sub/file'), 2 ** 30);
    for (let i = 0; i < 10; i++) linkSync(at('image/sub/file'), at(`image/${i}`));
    await assert.rejects(fill(), { code: 'ERR_CREATE_CONTAINER', message: /has more than 10240 MiB$/ });
    assert.deepEqual(readdirSync(at('volume')), []);
  });

  it('refuses a copy that does not fit on the disk beside those in progress', async () => {
    const { bavail, blocks, bsize } = statfsSync(root);
    const roomBytes = (bavail - Math.min(blocks / 10, bavail / 2)) * bsize;
    truncateSync(at('image/sub/file'), Math.floor(0.7 * roomBytes));
    const copy = (work: () => Promise<unknown>) => withRoomFor(at('image'), at('volume'), work);
    const refused = () => assert.rejects(copy(assert.fail), { message: /and the disk has room for \d+ MiB$/ });
    await copy(refused);
    // The room is free again.
    await copy(refused);
  });
});
