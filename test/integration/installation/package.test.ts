/** What `npm pack` makes does its work outside of the checkout, with nothing installed beside it. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { must, run } from '../../e2e/harness/command.js';
import { ROOT } from '../../e2e/harness/lab.js';
import { localAgents, startTogether, type LocalAgent } from '../../e2e/harness/local-agent.js';
import { eventually } from '../../support/eventually.js';
import type { Json } from '../../e2e/harness/api.js';

const LAZY_IMPORTS = join(ROOT, 'test/integration/installation/lazy-imports.mjs');

const POD = `
apiVersion: v1
kind: Pod
metadata: {name: packed}
spec:
  containers: [{name: c, image: busybox}]
`;

describe('the packed program', function () {
  this.timeout(180_000);
  let folder: string;
  let main: string;
  let agent: LocalAgent | undefined;

  before(async () => {
    folder = await mkdtemp(join(tmpdir(), 'skein-package-'));
    await must('npm', ['pack', '--silent', '--pack-destination', folder, ROOT], { timeoutMs: 120_000 });
    await must('sh', ['-c', `tar -xzf ${folder}/skein-*.tgz -C ${folder}`]);
    const about = JSON.parse(readFileSync(join(folder, 'package/package.json'), 'utf8')) as {
      readonly bin: { readonly skein: string };
      readonly dependencies?: unknown;
    };
    assert.equal(about.dependencies, undefined, 'it would be installed with other versions than the tested ones');
    main = join(folder, 'package', about.bin.skein);
  });
  after(async () => {
    await agent?.stop();
    await rm(folder, { recursive: true, force: true });
  });

  it('has an SBOM of the packages in it, at their locked versions, and of no tool', () => {
    const read = (path: string): Json => JSON.parse(readFileSync(path, 'utf8'));
    const { components } = read(join(folder, 'package/bundle/sbom.cdx.json'));
    const { packages: locked } = read(join(ROOT, 'package-lock.json'));
    const purls = new Set<string>(components.map(({ purl }: Json) => purl));
    // Of the main bundle, a lazily loaded file, a native addon and the dashboard.
    for (const name of ['libp2p', '@automerge/automerge', 'classic-level', 'preact']) {
      assert(purls.has(`pkg:npm/${name.replace('@', '%40')}@${locked[`node_modules/${name}`].version}`), name);
    }
    const names = new Set<string>(components.map(({ name }: Json) => name));
    // tar-fs is a dependency of dockerode that the bundle leaves out.
    for (const name of ['mocha', 'esbuild', 'tar-fs']) assert(!names.has(name), name);

    // `npm audit --omit=dev` covers what is shipped, and packing has left the checkout's manifest as it was.
    const { dependencies, devDependencies } = read(join(ROOT, 'package.json'));
    const shipped = Object.keys({ ...dependencies, ...devDependencies }).filter((name) => names.has(name));
    assert.deepEqual(Object.keys(dependencies), shipped);
  });

  it('can load every module that it imports lazily, with the names that it takes from them', async () => {
    const { stdout, stderr, code } = await run(process.execPath, [LAZY_IMPORTS, join(folder, 'package/bundle')], {
      timeoutMs: 120_000,
    });
    assert.equal(code, 0, stderr);
    const { loaded, names, faults } = JSON.parse(stdout);
    assert.deepEqual(faults, []);
    assert.ok(loaded > 100 && names > 100, stdout);
  });

  it('founds a cluster and runs a pod', async () => {
    const [one] = await localAgents(1, folder, 'packed');
    assert(one);
    agent = one;
    const skein = (...args: string[]) => one.skein(main, ...args);
    await startTogether(main, [one]);
    const file = join(folder, 'pod.yaml');
    await writeFile(file, POD);
    assert.equal(await skein('apply', '-f', file), 'pod/packed created');
    await eventually('the pod to run', 30_000, async () => (await skein('get', 'pod', 'packed')).includes('Running'));
  });
});
