import assert from 'node:assert/strict';
import { mkdtemp, readdir, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { AddressPool } from '../../../src/node/network/ipam.js';
import { createVolumes, volumesIn } from '../../../src/node/runtime/containerd/image-volumes.js';

describe('state files that a power cut left empty', () => {
  let directory: string;
  beforeEach(async () => (directory = await mkdtemp(join(tmpdir(), 'skein-empty-'))));
  afterEach(() => rm(directory, { recursive: true }));

  it('hold no pod address', async () => {
    for (const name of ['10.244.0.2', '10.244.0.3']) await writeFile(join(directory, name), '');
    const addresses = new AddressPool(directory);
    await addresses.load();
    assert.deepEqual([addresses.sandboxes, await readdir(directory)], [[], []]);
  });

  it("list none of an image's volumes", async () => {
    await createVolumes(directory, ['/data']);
    for (const entry of await readdir(directory, { withFileTypes: true }))
      if (entry.isFile()) await writeFile(join(directory, entry.name), '');
    assert.deepEqual(await volumesIn(directory), []);
  });
});
