/**
 * Starts the daemons of this machine's volumes, finds those of an earlier agent, and cuts their logs.
 *
 * A daemon's mount stays after its death for as long as a pod may start a container on it, and the next one is mounted
 * on top. So no container ever finds an empty directory in place of its volume.
 */
import { existsSync } from 'node:fs';
import { mkdir, readdir, rm, rmdir } from 'node:fs/promises';
import { join } from 'node:path';
import { waitAtMost } from '../../base/at-most.js';
import type { Clock } from '../../base/clock.js';
import { syncDirectory } from '../../base/directories.js';
import { fallBackOn, ifMissing, unlessMissing } from '../../base/expected-errors.js';
import { errorText, type Logger } from '../../base/log.js';
import { runOrThrow, type Command } from '../../platform/host/command.js';
import { mountsBelow } from '../../platform/host/mounts.js';
import { checkVolumeName } from '../pool/volume-pool.js';
import { allEnded } from '../replicated/group-writer.js';
import { numberText } from '../replicated/snapshot-number.js';
import type { Cuts, Shot } from '../replicated/snapshots.js';
import { VolumeError } from '../volume-error.js';
import { FILES, type DaemonMethods, type DaemonOptions, type DaemonStatus } from './contracts.js';
import { Control } from './control.js';
import { startProcess } from './process.js';

export interface DaemonsDeps {
  readonly clock: Clock;
  readonly log: Logger;
  readonly command: Command;
  /** The agent's process. */
  readonly pid?: number;
  /** A daemon has ended without being told to, also while no agent ran. */
  readonly onDeath: (volume: string) => void;
}

type DaemonControl = Control<DaemonMethods, DaemonStatus>;

/** For a daemon's first answer, and for its exit. */
const ANSWER_MS = 5_000;
/** The pages of a writer that is fenced wait until it is thawed. */
const FLUSH_MS = 10_000;

export class Daemons implements Cuts {
  /** The volumes that have a directory here. No other volume costs any work. */
  readonly known = new Set<string>();
  private readonly controls = new Map<string, DaemonControl>();
  /** Their end is no surprise. */
  private readonly ending = new WeakSet<DaemonControl>();
  private readonly flushes = new Map<string, Promise<unknown>>();
  private readonly listeners: (() => void)[] = [];
  private adopted: Promise<void> | undefined;
  private isLeft = false;

  /** @param root has a directory for each volume. */
  constructor(
    private readonly deps: DaemonsDeps,
    private readonly root: string,
  ) {}

  directoryOf(volume: string): string {
    checkVolumeName(volume);
    return join(this.root, volume);
  }

  mountOf(volume: string): string {
    return join(this.directoryOf(volume), FILES.mount);
  }

  /** Finds the daemons of an earlier agent. Nothing else here is true before. */
  adopt(): Promise<void> {
    const adoptAll = async () => {
      for (const volume of await readdir(this.root).catch(ifMissing([]))) {
        this.known.add(volume);
        if (!this.controls.has(volume) && !(await this.connect(volume))) this.deps.onDeath(volume);
      }
    };
    return (this.adopted ??= adoptAll().catch((error: unknown) => {
      this.adopted = undefined;
      throw error;
    }));
  }

  /** The daemons run on. */
  leave(): void {
    this.isLeft = true;
    for (const control of this.controls.values()) control.disconnect();
  }

  onChange(listener: () => void): void {
    this.listeners.push(listener);
  }

  /** Whether its process exists. It may hang. */
  isRunning(volume: string): boolean {
    if (this.isLeft && this.known.has(volume)) throw new VolumeError('the agent stops');
    return this.controls.has(volume);
  }

  statusOf(volume: string): DaemonStatus | undefined {
    return this.controls.get(volume)?.status;
  }

  ask<Name extends keyof DaemonMethods>(volume: string, method: Name, request: Parameters<DaemonMethods[Name]>[0]) {
    const control = this.controls.get(volume);
    return control?.ask(method, request) ?? Promise.reject(new VolumeError(`volume ${volume} has no journal`));
  }

  async start(volume: string, options: Omit<DaemonOptions, 'directory'>): Promise<void> {
    const directory = this.directoryOf(volume);
    await mkdir(directory, { recursive: true, mode: 0o700 });
    this.known.add(volume);
    for (const parent of ['..', '../..']) await syncDirectory(join(directory, parent));
    // It exists already if a dead mount is there.
    await mkdir(this.mountOf(volume)).catch(fallBackOn(['EEXIST'], undefined));
    // An agent that was killed may have started one just before.
    if (await this.connect(volume)) return;
    await startProcess(new URL('./daemon/main.js', import.meta.url), { ...options, directory });
    if (!(await this.connect(volume))) throw new VolumeError('it has exited');
  }

  /** Resolves when btrfs has everything, and the daemon has gone. No pod may have the volume. */
  async stop(volume: string): Promise<void> {
    const control = this.controls.get(volume);
    if (!control) return;
    await this.flush(volume);
    this.ending.add(control);
    // error-exempt: it exits instead of answering.
    control.ask('stop', {}).catch(() => undefined);
    await control.closed;
  }

  /** Ends every request that waits for the daemon. */
  async kill(volume: string): Promise<void> {
    await this.adopt();
    const control = this.controls.get(volume);
    if (!control?.status) return;
    this.ending.add(control);
    await Promise.try(() => process.kill(control.status?.pid ?? NaN, 'SIGKILL')).catch(fallBackOn(['ESRCH'], false));
    await waitAtMost(this.deps.clock, ANSWER_MS, control.closed);
  }

  async isMounted(volume: string): Promise<boolean> {
    return (await mountsBelow(this.directoryOf(volume))).length > 0;
  }

  async unmount(volume: string): Promise<void> {
    for (const point of await mountsBelow(this.directoryOf(volume)))
      await runOrThrow(this.deps.command, 'umount', ['--lazy', '--no-canonicalize', '--', point]);
  }

  /** The volume has gone, so its log must not bring it back. */
  async dropLog(volume: string): Promise<void> {
    if (!this.known.has(volume)) return;
    await rm(join(this.directoryOf(volume), FILES.unsynced), { force: true });
    await syncDirectory(this.directoryOf(volume)).catch(unlessMissing);
  }

  /** Removes what a daemon has left. Its volume must be unmounted and recovered. */
  async remove(volume: string): Promise<void> {
    const directory = this.directoryOf(volume);
    // This fails while the volume is still mounted there.
    await rmdir(this.mountOf(volume)).catch(unlessMissing);
    await rm(directory, { recursive: true, force: true });
    this.known.delete(volume);
  }

  /** Pages that a pod has changed through mmap are in the mount's cache, where no snapshot finds them. */
  async flush(volume: string): Promise<void> {
    const { clock, command, log } = this.deps;
    await this.adopt();
    if (!this.isRunning(volume)) return;
    const flushing =
      this.flushes.get(volume) ??
      command
        .run('sync', ['-f', this.mountOf(volume)])
        .catch((error: unknown) => log.debug('failed to flush a mount', { volume, error: errorText(error) }))
        .finally(() => this.flushes.delete(volume));
    this.flushes.set(volume, flushing);
    await waitAtMost(clock, FLUSH_MS, flushing);
  }

  needsCut(volumes: readonly string[]): boolean {
    const running = volumes.filter((volume) => this.isRunning(volume));
    // Such a snapshot would overtake the logs, and may lack what they have.
    const isUnrecovered = (volume: string) =>
      this.known.has(volume) && !running.includes(volume) && existsSync(join(this.directoryOf(volume), FILES.unsynced));
    if (volumes.some(isUnrecovered)) throw new VolumeError('it has yet to be recovered from its journal');
    if (running.some((volume) => !this.statusOf(volume))) throw new VolumeError('the daemon of its journal hangs');
    return running.some((volume) => this.statusOf(volume)?.session);
  }

  /** Every daemon holds its changes before the first snapshot and until after the last, so they are of one instant. */
  async cut(shots: readonly Shot[], take: (shot: Shot) => Promise<Uint8Array>): Promise<void> {
    const volumes = shots.map(({ volume }) => volume);
    const sessions = volumes.map((volume) => this.statusOf(volume)?.session);
    const log = sessions[0]?.log;
    if (!sessions.every((one) => one && one.log === log && one.members.join() === volumes.join()))
      throw new VolumeError('its journal is about to begin again');
    try {
      await allEnded(volumes.map((volume) => this.ask(volume, 'hold', { log })));
      const cuts = [];
      for (const shot of shots) cuts.push({ ...shot, uuid: Buffer.from(await take(shot)).toString('hex') });
      await allEnded(
        cuts.map(({ volume, number, uuid }) => this.ask(volume, 'cut', { number: numberText(number), uuid })),
      );
    } finally {
      await Promise.allSettled(volumes.map((volume) => this.ask(volume, 'resume', {})));
    }
  }

  private async connect(volume: string): Promise<boolean> {
    const notify = () => this.listeners.forEach((listener) => listener());
    const control: DaemonControl | undefined = await Control.connect(this.directoryOf(volume), () => {
      if (control && !control.isOpen && this.controls.get(volume) === control) {
        this.controls.delete(volume);
        if (!this.ending.has(control) && !this.isLeft) this.deps.onDeath(volume);
      }
      notify();
    });
    if (!control) return false;
    this.controls.set(volume, control);
    const { clock, pid } = this.deps;
    // error-exempt: it fails only if the daemon has ended.
    if (pid !== undefined) control.ask('meet', { pid }).catch(() => undefined);
    await waitAtMost(clock, ANSWER_MS, control.ready);
    return true;
  }
}
