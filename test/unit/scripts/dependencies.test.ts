import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { ROOT } from '../../e2e/harness/lab.js';

/** Run as programs, never imported. */
const TOOLS = new Set(['oxlint', 'oxlint-tsgolint', 'prettier', 'typescript']);

describe('package.json', () => {
  it('has no dependency that nothing imports', function () {
    this.timeout(60_000);
    const code = ['src', 'test', 'scripts']
      .flatMap((folder) =>
        readdirSync(join(ROOT, folder), { recursive: true }).map((file) => join(ROOT, folder, String(file))),
      )
      .filter((file) => /\.(tsx?|[cm]js)$/.test(file))
      .map((file) => readFileSync(file, 'utf8'))
      .join('\n');
    const { dependencies, devDependencies } = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8')) as {
      dependencies: object;
      devDependencies: object;
    };
    const isUsed = (name: string) => TOOLS.has(name) || code.includes(`'${name}'`) || code.includes(`'${name}/`);
    const unused = Object.keys({ ...dependencies, ...devDependencies }).filter(
      (name) => name !== '@types/node' && !isUsed(name.replace('@types/', '')),
    );
    assert.deepEqual(unused, []);
  });
});
