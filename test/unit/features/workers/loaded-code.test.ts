import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { fileURLToPath } from 'node:url';

const SOURCES = fileURLToPath(new URL('../../../../src', import.meta.url));

describe("a worker's agent", () => {
  it('imports no store, controller, libp2p, CA or Ingress code', () => {
    const loaded = new Set([join(SOURCES, 'agent/worker.ts')]);
    for (const file of loaded) {
      for (const [, path] of readFileSync(file, 'utf8').matchAll(/^import (?!type )[^;']*'(\.[^']*)\.js';/gm)) {
        loaded.add(join(dirname(file), `${path}.ts`));
      }
    }
    const names = [...loaded].map((file) => relative(SOURCES, file));
    assert.ok(names.includes('node/kubelet/kubelet.ts'));
    const unwanted = /^(store|control\/(controllers|scheduler)|p2p\/libp2p|node\/ingress)\/|pipeline|ca\/authority/;
    assert.deepEqual(
      names.filter((name) => unwanted.test(name)),
      [],
    );
  });
});
