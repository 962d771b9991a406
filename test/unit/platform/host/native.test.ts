import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { nativeProgram } from '../../../../src/platform/host/native.js';

const LOAD = 1;
const MACHINES = { amd64: 62, arm64: 183 };

/** The parts of an ELF file that are put into memory. */
function loadedParts(file: Buffer) {
  const number = (at: number) => Number(file.readBigUInt64LE(at));
  return Array.from({ length: file.readUInt16LE(56) }, (_, i) => number(32) + i * file.readUInt16LE(54))
    .filter((at) => file.readUInt32LE(at) === LOAD)
    .map((at) => ({ offset: number(at + 8), address: number(at + 16), inFile: number(at + 32) }));
}

describe('native programs', () => {
  it('are byte for byte what their sources build to', function () {
    this.timeout(120_000);
    const { status, stdout, stderr } = spawnSync('native/build', ['--check'], { encoding: 'utf8' });
    // Another toolchain gives other bytes. CI must have the right one.
    if (status === 2 && !process.env['CI']) this.skip();
    assert.equal(status, 0, stdout + stderr);
  });

  for (const [architecture, machine] of Object.entries(MACHINES)) {
    const programs = {
      pause: nativeProgram('pause', architecture),
      start: nativeProgram('start', architecture),
      'log-writer': nativeProgram('log-writer', architecture),
      relay: nativeProgram('relay', architecture),
      mounter: nativeProgram('mounter', architecture),
      cni: nativeProgram('cni', architecture),
      extents: nativeProgram('extents', architecture),
      unpacker: nativeProgram('unpacker', architecture),
      holder: nativeProgram('holder', architecture),
      guard: nativeProgram('guard', architecture),
    };
    for (const [name, file] of Object.entries(programs)) {
      // Older kernels clear the rest of a part's last page in the file, and kill the program when there is no such page.
      it(`${name} for ${architecture} takes no page from beyond its file`, () => {
        assert.ok(file);
        assert.equal(file.readUInt16LE(18), machine);
        const parts = loadedParts(file);
        assert.ok(parts.length > 0);
        for (const { offset, address, inFile } of parts) {
          const takesNone = inFile === 0 && address % 0x10000 === 0;
          assert.ok(takesNone || offset + inFile <= file.length, `at ${offset} of ${file.length} bytes`);
        }
      });
    }
  }
});
