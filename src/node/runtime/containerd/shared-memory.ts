/**
 * The `/dev/shm` that the containers of a pod share: a tmpfs of 64 MiB for each sandbox. It is not in the machine's
 * `/dev/shm`, where logind deletes a user's files at logout. Earlier releases kept a directory there; their sandboxes
 * go on using it.
 */
import { existsSync } from 'node:fs';
import { mkdir, readdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { runOrThrow, type Command } from '../../../platform/host/command.js';

const OPTIONS = 'nosuid,nodev,noexec,mode=1777,size=65536k';
const LEGACY_DIRECTORY = '/dev/shm';

export class SharedMemory {
  private readonly legacyPrefix: string;

  constructor(
    private readonly command: Command,
    private readonly directory: string,
    scope: string,
  ) {
    this.legacyPrefix = `skein.${scope}.`;
  }

  pathOf(sandboxId: string): string {
    const legacy = join(LEGACY_DIRECTORY, this.legacyPrefix + sandboxId);
    const path = join(this.directory, sandboxId);
    return !existsSync(path) && existsSync(legacy) ? legacy : path;
  }

  /** `owner` is the host's ID of the pod's root. */
  async create(sandboxId: string, owner = 0): Promise<void> {
    const path = join(this.directory, sandboxId);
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
    if (!existsSync(path)) return;
    // Fails when it is not mounted, as after a reboot. If it stays mounted, the removal fails.
    await this.command.run('umount', ['--lazy', path]);
    await rm(path, { recursive: true, force: true });
  }

  /** Removes what belongs to none of these sandboxes. */
  async sweep(ids: ReadonlySet<string>): Promise<void> {
    const list = (directory: string) => readdir(directory).catch(() => []);
    const legacy = (await list(LEGACY_DIRECTORY)).filter((name) => name.startsWith(this.legacyPrefix));
    const found = [...(await list(this.directory)), ...legacy.map((name) => name.slice(this.legacyPrefix.length))];
    for (const id of found) if (!ids.has(id)) await this.remove(id);
  }
}
