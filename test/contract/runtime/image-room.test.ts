import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { rm } from 'node:fs/promises';
import { dirname } from 'node:path';
import { Readable } from 'node:stream';
import { pack } from 'tar-stream';
import { makeLargeTemporary } from '../../../src/base/directories.js';
import { prepareImage } from '../../../src/compose/images/archive.js';

describe('the room for an image that is pushed', () => {
  let directory: string;
  beforeEach(async () => (directory = await makeLargeTemporary('skein-room-', '/tmp')));
  afterEach(() => rm(directory, { recursive: true }));

  it('is in /var/tmp, unless the user has chosen a directory', async () => {
    assert.equal(dirname(directory), '/var/tmp');
    assert.equal(dirname(await makeLargeTemporary('inner-', directory)), directory);
  });

  (process.getuid?.() === 0 ? it : it.skip)('is named when it runs out (needs root)', async () => {
    execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=64k', 'tmpfs', directory]);
    try {
      const archive = pack();
      archive.entry({ name: 'layer.tar' }, Buffer.alloc(2 ** 20));
      archive.finalize();
      await assert.rejects(prepareImage(Readable.from(archive), directory), /var.tmp has no room for the image/);
    } finally {
      execFileSync('umount', ['--lazy', directory]);
    }
  });
});
