import assert from 'node:assert/strict';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { LeadingLines } from '../../../../src/base/leading-lines.js';
import { tarOf } from '../../../../src/base/tar.js';
import { prepareImage } from '../../../../src/compose/images/archive.js';
import { failureIn } from '../../../../src/features/builds/buildah/buildah.js';
import { surplusCaches } from '../../../../src/features/builds/buildah/caches.js';
import { forBuildah } from '../../../../src/features/builds/buildah/dockerfile.js';
import { inputFiles } from '../../../../src/features/builds/buildah/inputs.js';
import { withoutLayers } from '../../../../src/features/builds/buildah/known-layers.js';
import { findPrograms } from '../../../../src/features/builds/buildah/programs.js';
import { systemCommand } from '../../../../src/platform/host/command.js';
import { readDockerfile } from '../../../../src/features/builds/context.js';

const OPTIONS = { args: [], labels: [], noCache: false, pull: false, isOffline: false };
const GIB = 2 ** 30;
const prepared = (text: string) => forBuildah(text, OPTIONS, 'linux/amd64');

describe('a build with Buildah', () => {
  it('puts the source before a pattern of --exclude', () => {
    assert.match(prepared('FROM a\nCOPY --exclude=*.md src /s/').text, /^COPY --exclude=src\/\*\.md src \/s\/$/m);
  });

  it('names a program that the machine lacks, and its package', async () => {
    const without = (absent: string) =>
      findPrograms(systemCommand, (name) => Promise.resolve(name === absent ? undefined : `/usr/bin/${name}`));
    assert.equal(await without('mkfs.ext4'), 'mkfs.ext4 is missing; on Debian, install e2fsprogs');
    assert.equal(await without('pivot_root'), 'pivot_root is missing; on Debian, install util-linux-extra');
  });

  it('names base images so that none is taken for a path, or for a stage', () => {
    const digest = 'a'.repeat(64);
    const { text, images } = prepared(
      `FROM dir:x AS dir\nFROM a.test/b:1@sha256:${digest}\nCOPY --link --from=DIR a b`,
    );
    assert.deepEqual([...images.values()], ['docker.io/library/dir:x', `a.test/b:sha256-${digest}`]);
    assert.match(text, /^FROM docker.io\/library\/dir:x AS dir$[^]*^COPY --from=dir a b$/m);
    assert.throws(() => prepared('FROM oci:/etc'), /is no image/);
    assert.match(prepared('FROM --platform=linux/arm64 dir:x').text, /arm64 library\/dir:x/);
  });

  it('makes the content of every mount count for the cache', () => {
    const { text, mounted } = prepared(
      'FROM a\nFROM b\nRUN --mount=dst=/c --mount=from=0,target=/d --mount=from=e,target=/e f',
    );
    assert.deepEqual(
      mounted.map(({ name }) => name),
      ['skein-files-0', 'skein-stage-0'],
    );
    assert.match(text, /^FROM scratch AS skein-files-0\nCOPY \[".","\/files"\]$/m);
    assert.match(
      text,
      /^ARG SKEIN_STAGE_0 SKEIN_STAGE_1 SKEIN_IMAGES\nRUN --mount=type=bind,target=\/c,source=\/files,/m,
    );
  });

  it('keeps build arguments off command lines, and names from changing flags', () => {
    const args = [
      { name: 'TOKEN', value: 'one line' },
      { name: 'TLS_KEY', value: 'two\nlines' },
    ];
    const filesOf = (more: object) =>
      inputFiles(prepared('FROM a'), { ...OPTIONS, ...more }, { runtime: '/runc', imageIds: [] });
    const [script = ''] = filesOf({ args }).map(({ content }) => (content as Buffer).toString());
    assert.doesNotMatch(/^build\(\).*/ms.exec(script)?.[0] ?? 'no line', /line/);
    assert.throws(() => filesOf({ secrets: [{ name: 'a,src=/etc/passwd', value: '' }] }), /cannot be the name/);
  });

  it('leaves out the layers that the registry has, and the client puts them back in their place', async () => {
    const [old, fresh] = ['a', 'b'].map((one) => one.repeat(64));
    const layer = { mediaType: 'application/vnd.oci.image.layer.v1.tar+gzip', digest: 'sha256:0', size: 1 };
    const index = [{ Config: 'c.json', Layers: [`${old}.tar`, `${fresh}.tar`] }];
    const files = {
      [`${old}.tar`]: 'x'.repeat(200_001),
      [`${fresh}.tar`]: 'y',
      'c.json': '{}',
      'manifest.json': JSON.stringify(index),
    };
    const whole = tarOf(Object.entries(files).map(([name, text]) => ({ name, content: Buffer.from(text) })));
    const rest = await buffer(withoutLayers(whole, [`sha256:${old}`, 'sha256:absent']));
    assert.ok(rest.length < 10_000);
    const directory = await mkdtemp(join(tmpdir(), 'skein-layers-'));
    try {
      const { manifest, blobs } = await prepareImage(Readable.from([rest]), directory, {
        known: new Map([[`sha256:${old}`, layer]]),
      });
      const { layers } = JSON.parse(manifest.toString());
      assert.deepEqual([layers[0], layers[1].digest, blobs.length], [layer, blobs[1]?.digest, 2]);
      await assert.rejects(prepareImage(Readable.from([rest]), directory, { maxBytes: 10 }), /has more than 10/);
    } finally {
      await rm(directory, { recursive: true });
    }
  });

  it('takes the Dockerfile only from the start of a context', async () => {
    const read = (name: string) =>
      readDockerfile(new LeadingLines(tarOf([{ name, content: Buffer.from('FROM ä') }]), 0));
    assert.equal(await read('.dockerfile.skein'), 'FROM ä');
    await assert.rejects(read('Dockerfile'), /does not start with the Dockerfile/);
  });

  it('reports the start and the cause of a long failure', () => {
    const text = failureIn(`Error: of a step\nError: building at STEP "RUN ${'a\n'.repeat(300)}": exit status 3\n`);
    assert.match(text, /^building at STEP "RUN a a.{90,100} … .*exit status 3$/);
  });

  it('deletes the caches that are old or in the way, and its own last', () => {
    const files = ['own', 'old', 'new'].map((name, index) => ({ name, bytes: 3 * GIB, usedAtMs: index }));
    const deleted = (free: number, size = 100, nowMs = 10) =>
      surplusCaches(
        files,
        { bsize: GIB, blocks: size, bavail: free, files: 0, ffree: 0 },
        { own: 'own', neededBytes: 10 * GIB, nowMs },
      ).join();
    assert.deepEqual(
      [deleted(50), deleted(12), deleted(5), deleted(30, 40), deleted(50, 100, 15 * 86_400_000)],
      ['', 'old', 'old,new', 'old', 'old,new'],
    );
    assert.deepEqual(
      surplusCaches(
        files.slice(0, 1),
        { bsize: GIB, blocks: 100, bavail: 3, files: 0, ffree: 0 },
        { own: 'own', neededBytes: 1, nowMs: 0 },
      ),
      ['own'],
    );
  });
});
