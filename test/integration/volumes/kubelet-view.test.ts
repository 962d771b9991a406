import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { mkdir, mkdtemp, readFile, rename, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { silentLogger } from '../../../src/base/log.js';
import { readFootprint } from '../../../src/installation/observe.js';
import { kubeletViewOf } from '../../../src/volumes/mounts/kubelet-view.js';
import { systemCommand } from '../../../src/platform/host/command.js';
import { mountsBelow, unmountBelow } from '../../../src/platform/host/mounts.js';
import { stored } from '../../support/stored.js';

(process.getuid?.() === 0 ? describe : describe.skip)("the kubelet's view of pods (needs root)", () => {
  const PLACE = 'kubernetes.io~csi/pv/mount';
  const deps = { command: systemCommand, log: silentLogger };
  let directory = '';
  const at = (...parts: string[]) => join(directory, ...parts);
  const shown = (...parts: string[]) => at('kubelet/pods/app/volumes', PLACE, ...parts);
  const known = () => Promise.resolve(['earlier']);
  function agent() {
    const view = kubeletViewOf(deps, { kubeletDir: at('kubelet'), dataDir: at('data') })!;
    const spec = {
      volumes: [{ name: 'v', hostPath: { path: at('kubelet/pods/') } }],
      containers: [{ name: 'c', volumeMounts: [{ name: 'v', mountPath: '/v' }] }],
    };
    return {
      view,
      app: () =>
        view.show(stored({ metadata: { namespace: 'default', uid: 'app' } }), new Map([[PLACE, at('volume')]]), known),
      reader: () => view.show(stored({ metadata: { namespace: 'default', uid: 'reader' }, spec }), new Map(), known),
    };
  }

  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), 'skein-view-'));
    for (const name of ['volume', 'data/pods/app']) await mkdir(at(name), { recursive: true });
    await writeFile(at('volume/file'), 'first');
  });
  afterEach(async () => {
    await unmountBelow(directory);
    await rm(directory, { recursive: true });
  });

  it('appears with its reader, follows a replaced volume, and is removed by a later agent without its data', async () => {
    const { app, reader } = agent();
    await app();
    assert.ok(!existsSync(at('kubelet')));
    await reader();
    assert.ok(existsSync(at('kubelet/pods/earlier')));
    assert.equal(await readFile(shown('file'), 'utf8'), 'first');
    await rename(at('volume'), at('old'));
    await mkdir(at('volume'));
    await writeFile(at('volume/file'), 'second');
    await app();
    assert.equal(await readFile(shown('file'), 'utf8'), 'second');
    assert.deepEqual((await readFootprint(systemCommand, at('data'))).mounts, [shown()]);
    await agent().view.hide('app');
    assert.ok(!existsSync(at('kubelet/pods/app')));
    assert.equal(await readFile(at('volume/file'), 'utf8'), 'second');
  });

  it("leaves a CSI driver's mount alone", async () => {
    await mkdir(shown(), { recursive: true });
    await writeFile(shown('../vol_data.json'), '{}');
    await systemCommand.run('mount', ['-t', 'tmpfs', 'tmpfs', shown()]);
    const { app, reader, view } = agent();
    await reader();
    await app();
    await view.hide('app');
    assert.deepEqual([await mountsBelow(directory), existsSync(shown('file'))], [[shown()], false]);
  });

  it('does not exist in the data directory', () => {
    assert.equal(kubeletViewOf(deps, { kubeletDir: at('data/'), dataDir: at('data') }), undefined);
  });
});
