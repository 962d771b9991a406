/**
 * Mounts that Docker, containerd and runc of Debian 12 cannot make themselves: images as volumes, and idmapped layers
 * and volumes for a container in a user namespace. They are made in a directory of the container's just before its
 * process is, and unmounted when that has its own copies.
 *
 * Nothing here deletes recursively: what is mounted is other people's data.
 */
import { mkdir, readdir, rmdir, stat, symlink, unlink, writeFile } from 'node:fs/promises';
import { join, relative } from 'node:path';
import { getSystemErrorName } from 'node:util';
import type { Command } from '../../platform/host/command.js';
import { nativeProgram } from '../../platform/host/native.js';
import { putProgram } from '../../platform/host/put-program.js';
import { ownProgram } from '../../platform/host/programs.js';
import { RuntimeError, type Mount } from './runtime.js';
import { findInRootfs } from './containerd/rootfs.js';

/** What is mounted at {@link StagedMounts.pathOf} its index. */
export interface StagedMount extends Pick<Mount, 'hostPath' | 'containerPath' | 'readOnly' | 'recursive'> {
  /** The image's layers, the topmost first. */
  readonly image?: { readonly layers: readonly string[]; readonly subPath: string };
}

/** The kernel takes one page of mount options. */
const MAX_OPTIONS = 4095;

export class StagedMounts {
  private installed: Promise<void> | undefined;

  constructor(
    private readonly command: Command,
    private readonly directory: string,
  ) {}

  private get program(): string {
    return `${this.directory}-helper`;
  }

  pathOf(id: string, index: number): string {
    return join(this.directory, id, String(index));
  }

  /**
   * `snapshots` is the directory of all image layers. With `pid`, a process in a user namespace, everything is idmapped
   * for that namespace; otherwise only images are mounted. Resolves with where `snapshots` is for the container.
   */
  async stage(id: string, mounts: readonly StagedMount[], snapshots: string, pid: number | undefined): Promise<string> {
    await this.release(id);
    const folder = join(this.directory, id);
    await mkdir(join(folder, 'empty'), { recursive: true, mode: 0o700 });
    const layers = pid === undefined ? snapshots : join(folder, 'layers');
    if (pid !== undefined) await this.idmap({ hostPath: snapshots, containerPath: '/', readOnly: true }, layers, pid);
    for (const [index, mount] of mounts.entries()) {
      const target = this.pathOf(id, index);
      if (mount.image) {
        const lower = [...mount.image.layers.map((layer) => relative(snapshots, layer)), join(folder, 'empty')];
        await this.overlay(mount, layers, lower, target);
      } else if (pid !== undefined) await this.idmap(mount, target, pid);
    }
    return layers;
  }

  async release(id: string): Promise<void> {
    const folder = join(this.directory, id);
    const entries = await readdir(folder, { withFileTypes: true }).catch(() => undefined);
    if (!entries) return;
    const points = entries.filter((entry) => !entry.isSymbolicLink()).map(({ name }) => join(folder, name));
    await this.run(['detach', ...points], (code) => `cannot unmount below ${folder}: ${code}`);
    for (const entry of entries) await (entry.isDirectory() ? rmdir : unlink)(join(folder, entry.name));
    await rmdir(folder);
  }

  /**
   * Releases what an agent left that ended while it started a container. What cannot be released must not keep the node
   * from starting.
   */
  async sweep(): Promise<void> {
    for (const id of await readdir(this.directory).catch(() => [])) {
      await this.release(id).catch(() => undefined);
    }
  }

  private async idmap(mount: StagedMount, target: string, pid: number): Promise<void> {
    const { hostPath, containerPath, readOnly, recursive } = mount;
    await ((await stat(hostPath)).isDirectory() ? mkdir(target) : writeFile(target, ''));
    const mode = readOnly ? (recursive ? 'R' : 'r') : 'w';
    await this.run(['idmap', mode, `/proc/${pid}/ns/user`, hostPath, target], (code) => {
      const hint = code === 'EINVAL' ? ': its file system does not support idmapped mounts' : '';
      return `cannot mount "${containerPath}" in the pod's user namespace (${code})${hint}`;
    });
  }

  private async overlay(mount: StagedMount, layers: string, lower: readonly string[], target: string): Promise<void> {
    const { containerPath, image } = mount;
    const options = `lowerdir=${lower.join(':')}`;
    const cannot = (why: string) => `cannot mount the image volume at "${containerPath}": ${why}`;
    if (options.length > MAX_OPTIONS) throw new RuntimeError('ERR_RUN_CONTAINER', cannot('it has too many layers'));
    const root = `${target}.image`;
    await mkdir(root);
    await this.run(['overlay', layers, options, root], cannot);
    const found = await findInRootfs([root], image?.subPath ?? '');
    if (!found) throw new RuntimeError('ERR_RUN_CONTAINER', cannot(`the image has no "${image?.subPath}"`));
    await symlink(found.path, target);
  }

  private async run(args: readonly string[], problem: (code: string) => string): Promise<void> {
    this.installed ??= putProgram(this.program, nativeProgram('mounter', process.arch) ?? Buffer.of());
    await this.installed.catch((error: unknown) => {
      this.installed = undefined;
      throw error;
    });
    const { code } = await this.command.run(ownProgram(this.program), args);
    if (code !== 0)
      throw new RuntimeError('ERR_RUN_CONTAINER', problem(code > 0 ? getSystemErrorName(-code) : 'killed'));
  }
}
