import assert from 'node:assert/strict';
import { globSync, readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { programFiles } from '../../../scripts/generate-programs.js';
import { groupOf } from '../../../src/platform/host/programs.js';

const ROOT = fileURLToPath(new URL('../../../', import.meta.url));
const textsOf = (pattern: string) => globSync(pattern, { cwd: ROOT }).map((file) => readFileSync(ROOT + file, 'utf8'));

describe('the list of programs', () => {
  it('is in the manual and in the Debian package', () => {
    for (const { path, text } of programFiles())
      assert.equal(readFileSync(path, 'utf8'), text, 'run: npx tsx scripts/generate-programs.ts');
  });

  it('has those that are started without the launcher, which the compiler cannot check', () => {
    const names = textsOf('src/**/*.ts').flatMap((text) =>
      Array.from(text.matchAll(/\b(?:spawn|spawnSync|execFile|execFileSync)\(\s*'([\w.-]+)'/g), ([, name]) => name!),
    );
    assert.ok(names.includes('btrfs'));
    assert.deepEqual(
      names.filter((name) => !groupOf(name)),
      [],
    );
  });
});
