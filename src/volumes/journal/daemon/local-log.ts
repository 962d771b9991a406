/**
 * The writer's own copy of a log, which lets an fsync flush one file instead of btrfs's log tree.
 *
 * Invariant: while an acknowledged write may be on this disk only in the log, the file `unsynced` exists. Whoever finds
 * it without a daemon must recover the volume (`recovery.ts`) before anything else reads or changes that.
 */
import { mkdir, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { renameForGood, syncDirectory } from '../../../base/directories.js';
import { FILES, type DaemonOptions } from '../contracts.js';
import { LogWriter } from '../log/log-writer.js';
import { isReadOnly, syncFileSystem } from './syscalls.js';

export class LocalLog {
  readonly writer: LogWriter;
  /** Invariant: it is true only while `unsynced` is on the disk. */
  replacesFsync = false;
  private isNoted = false;

  constructor(
    private readonly options: DaemonOptions & { readonly rootFd: number; readonly log: string },
    events: ConstructorParameters<typeof LogWriter>[1],
  ) {
    this.writer = new LogWriter(this.path(FILES.log), events);
  }

  async open(): Promise<void> {
    await rm(this.path(FILES.log), { recursive: true, force: true });
    await mkdir(this.path(FILES.log), { mode: 0o700 });
    await this.writer.prepare();
    // Errors from before this log concern only writes that btrfs has reported itself.
    await syncFileSystem(this.options.rootFd);
  }

  /** The log and the snapshot of one of its cuts must be on this disk. */
  async replaceFsync(): Promise<void> {
    if (this.isNoted) return;
    this.isNoted = true;
    await this.note(this.options.bootId);
    this.replacesFsync = true;
  }

  /**
   * Resolves when btrfs has all writes on its disk. If it has dropped some, no fsync has told the pod. The process then
   * exits, and the volume is recovered from the log.
   */
  async syncPool(): Promise<void> {
    const { rootFd } = this.options;
    const hasFailed = (await syncFileSystem(rootFd)) < 0 || isReadOnly(rootFd);
    if (hasFailed && this.isNoted) await this.note('').finally(() => process.exit(1));
  }

  /** The caller acknowledges no fsync meanwhile. */
  async close(): Promise<void> {
    this.replacesFsync = false;
    await this.writer.close();
    await this.syncPool();
    await rm(this.path(FILES.unsynced), { force: true });
    await syncDirectory(this.options.directory);
    await rm(this.path(FILES.log), { recursive: true, force: true });
  }

  private async note(bootId: string): Promise<void> {
    const path = this.path(FILES.unsynced);
    await writeFile(`${path}.new`, `${this.options.log} ${bootId}`, { flush: true });
    await renameForGood(`${path}.new`, path);
  }

  private path(name: string): string {
    return join(this.options.directory, name);
  }
}
