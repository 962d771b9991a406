/** A block device whose bandwidth a test sets. The limit is in the device, so it holds for writeback too, on either version of cgroups. */
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { must } from '../e2e/harness/command.js';
import { eventually } from '../support/eventually.js';

const UNLIMITED_BITS = '8000M';
/** The short queue of a memory card. */
const QUEUE = { scheduler: 'none', nr_requests: '8', max_sectors_kb: '512' };

export class SlowDisk {
  private device: string | undefined;

  private constructor(
    private readonly folder: string,
    private readonly server: ChildProcess,
  ) {}

  static async open(size: string): Promise<SlowDisk> {
    const folder = await mkdtemp('/var/tmp/skein-slow-disk-');
    const image = join(folder, 'image');
    await must('truncate', [`--size=${size}`, image]);
    await must('mkfs.ext4', ['-q', image]);
    await mkdir(join(folder, 'fuse'));
    const rate = [`rate=${UNLIMITED_BITS}`, `rate-file=${join(folder, 'rate')}`];
    const nbdkit = ['nbdkit', '-s', '--filter=rate', 'file', image, ...rate];
    const server = spawn('nbdfuse', ['-C', '1', join(folder, 'fuse/disk'), '--command', ...nbdkit], {
      stdio: 'ignore',
    });
    await once(server, 'spawn');
    return new SlowDisk(folder, server);
  }

  async mount(path: string): Promise<void> {
    const file = join(this.folder, 'fuse/disk');
    await eventually('nbdfuse serves the disk', 30_000, async () => existsSync(file));
    this.device = (await must('losetup', ['--find', '--show', '--direct-io=on', file])).trim();
    for (const [name, value] of Object.entries(QUEUE))
      await writeFile(`/sys/block/${basename(this.device)}/queue/${name}`, value);
    await must('mount', [this.device, path]);
  }

  /** Takes effect within a second. */
  limit(bytesPerSecond: number | undefined): Promise<void> {
    return writeFile(join(this.folder, 'rate'), bytesPerSecond ? String(bytesPerSecond * 8) : UNLIMITED_BITS);
  }

  /** Call this when the file system is no longer mounted. */
  async close(): Promise<void> {
    if (this.device) await must('losetup', ['--detach', this.device]);
    if (this.server.exitCode === null) {
      const gone = once(this.server, 'exit');
      await eventually('the disk is released', 30_000, () =>
        must('umount', [join(this.folder, 'fuse')]).then(() => true),
      );
      await gone;
    }
    await rm(this.folder, { recursive: true });
  }
}
