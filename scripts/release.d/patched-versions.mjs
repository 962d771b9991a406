// Fails the build when a dependency that skein patches is not the version that the patch was measured with (ADR 23, ADR 39).
import { readFileSync } from 'node:fs';
import { join } from 'node:path';

const PACKAGES = {
  // src/store/crdt reads and writes its document format, and uses its backend.
  '@automerge/automerge': '3.6.0',
  // src/p2p/libp2p/batched-sends.ts replaces `sendData` and `sendWindowUpdate` of their streams.
  '@libp2p/noise': '17.0.17',
  '@libp2p/tcp': '11.0.37',
  '@libp2p/utils': '7.4.9',
  '@libp2p/yamux': '8.0.16',
};
/** src/platform/host/frugal-memory.ts sets V8 flags for a witness; they change between major versions. */
const NODE_MAJOR = '26';

export function checkPatchedVersions(root) {
  const read = (path) => readFileSync(join(root, path), 'utf8');
  const found = Object.entries(PACKAGES).map(([name, measured]) => {
    const { version } = JSON.parse(read(`node_modules/${name}/package.json`));
    return [name, version, measured];
  });
  found.push(['Node.js', /^NODE_VERSION=(\d+)/m.exec(read('scripts/release'))?.[1], NODE_MAJOR]);
  for (const [name, version, measured] of found) {
    if (version === measured) continue;
    throw new Error(
      `${name} is ${version}, but skein's patch was measured with ${measured}: measure it again as ADR 39 says, ` +
        'then update scripts/release.d/patched-versions.mjs or delete the patch',
    );
  }
}
