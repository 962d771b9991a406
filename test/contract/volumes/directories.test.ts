/** Plain directories and paths of a machine as archives, through GNU tar, GNU find and the unpacker. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdtemp, readdir, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { PassThrough, Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { once } from 'node:events';
import { NoteReader } from '../../../src/api/backups/archive-note.js';
import { systemClock } from '../../../src/base/clock.js';
import { silentLogger as log } from '../../../src/base/log.js';
import { DirectorySaver, type DirectorySaverDeps } from '../../../src/volumes/archives/directory-saver.js';
import { HostDirectories } from '../../../src/volumes/archives/host-directories.js';
import { pack } from '../../../src/volumes/archives/pack.js';
import { VolumeFiller } from '../../../src/volumes/archives/volume-filler.js';
import { MachinePool } from '../../../src/volumes/pool/machine-pool.js';
import { PoolTrashDisk } from '../../../src/volumes/trash/pool-trash-disk.js';
import { Trash } from '../../../src/volumes/trash/trash.js';
import { systemCommand as command } from '../../../src/platform/host/command.js';
import { ManualClock } from '../../simulator/manual-clock.js';

const FILES = `mkdir -p a/deep b gone becomes-file; echo one >a/deep/kept; echo two >a/rewritten; echo 3 >gone/file; echo 4 >b/file
  echo 5 >becomes-directory; echo 6 >linked; ln -s a link; printf 7 >"$(printf 'odd \\377\\nname')"; head -c 3000000 /dev/zero | tr '\\0' x >large`;
const CHANGES = `touch -r a/rewritten ../time; echo TWO >a/rewritten; touch -r ../time a/rewritten; rm -r gone becomes-file becomes-directory
  echo 8 >becomes-file; mkdir becomes-directory; echo 9 >becomes-directory/-new; ln linked a/deep/second; ln -sfn /etc link; mv b c
  chmod 700 a; printf 0 >>"$(printf 'odd \\377\\nname')"`;

describe('a plain directory', function () {
  this.timeout(120_000);
  let [folder, data] = ['', ''];
  let pool: MachinePool;
  let filler: VolumeFiller;
  const sh = (script: string) => execFileSync('sh', ['-ec', script], { cwd: data }).toString();

  /** What tar makes of the directory as it is now. */
  async function exact(directory = data): Promise<Buffer> {
    const output = new PassThrough();
    return (await Promise.all([buffer(output), pack(directory, output)]))[0];
  }

  function begin(
    ageMs: number,
    whileFrozen: DirectorySaverDeps['whileFrozen'],
    unpacker: Pick<VolumeFiller, 'unpackInto'> = filler,
  ) {
    const clock = new ManualClock();
    clock.nowMs = () => systemClock.nowMs() + ageMs;
    const trash = new Trash({ clock, log, disk: new PoolTrashDisk(command, pool) });
    const output = new PassThrough();
    const saved = new DirectorySaver({ clock, command, log, pool, trash, whileFrozen }, unpacker).save(data, output);
    const read = async () => {
      const reader = new NoteReader();
      const [archive] = await Promise.all([buffer(reader.read(output)), saved]);
      return { archive, note: reader.note() };
    };
    return { output, read };
  }

  beforeEach(async () => {
    folder = await mkdtemp(join(tmpdir(), 'skein-directories-'));
    data = join(folder, 'data');
    execFileSync('mkdir', ['-p', data, join(folder, 'skein/volumes')]);
    pool = new MachinePool({ command, log }, { root: join(folder, 'skein'), fileBytes: 0 });
    filler = new VolumeFiller(command, pool);
    sh(FILES);
  });
  afterEach(() => rm(folder, { recursive: true }));

  it('is saved as it is during the freeze, whatever has changed since it was copied', async () => {
    let frozen: Buffer = Buffer.of();
    const { archive, note } = await begin(60_000, async (_, work) => {
      sh(CHANGES);
      frozen = await exact();
      await work();
      sh('echo later >a/rewritten');
    }).read();
    assert.deepEqual(note, { wasBusy: true, torn: undefined, hasMounts: false });
    assert.ok(archive.subarray(0, -512).equals(frozen));
    assert.equal(execFileSync('tar', ['-xO', './a/rewritten'], { input: archive }).toString(), 'TWO\n');
    assert.deepEqual(await readdir(join(folder, 'skein/volumes/plain')), []);
  });

  it('has a note if something wrote to it during the freeze', async () => {
    const unpackInto: VolumeFiller['unpackInto'] = (...args) =>
      filler.unpackInto(...args).finally(() => sh('echo >>linked'));
    const { note } = await begin(0, (_, work) => work(), { unpackInto }).read();
    assert.equal(note?.torn, 'something writes to it that cannot be frozen');
  });

  it('has a note if its writers cannot be frozen, but only if it has changed', async () => {
    const failing = (script: string) => () => (sh(script), Promise.reject(new Error('no freezer')));
    assert.equal((await begin(0, failing('true')).read()).note?.torn, undefined);
    assert.equal((await begin(0, failing('echo >>linked')).read()).note?.torn, 'no freezer');
  });

  it('is read in place while it is quiet, with a note if a file changes after it was read', async () => {
    const quiet = () => begin(3_600_000, () => assert.fail('nothing is to be frozen'));
    assert.deepEqual((await quiet().read()).note, { wasBusy: false, torn: undefined, hasMounts: false });
    const { output, read } = quiet();
    await once(output, 'readable');
    sh('echo changed >a/rewritten');
    assert.deepEqual((await read()).note, { wasBusy: false, torn: 'it was quiet before', hasMounts: false });
  });

  describe('of a machine', () => {
    const load = (path: string, replaces: boolean, archive: Buffer) =>
      new HostDirectories({ clock: new ManualClock(), command, pool }, filler).load(
        path,
        replaces,
        archive.length,
        Readable.from([archive]),
      );

    it('is filled if it is missing, and replaced only on request, with its files set aside', async () => {
      const saved = await exact();
      assert.deepEqual(await load(join(folder, 'new/place'), false, saved), []);
      assert.ok((await exact(join(folder, 'new/place'))).equals(saved));
      sh(CHANGES);
      const today = await exact();
      await assert.rejects(load(data, false, saved), /it has files/);
      const [, aside = ''] = /are in (\S+),/.exec((await load(data, true, saved)).join()) ?? [];
      assert.ok((await exact()).equals(saved));
      assert.ok((await exact(aside)).equals(today));
    });

    it('stays as it is if the archive breaks off', async () => {
      const saved = await exact();
      await assert.rejects(load(data, true, saved.subarray(0, 100_000)), /cut short/);
      assert.ok((await exact()).equals(saved));
      assert.deepEqual((await readdir(folder)).sort(), ['data', 'skein']);
    });

    it("is refused if it is a file, or overlaps skein's own data", async () => {
      sh('ln -s ../skein/volumes inner');
      for (const path of [join(data, 'linked'), folder, join(folder, 'skein/new'), join(data, 'inner'), 'relative'])
        await assert.rejects(load(path, true, Buffer.of()), { code: 'ERR_VOLUME_REFUSED' }, path);
    });

    it("has no data to save if it is missing, a pipe or skein's own, but a file is refused", async () => {
      sh('ln -s ../skein/volumes inner; mkfifo fifo');
      const directories = new HostDirectories({ clock: new ManualClock(), command, pool }, filler);
      for (const path of ['absent', 'fifo', 'inner'])
        await assert.rejects(directories.source(join(data, path)), { code: 'ERR_NO_DATA' }, path);
      await assert.rejects(directories.source(join(data, 'linked')), { code: 'ERR_VOLUME_REFUSED' });
    });
  });
});
