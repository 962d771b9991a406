import assert from 'node:assert/strict';
import { relayProgram } from '../../../src/node/network/netlink/relay-program.js';
import { logWriterProgram } from '../../../src/node/runtime/containerd/log-writer.js';
import { startProgram } from '../../../src/node/runtime/docker/lone/start-program.js';
import { pauseProgram } from '../../../src/node/runtime/pause-program.js';

const LOAD = 1;
const MACHINES = { amd64: 62, arm64: 183 };

/** The parts of an ELF file that are put into memory. */
function loadedParts(file: Buffer) {
  const number = (at: number) => Number(file.readBigUInt64LE(at));
  return Array.from({ length: file.readUInt16LE(56) }, (_, i) => number(32) + i * file.readUInt16LE(54))
    .filter((at) => file.readUInt32LE(at) === LOAD)
    .map((at) => ({ offset: number(at + 8), address: number(at + 16), inFile: number(at + 32) }));
}

describe('the programs that the agent carries', () => {
  for (const [architecture, machine] of Object.entries(MACHINES)) {
    const programs = {
      pause: pauseProgram(architecture),
      start: startProgram(architecture),
      'log-writer': logWriterProgram(architecture),
      relay: relayProgram(architecture === 'amd64' ? 'x64' : architecture),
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
