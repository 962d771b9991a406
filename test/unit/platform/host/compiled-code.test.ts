import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { existsSync } from 'node:fs';
import { chmod, mkdir, mkdtemp, readdir, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';

const MODULE = fileURLToPath(new URL('../../../../src/platform/host/compiled-code.ts', import.meta.url));
const SOURCES = new URL('../../../sources.mjs', import.meta.url).href;

describe('compiled code', function () {
  this.timeout(30_000);
  let directory: string;
  const inDirectory = (...parts: string[]) => join(directory, ...parts);

  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), 'skein-compiled-'));
    await writeFile(inDirectory('program.mjs'), 'export const answer = () => 42;\nconsole.log(answer());\n');
  });
  afterEach(() => rm(directory, { recursive: true, force: true }));

  /** Runs the program as a build does that keeps its code in a data directory. */
  async function start(build: string, dataDir = inDirectory('data')): Promise<void> {
    const script = `
      const { keepCompiledCode } = await import(${JSON.stringify(MODULE)});
      keepCompiledCode(${JSON.stringify(dataDir)}, ${JSON.stringify(build)});
      await import(${JSON.stringify(inDirectory('program.mjs'))});`;
    const args = ['--import', SOURCES, '--input-type=module', '--eval', script];
    const { stdout, stderr } = await promisify(execFile)(process.execPath, args);
    assert.deepEqual([stdout, stderr], ['42\n', '']);
  }

  it('is kept for one build at a time', async () => {
    await mkdir(inDirectory('data'));
    await start('first');
    await start('second');
    await start('second');
    assert.deepEqual(await readdir(inDirectory('data')), ['compiled']);
    assert.deepEqual(await readdir(inDirectory('data/compiled')), ['second']);
    const files = await readdir(inDirectory('data/compiled/second'), { recursive: true });
    assert.ok(files.length >= 2, 'a folder of this version of Node.js, with a file');
  });

  it('is not kept where there is no data directory, and none is made', async () => {
    await start('first');
    assert.ok(!existsSync(inDirectory('data')));
  });

  it('stops nothing where it cannot be written', async () => {
    await mkdir(inDirectory('data'));
    await writeFile(inDirectory('data/compiled'), 'in the way');
    await start('first');
    await rm(inDirectory('data/compiled'));
    await chmod(inDirectory('data'), 0o500);
    await start('first');
  });
});
