// The bundle contains its dependencies, so the packed package.json must not make npm install them again. npm packs that file as it
// is on disk: it is replaced after the build, and put back by `postpack`, which runs this module.
//
// For a Git URL, npm reads the committed file first and installs its dependencies, unused. `bundleDependencies` there leaves out those
// with install scripts, and makes npm build skein before it unpacks the others, which the build would displace (npm/cli#6984). It
// cannot list them all: npm ignores `overrides` below a bundled package.
import { existsSync, linkSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';

const MANIFEST = fileURLToPath(new URL('../../package.json', import.meta.url));
const ORIGINAL = `${MANIFEST}.before-pack`;

export function hideDependencies() {
  const { dependencies, bundleDependencies: _, ...rest } = JSON.parse(readFileSync(MANIFEST, 'utf8'));
  // An interrupted `npm pack` has done it already.
  if (!dependencies) return;
  rmSync(ORIGINAL, { force: true });
  linkSync(MANIFEST, ORIGINAL);
  const packed = { ...rest, devDependencies: { ...dependencies, ...rest.devDependencies } };
  writeFileSync(`${MANIFEST}.new`, `${JSON.stringify(packed, null, 2)}\n`);
  renameSync(`${MANIFEST}.new`, MANIFEST);
}

if (process.argv[2] === 'restore' && existsSync(ORIGINAL)) renameSync(ORIGINAL, MANIFEST);
