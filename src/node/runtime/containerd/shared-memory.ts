/**
 * The `/dev/shm` that the containers of a pod share: a tmpfs of 64 MiB for each sandbox. It is not in the machine's
 * `/dev/shm`, where logind deletes a user's files at logout.
 */
import { existsSync } from 'node:fs';
import { mkdir, readdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { runOrThrow, type Command } from '../../../platform/host/command.js';

const OPTIONS = 'nosuid,nodev,noexec,mode=1777,size=65536k';

export class SharedMemory {
  constructor(
    private readonly command: Command,
    private readonly directory: string,
  ) {}

  pathOf(sandboxId: string): string {
    return join(this.directory, sandboxId);
  }

  /** `owner` is the host's ID of the pod's root. */
  async create(sandboxId: string, owner = 0): Promise<void> {
    const path = this.pathOf(sandboxId);
    await mkdir(path, { recursive: true, mode: 0o700 });
    await runOrThrow(this.command, 'mount', [
      '-t',
      'tmpfs',
      '-o',
      owner === 0 ? OPTIONS : `${OPTIONS},uid=${owner},gid=${owner}`,
      'shm',
      path,
    ]);
  }

  async remove(sandboxId: string): Promise<void> {
    const path = this.pathOf(sandboxId);
    // Fails when it is not mounted, as after a reboot. If it stays mounted, the removal fails.
    if (existsSync(path)) await this.command.run('umount', ['--lazy', path]);
    await rm(path, { recursive: true, force: true });
  }

  /** Removes what belongs to none of these sandboxes. */
  async sweep(ids: ReadonlySet<string>): Promise<void> {
    for (const id of await readdir(this.directory).catch(() => [])) if (!ids.has(id)) await this.remove(id);
  }
}
