import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { fileURLToPath } from 'node:url';

const SOURCES = fileURLToPath(new URL('../../../src', import.meta.url));

describe("a peer's agent", () => {
  it('imports no runtime, and no package that only some clusters need', () => {
    const [files, packages] = [new Set([join(SOURCES, 'agent/agent.ts')]), new Set<string>()];
    for (const file of files) {
      for (const [, name = ''] of readFileSync(file, 'utf8').matchAll(/^import (?!type )[^;']*'([^']*)';/gm)) {
        if (name.startsWith('.')) files.add(join(dirname(file), name.replace(/\.js$/, '.ts')));
        else packages.add(name);
      }
    }
    assert.ok(packages.has('classic-level'));
    const unwanted = ['yaml', 'zod', 're2js', 'dockerode', 'nodemailer', 'acme-client', 'systeminformation'];
    assert.deepEqual(
      unwanted.filter((name) => packages.has(name)),
      [],
    );
    const names = [...files].map((file) => relative(SOURCES, file));
    assert.deepEqual(
      names.filter((name) => /^node\/runtime\/\w+\/\w+-runtime\.ts$/.test(name)),
      [],
    );
  });
});
