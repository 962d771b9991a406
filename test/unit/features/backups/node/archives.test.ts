/** Parsing archives, and what a trial restore makes of one that fails. SKEIN_FUZZ_SCALE multiplies the damaged archives. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { pack } from 'tar-stream';
import { tryVolumes } from '../../../../../src/features/backups/peer/trial-restore.js';
import { BackupError, type Part } from '../../../../../src/api/backups/resources.js';
import { seededRandom } from '../../../../../src/base/random.js';
import type { Bytes } from '../../../../../src/platform/host/piped-command.js';
import { ArchiveError } from '../../../../../src/volumes/archives/archive-error.js';
import { copyToSave } from '../../../../../src/volumes/archives/final-copy.js';
import { FINAL_SNAPSHOT, INCOMPLETE, LINEAGE } from '../../../../../src/volumes/replicated/lease-plan.js';
import { checkedArchive, UnpackPlan } from '../../../../../src/volumes/archives/unpack-plan.js';
import { cpuMsOf, times } from '../../../fuzz/growth.js';

const SCALE = Number(process.env['SKEIN_FUZZ_SCALE'] ?? 1);
const check = (...chunks: Buffer[]) => buffer(checkedArchive(Readable.from(chunks)));

function archiveWith(name: string): Promise<Buffer> {
  const archive = pack();
  archive.entry({ name }, 'content');
  archive.finalize();
  return buffer(archive);
}

/** So that damage to a header gets past its checksum. */
function repairChecksums(archive: Buffer): void {
  for (let at = 0; at < archive.length; at += 512) {
    const block = archive.subarray(at, at + 512);
    if (block.toString('latin1', 257, 262) !== 'ustar') continue;
    const sum = block.fill(' ', 148, 156).reduce((total, byte) => total + byte, 0);
    block.write(`${sum.toString(8).padStart(6, '0')}\0`, 148);
  }
}

describe('the archive of a volume', () => {
  const samples: Buffer[] = [];
  before(async () => {
    const cwd = await mkdtemp(join(tmpdir(), 'skein-tar-'));
    const script = 'mkdir -p "d/$0"; echo a >d/f; ln d/f l; ln -s "$0" s; mkfifo p; truncate -s 1M h; echo b >>h';
    execFileSync('sh', ['-ec', script, 'n'.repeat(150)], { cwd });
    for (const format of ['pax', 'gnu']) samples.push(execFileSync('tar', ['-cS', '-b1', '-H', format, '.'], { cwd }));
    await rm(cwd, { recursive: true });
  });

  it('passes the check unchanged, in pieces of any size', async () => {
    for (const sample of samples) {
      const pieces = Array.from({ length: Math.ceil(sample.length / 97) }, (_, at) =>
        sample.subarray(at * 97, (at + 1) * 97),
      );
      assert.deepEqual(await check(...pieces), sample);
    }
  });

  it('is refused wherever it is cut short, also between two files', async () => {
    for (const sample of samples)
      for (let end = 0; end <= sample.length - 1024; end += 256)
        await assert.rejects(check(sample.subarray(0, end)), /cut short/);
  });

  it('is not accepted before its stream has ended without an error', async () => {
    async function* damaged(): Bytes {
      yield* [await archiveWith('file'), Buffer.alloc(512)];
      throw new Error('its checksum differs');
    }
    await assert.rejects(buffer(checkedArchive(damaged())), /its checksum differs/);
  });

  it('may have paths of up to 64 KiB', async () => {
    await check(await archiveWith(`${'d/'.repeat(32_000)}file`));
    await assert.rejects(check(await archiveWith(`${'d/'.repeat(33_000)}file`)), /is longer than 65536 bytes/);
  });

  describe('with large attributes', function () {
    this.timeout(60_000);
    const BYTES = 15 * 2 ** 20;
    const filled = (text: string) => text.repeat(BYTES / text.length);
    const record = (text: string) => `${String(text.length + 10).padStart(8, '0')} ${text}\n`;
    const acl = (text: string) => record(`SCHILY.acl.access=${text}`);

    async function withHeader(records: string, content = ''): Promise<Buffer> {
      const tar = pack();
      tar.entry({ name: 'header' }, records);
      tar.entry({ name: 'file' }, content);
      tar.finalize();
      const archive = (await buffer(tar)).fill('x', 156, 157);
      repairChecksums(archive.subarray(0, 512));
      return archive;
    }

    it('is accepted if Linux can store them', async () => {
      await check(await withHeader(acl(times(8_191, (i) => `user:${i}:r--\n`).join(''))));
      await check(await withHeader(times(9_000, (i) => record(`SCHILY.xattr.user.${i}=v`)).join('')));
    });

    const cases = {
      'entries of an ACL': () => withHeader(acl(filled('user:1:r,'))),
      'empty lines of an ACL': () => withHeader(acl(filled(','))),
      'fields of an ACL entry': () => withHeader(acl(filled(':'))),
      attributes: () => withHeader(filled(record('SCHILY.xattr.user.a='))),
      'escapes in a name': () => withHeader(record(`SCHILY.xattr.${filled('%25')}=v`)),
      'empty extents': () => withHeader(record('GNU.sparse.realsize=1'), `${BYTES / 4}\n${filled('0\n')}`),
    };
    for (const [name, make] of Object.entries(cases)) {
      it(`is refused at once for 15 MiB of ${name}`, async () => {
        const archive = await make();
        const ms = await cpuMsOf(() => assert.rejects(check(archive), ArchiveError));
        assert.ok(ms < 500, `${ms} ms of CPU time`);
      });
    }
  });

  it('is refused or stays inside its directory, however it is damaged', async function () {
    this.timeout(30_000 * SCALE);
    const random = seededRandom(Number(process.env['SKEIN_PROPERTY_SEED'] ?? 1));
    const texts = ['/', '../', '\0', '\n', '9', '7777777777', '\xff', '\x80', '-', '=', 'x', 'S', '1', '5'];
    let refused = 0;
    for (let round = 0; round < 500 * SCALE; round++) {
      const archive = Buffer.from(samples[round % 2] ?? '');
      const used = [...archive.keys()].filter((at) => archive[at] !== 0);
      for (let count = 1 + random.int(3); count > 0; count--)
        archive.write(texts[random.int(texts.length)] ?? '', used[random.int(used.length)] ?? 0, 'latin1');
      repairChecksums(archive);
      let depth = 0;
      try {
        for await (const steps of new UnpackPlan(() => 0).steps(Readable.from([archive]))) {
          for (const { type, name = '' } of steps) {
            depth += Number(type === 'enter') - Number(type === 'leave');
            assert.ok(depth >= 0 && name !== '..' && !/[/\0]/.test(name), `round ${round}: ${type} ${name}`);
          }
        }
        assert.equal(depth, 0);
      } catch (error) {
        if (!(error instanceof ArchiveError)) throw error;
        refused++;
      }
    }
    assert.ok(refused > 100 * SCALE && refused < 500 * SCALE, `${refused} were refused`);
  });
});

describe('the copy of a volume', () => {
  it('stands in for the volume only if it has all of its data', () => {
    const number = { term: 3, count: 9 };
    const isSaved = (annotations = {}, holderIdentity = '', id = 'own') => {
      const metadata = { annotations: { [FINAL_SNAPSHOT]: '3.9', [LINEAGE]: '3.9/own', ...annotations } };
      const lease = { metadata, spec: { holderIdentity, leaseTransitions: 3 } };
      return copyToSave(lease, { snapshots: [number], lineage: [{ ...number, id }] }, false) !== undefined;
    };
    assert.deepEqual(
      [isSaved(), isSaved({}, 'holder'), isSaved({ [INCOMPLETE]: 'true' }), isSaved({}, '', 'other')],
      [true, false, false, false],
    );
  });
});

describe('a trial restore', () => {
  it("tries every volume, and takes only a volume's own files for the tenant's problem", async () => {
    const codes = {
      unusable: 'ERR_UNUSABLE_ARCHIVE',
      damaged: 'ERR_UNUSABLE_ARCHIVE',
      large: 'ERR_NO_ROOM',
      broken: 'ERR_BACKUP',
    } as const;
    const volumes = [...Object.keys(codes), 'good'].map((claim) => ({
      namespace: 'ns',
      claim,
      node: '',
      snapshot: '',
      file: claim,
      bytes: 0,
      sha256: '',
    }));
    const load = ({ file }: Part) =>
      file in codes ? Promise.reject(new BackupError(file, codes[file as keyof typeof codes])) : Promise.resolve();
    async function readPart({ file }: Part, use: (content: Bytes) => Promise<void>): Promise<void> {
      if (file === 'damaged') throw new BackupError('its checksum differs');
      await use(Readable.from([await archiveWith('file')]));
    }
    const { unpacked, read, problems } = await tryVolumes(
      { load, repository: { readPart } as never, signal: new AbortController().signal },
      volumes,
      new Map(volumes.map(({ claim }) => [`ns/${claim}`, { bytes: 1, isDirectory: false }])),
    );
    assert.deepEqual(
      [unpacked, read, problems.map(({ claim, isWarning }) => `${claim} ${isWarning}`)],
      [1, 1, ['unusable true', 'damaged false', 'broken false']],
    );
  });
});
