/** The output of `scripts/release` that is under test: in SKEIN_RELEASE, or else in release/. */
import assert from 'node:assert/strict';
import { readdirSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { ROOT } from '../../e2e/harness/lab.js';

export const RELEASE = resolve(process.env['SKEIN_RELEASE'] ?? join(ROOT, 'release'));

/** The path of the only amd64 archive in a release of any version. */
export function archiveIn(release: string): string {
  const [name, ...more] = readdirSync(release).filter((file) => /^skein-.*-linux-amd64\.tar\.gz$/.test(file));
  assert.ok(name && more.length === 0, `${release} must hold exactly one archive for amd64`);
  return join(release, name);
}
