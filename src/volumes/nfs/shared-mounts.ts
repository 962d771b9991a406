/**
 * The NFS mounts of pods whose volume is on another node. A mount is valid for one term of the volume: after a move,
 * the containers that use it are killed and it is unmounted, so that they restart with a new one. A file beside each
 * mount records it for a later agent.
 */
import { readFile, rm, writeFile } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { NFS_LABEL } from '../../api/workers/nodes.js';
import { errorText } from '../../base/log.js';
import type { Command } from '../../platform/host/command.js';
import { KeyedMutex } from '../../base/keyed-mutex.js';
import { unlessMissing } from '../../base/expected-errors.js';
import { isMountPoint } from '../../platform/host/mounts.js';
import { forgetUse, recordUse, usingDirectories } from '../replicated/volume-users.js';
import { mountWriters } from '../../platform/host/writers.js';
import { unbindSubPaths } from '../mounts/sub-path.js';
import { VolumeError } from '../volume-error.js';
import { answers, failRequests, mountNfs } from './nfs-mount.js';
import { loopbackAddressOf, TUNNEL_PORT } from './plan.js';
import { NfsTunnel, type NfsTunnelDeps } from './tunnel.js';

export interface SharedMountsDeps extends NfsTunnelDeps {
  readonly command: Command;
  /** Whether the servers let this node in. */
  readonly isAllowed: () => boolean;
  /** Whether the pod with this uid was deleted, and its containers should have ended by now. */
  readonly isOverdue: (uid: string) => boolean;
  /** Resolves with the volume's term once this node has it. */
  readonly takeOver: (volume: string) => Promise<number>;
  /** Kills the containers whose mounts match, as users of this volume. */
  readonly kill: (volume: string, mounts: string) => Promise<void>;
}

const VOLUME_FILE = 'nfs-volume';
const TERM_FILE = 'nfs-term';
/**
 * `hard`: without a server, I/O waits, so that no cached write is dropped. `nosharecache`: the requests of one pod can
 * be failed without those of the others.
 */
const OPTIONS = ['vers=4.1', 'proto=tcp', `port=${TUNNEL_PORT}`, 'hard', 'nosharecache', 'timeo=300'];
/** A process that closes a file sends more requests when the first have failed. */
const FAILING_ROUNDS = 20;

const mountIn = (directory: string) => join(directory, 'mount');
const podDirectoryOf = (directory: string) => dirname(dirname(dirname(directory)));

export class SharedMounts {
  private readonly tunnels = new Map<string, NfsTunnel>();
  private readonly turns = new KeyedMutex();
  private readonly following = new Set<string>();
  private readonly releasing = new Set<string>();

  constructor(
    private readonly deps: SharedMountsDeps,
    private readonly node: string,
    private readonly dataDir: string,
  ) {}

  /** Idempotent. Undefined if this node is to have the volume itself. */
  mount(volume: string, mountOptions: readonly string[], directory: string): Promise<string | undefined> {
    return this.turns.take(volume, async () => {
      if (await isMountPoint(mountIn(directory))) return mountIn(directory);
      const server = this.deps.serverOf(volume);
      if (server === this.node) {
        await forgetUse(directory, VOLUME_FILE);
        return undefined;
      }
      if (server === undefined) throw new VolumeError('no node that has the volume is ready');
      if (!this.deps.isAllowed())
        throw new VolumeError(`a worker mounts volumes over NFS only with the label ${NFS_LABEL}=true`);
      await forgetUse(directory);
      const tunnel = await this.tunnelOf(volume);
      await writeFile(join(directory, TERM_FILE), String(await tunnel.prepare(server)));
      await recordUse(directory, volume, VOLUME_FILE);
      const address = loopbackAddressOf(volume);
      // With `addr`, the kernel needs no mount.nfs.
      const options = [...OPTIONS, `addr=${address}`, ...mountOptions];
      return mountNfs(this.deps.command, { server: address, path: '/' }, options, mountIn(directory));
    });
  }

  /** Follows each mounted volume to its server. A volume that takes long delays no other. */
  async sweep(): Promise<void> {
    const using = await usingDirectories(this.dataDir, VOLUME_FILE);
    for (const directory of [...using.values()].flat()) {
      if (this.releasing.has(directory) || !this.deps.isOverdue(basename(podDirectoryOf(directory)))) continue;
      this.releasing.add(directory);
      void this.release(directory)
        .catch((error: unknown) => this.deps.log.warn('failed to release an NFS mount', { error: errorText(error) }))
        .finally(() => this.releasing.delete(directory));
    }
    for (const volume of new Set([...using.keys(), ...this.tunnels.keys()])) {
      this.tunnels.get(volume)?.leadTo(this.deps.serverOf(volume));
      if (this.following.has(volume)) continue;
      this.following.add(volume);
      void this.turns
        .take(volume, () => (using.has(volume) ? this.follow(volume, using.get(volume) ?? []) : this.leave(volume)))
        .catch((error: unknown) =>
          this.deps.log.warn('an NFS volume is unavailable', { volume, error: errorText(error) }),
        )
        .finally(() => this.following.delete(volume));
    }
  }

  close(): void {
    for (const tunnel of this.tunnels.values()) tunnel.close();
    this.tunnels.clear();
  }

  /** A killed process cannot exit before its writes are sent, so a deleted pod would wait for its server for ever. */
  private async release(directory: string): Promise<void> {
    const target = mountIn(directory);
    if (!(await isMountPoint(target)) || (await answers(this.deps.command, target))) return;
    const pod = basename(podDirectoryOf(directory));
    this.deps.log.warn('dropping the unsent writes of a deleted pod, whose NFS server does not answer', { pod });
    await this.failAll(target);
  }

  private async failAll(target: string): Promise<void> {
    for (let round = 0; round < FAILING_ROUNDS; round++) await failRequests(this.deps.command, target);
  }

  private async follow(volume: string, directories: readonly string[]): Promise<void> {
    const tunnel = await this.tunnelOf(volume);
    const server = this.deps.serverOf(volume);
    if (server === undefined) return;
    let term = tunnel.known?.node === server ? tunnel.known.term : undefined;
    // Pods of this node will use the volume itself, which needs no NFS server.
    if (server === this.node) term = await this.deps.takeOver(volume);
    term ??= await tunnel.prepare(server);
    for (const directory of directories) {
      const mountedTerm = await readFile(join(directory, TERM_FILE), 'utf8').catch(unlessMissing);
      if (mountedTerm !== undefined && mountedTerm !== String(term)) await this.unmountStale(volume, directory);
    }
  }

  /** The kernel stays connected until the last user of a mount is gone. */
  private async leave(volume: string): Promise<void> {
    const tunnel = this.tunnels.get(volume);
    if (!tunnel?.isIdle || (await usingDirectories(this.dataDir, VOLUME_FILE)).has(volume)) return;
    tunnel.close();
    this.tunnels.delete(volume);
  }

  private async unmountStale(volume: string, directory: string): Promise<void> {
    const podDirectory = podDirectoryOf(directory);
    const target = mountIn(directory);
    const ownPart = target.slice(dirname(podDirectory).length);
    const device = await mountWriters((point) => point.endsWith(ownPart));
    if (device !== undefined) {
      // The device number alone may be another file system's as soon as this one is unmounted.
      const mounts = `${device}.* - nfs4 ${loopbackAddressOf(volume)}:/`;
      this.deps.log.info('restarting the users of a volume that has moved', { volume, pod: basename(podDirectory) });
      await this.deps.kill(volume, mounts).catch(async (error: unknown) => {
        this.deps.log.warn('failing the NFS requests of processes that do not exit', {
          volume,
          error: errorText(error),
        });
        // They wait for the former server, and the new one takes no writes of an earlier term.
        await this.failAll(target);
        await this.deps.kill(volume, mounts);
      });
      await unbindSubPaths(this.deps.command, podDirectory);
      await this.deps.command.run('umount', ['--lazy', '--no-canonicalize', '--internal-only', '--', target]);
      if (await isMountPoint(target)) throw new VolumeError(`${target} is still mounted`);
      // A container may have started meanwhile.
      await this.deps.kill(volume, mounts);
    }
    await forgetUse(directory, VOLUME_FILE);
    await rm(join(directory, TERM_FILE), { force: true });
  }

  private async tunnelOf(volume: string): Promise<NfsTunnel> {
    const tunnel = this.tunnels.get(volume) ?? new NfsTunnel(this.deps, volume);
    this.tunnels.set(volume, tunnel);
    await tunnel.listen();
    return tunnel;
  }
}
